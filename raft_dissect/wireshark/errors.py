"""Errors from installing the dissector, or from reading a capture with it."""

from __future__ import annotations


class WiresharkError(Exception):
    """The base class of these errors. `str()` gives a one-line message with the problem and its remedy."""


class TsharkMissingError(WiresharkError):
    """tshark is not installed, cannot be run, or lacks Lua support."""


class TsharkTooOldError(WiresharkError):
    """tshark is older than the oldest tested release."""


class ForeignScriptError(WiresharkError):
    """Another script has the same file name as the dissector. That script was left unchanged."""


class NotLoadedError(WiresharkError):
    """tshark does not load the dissector. If this happened during installation, the installation was rolled back."""


class TsharkFailedError(WiresharkError):
    """tshark or dumpcap failed, for example on a truncated file, an invalid filter or an unknown interface."""


class DissectorError(WiresharkError):
    """The dissector raised a Lua error on a packet, so that packet's messages may be missing."""


class PysharkMissingError(WiresharkError):
    """pyshark or one of its dependencies is not installed."""


class PysharkTooOldError(WiresharkError):
    """pyshark is older than the oldest tested release."""
