"""What users' programs can rely on, one fact a line: options, the library, layers, filters, metrics and outputs."""

from __future__ import annotations

import argparse
import csv
import inspect
import json
import re
import typing
from collections import abc
from importlib import import_module
from io import StringIO
from typing import TYPE_CHECKING, Any
from xml.etree import ElementTree

from raft_dissect import api, audit, cli, report, values, wire
from raft_dissect.audit import defects, rule, verdicts
from raft_dissect.cluster import facts
from raft_dissect.diagnosis import findings, kinds
from raft_dissect.events.kinds import LIVE_KINDS
from raft_dissect.form import is_compiled
from raft_dissect.live.metrics.table import METRICS
from raft_dissect.report.as_csv import write_table
from raft_dissect.report.tables import TABLES
from raft_dissect.report.times import Clock
from raft_dissect.tls.estimates import facts as sealed
from raft_dissect.util import percentiles
from raft_dissect.wireshark.generate import EXPERTS, filters
from tests.support.build.facts import CAPTURE
from tests.support.drive.command import run
from tests.support.drive.forms import uncompiled

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from types import ModuleType

MODULES = ("raft_dissect", "raft_dissect.auditing", "raft_dissect.layers", "raft_dissect.wireshark")
"""The modules that the documentation tells users to import."""
OUTPUTS = {
    "report": ("report", "--json"),
    "report --trace": ("report", "--trace", "-"),
    "messages": ("messages", "--json", "--hash"),
    "events": ("events", "--json"),
    "audit": ("audit", "--json"),
    "audit --sarif": ("audit", "--sarif", "-"),
    "audit --trace": ("audit", "--trace", "-"),
    "audit --rules": ("audit", "--rules", "--json"),
    "audit --junit": ("audit", "--junit", "-"),
}
"""All machine-readable outputs. The last is XML; the others are JSON or JSON Lines."""
_BASES = ("Message", "Raft", "RaftMessage", "WiresharkError")
"""Documented classes that others inherit from."""
_WORDS = re.compile(
    "cat|cause|change|consequence|cost|diagnostic|dialect|ended_by|event|family|handshake|kind|known_by|level|message|"
    "outcome|ph|reason|role|severity|type|verdict"
)
"""Keys whose values are words of a closed set."""
_TYPES = {str: "string", bool: "boolean", int: "number", float: "number"}
_OF_ANALYSIS = (abc, facts, findings, report, sealed, percentiles, values)
_OF_AUDIT = (abc, audit, defects, rule, values, verdicts)
"""The modules that annotations of results refer to. Some of those imports exist only for type checkers."""


def of_the_package() -> set[str]:
    """The part of the surface that needs no capture."""
    return {
        *_options(cli._parser()),
        *_library(),
        *_calls("raft_dissect.api.audit", api.audit),
        *_results("analyze()", report.Report, _names(_OF_ANALYSIS)),
        *(f"documented finding {kind}" for kind in kinds.KINDS),
        *_results("audit()", verdicts.Verdicts, _names(_OF_AUDIT)),
        *_columns(),
        *(f"filter {field.name}" for field in filters()),
        *(f"filter {remark.name}" for remark in EXPERTS),
        *(f"json live = {kind}" for kind in LIVE_KINDS),
        *(f"metric {metric.name} {metric.type} ({', '.join(metric.labels)})" for metric in METRICS),
        *(f"rule {each.id} {each.severity}" for each in audit.RULES),
    }


def of_output(name: str, capture: str) -> set[str]:
    """Keys, types and words that one of `OUTPUTS` has for this capture."""
    text = run(*OUTPUTS[name], capture).out
    if text.startswith("<"):
        return {f"xml {name} {each.tag} {key}" for each in ElementTree.fromstring(text).iter() for key in each.attrib}
    records = [json.loads(text)] if text.startswith("{\n") else map(json.loads, text.splitlines())
    return {fact for record in records for fact in _keys(f"json {name} ", record)}


def of_findings(capture: str) -> set[str]:
    """The kinds that a script finds in the list of findings of this capture, in Python, JSON and CSV."""
    in_json = json.loads(run("report", "--json", capture).out)["findings"]
    in_csv = csv.DictReader(run("report", "--csv", "findings", capture).lines)
    return {
        *(f"python {finding.kind}" for finding in api.analyze(capture).findings),
        *(f"json {finding['kind']}" for finding in in_json),
        *(f"csv {row['kind']}" for row in in_csv),
    }


def _options(parser: argparse.ArgumentParser, command: str = "raft-dissect") -> Iterator[str]:
    needed = [action.option_strings[0] for action in parser._actions if action.required and action.option_strings]
    # Of a group of which one is required, the first is the one that existed originally.
    needed += [
        group._group_actions[0].option_strings[0] for group in parser._mutually_exclusive_groups if group.required
    ]
    yield f"option {command} needs {' '.join(needed) or 'nothing'}"
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, inner in action.choices.items():
                yield from _options(inner, name)
            continue
        takes = "" if action.nargs == 0 else " VALUE"
        for name in action.option_strings or [str(action.metavar or action.dest)]:
            yield f"option {command} {name}{takes}"
            yield from (f"option {command} {name} {word}" for word in action.choices or ())
            if action.default and action.default != argparse.SUPPRESS:
                yield f"option {command} {name} by default: {action.default}"


def _library() -> Iterator[str]:
    for name in MODULES:
        module = import_module(name)
        for public in getattr(module, "__all__", ["audit"]):
            thing = getattr(module, public)
            if inspect.isclass(thing):
                yield from _members(f"{name}.{public}", _readable(thing))
            elif callable(thing):
                yield from _calls(f"{name}.{public}", _readable(thing))
            else:
                yield f"python {name}.{public}"


def _readable(thing: Any) -> Any:
    """A class or function, in its uncompiled form if needed, because a compiled one may hide its signature."""
    return getattr(uncompiled(thing.__module__), thing.__name__) if is_compiled(thing.__module__) else thing


def _members(name: str, kind: type) -> Iterator[str]:
    """A class and its members, except those inherited from a third-party or a documented class."""
    base = next(base for base in kind.__mro__[1:] if base.__name__ in _BASES or not _is_ours(base))
    yield f"python {name} inherits from {base.__name__}"
    for member in {*dir(kind)}.difference(dir(base)):
        value = getattr(kind, member)
        if inspect.isroutine(value) and not member.startswith("_"):
            yield from _calls(f"{name}.{member}", value)
        elif not member.startswith("_"):
            yield f"python {name}.{member}"
    if hasattr(kind, "fields_desc"):
        yield from (f"layer {kind.__name__}.{field.name}" for field in kind.fields_desc)
    elif not issubclass(kind, Exception):
        yield from _calls(name, kind)


def _is_ours(kind: type) -> bool:
    return kind.__module__.startswith("raft_dissect")


def _calls(name: str, function: Callable[..., object]) -> Iterator[str]:
    """A call's required arguments, and each optional one separately, since adding one breaks no program."""
    arguments = [each for each in inspect.signature(function).parameters.values() if each.name != "self"]
    yield f"python {name}({', '.join(_spelled(each) for each in arguments if each.default is each.empty)})"
    for place, argument in enumerate(arguments):
        if argument.default is not argument.empty:
            where = "" if argument.kind == argument.KEYWORD_ONLY else f"{place}: "
            yield f"python {name}(..., {where}{_spelled(argument)})"


def _spelled(argument: inspect.Parameter) -> str:
    return str(argument.replace(annotation=argument.empty))


def _names(modules: Iterable[ModuleType]) -> dict[str, Any]:
    return {"wire": wire} | {name: thing for module in modules for name, thing in vars(module).items()}


def _results(path: str, hint: Any, names: dict[str, Any]) -> Iterator[str]:
    """The attributes of a result and of its nested values, and their possible enum values."""
    if typing.get_origin(hint) is typing.Literal:
        yield from (f"result {path} = {word}" for word in typing.get_args(hint))
    for inner in typing.get_args(hint):
        yield from _results(path, inner, names)
    if hasattr(hint, "_fields"):
        for field, inner in typing.get_type_hints(hint, localns=names).items():
            yield f"result {path}.{field}"
            yield from _results(f"{path}.{field}", inner, names)
        for field, thing in vars(hint).items():
            if isinstance(thing, property) and not field.startswith("_"):
                yield f"result {path}.{field}"


def _columns() -> Iterator[str]:
    """The table columns for several captures, which include one extra column."""
    empty = report.Report(CAPTURE._replace(files=("a.pcap", "b.pcap")), ())
    for table in TABLES:
        written = StringIO()
        write_table(empty, Clock(), table, written)
        yield from (f"csv {table}.{column}" for column in written.getvalue().strip().split(","))


def _keys(path: str, value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _keys(f"{path}.{key}", inner)
            if _WORDS.fullmatch(key) and isinstance(inner, str) and inner.isidentifier():
                yield f"{path}.{key} = {inner}"
    elif isinstance(value, list):
        for inner in value:
            yield from _keys(f"{path}[]", inner)
    elif value is not None:
        yield f"{path}: {_TYPES[type(value)]}"
