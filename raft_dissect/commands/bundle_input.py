"""Lets every command that reads captures take an incident bundle of `record` as FILE."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING

from raft_dissect.recorder.manifest import CAPTURE, MEMBERS, read_manifest

if TYPE_CHECKING:
    import argparse


def open_bundles(options: argparse.Namespace) -> None:
    """Replace each bundle among the files by its capture, and use the recorder's options unless others are given.

    With `--each`, the bundles may be of different clusters, so none of their options is used.
    """
    bundles = [Path(file) for file in options.files if os.path.isfile(os.path.join(file, CAPTURE))]
    options.files = [os.path.join(file, CAPTURE) if Path(file) in bundles else file for file in options.files]
    if getattr(options, "each", False):
        return
    manifests = [manifest for manifest in map(read_manifest, bundles) if manifest and manifest.has_valid_options]
    options.name = [*(name for manifest in manifests for name in manifest.names.items()), *options.name]
    options.layout = options.layout or next((manifest.layout for manifest in manifests if manifest.layout), None)
    options.is_redacted = any(not manifest.content for manifest in manifests)
    if len(manifests) == len(options.files) and all(manifest.ports for manifest in manifests):
        options.port = options.port or sorted({port for manifest in manifests for port in manifest.ports or ()})
    if getattr(options, "members", "") is None:
        options.members = next((str(bundle / MEMBERS) for bundle in bundles if (bundle / MEMBERS).is_file()), None)
