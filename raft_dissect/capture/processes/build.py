"""Compiles each program.c into program.json, so that users need no compiler. Run with `python -m`; needs clang."""

from __future__ import annotations

import base64
import json
import struct
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple

SOURCES = sorted(Path(__file__).parents[2].rglob("program.c"))
_OPTIONS = ["-O2", "-g0", "-target", "bpf", "-mcpu=v3", "-fno-builtin", "-Wall", "-Werror", "-c"]
_MACHINES: dict[str, tuple[str, ...]] = {"x86_64": (), "aarch64": ("-DARM64",)}
"""Compiler options by `uname -m`. Architectures differ in where the kernel keeps system call arguments."""
_SECTIONS = struct.Struct("<40xQ10xHHH").unpack_from
_SECTION = struct.Struct("<IIQQQQIIQQ")
_SYMBOL = struct.Struct("<IBBHQQ")
_RELOCATION = struct.Struct("<QQ")
_CODE, _SYMBOLS, _RELOCATIONS = 1, 2, 9
_EXECUTABLE = 4
_INSTRUCTION = 8


class _Section(NamedTuple):
    name: str
    kind: int
    flags: int
    link: int
    target: int
    data: bytes


def compiler() -> str:
    """Return the version of clang, which determines the output."""
    return subprocess.run(["clang", "--version"], check=True, capture_output=True, text=True).stdout.splitlines()[0]


def build(source: Path) -> dict[str, object]:
    """Return the program for each architecture, and the compiler version."""
    return {"compiler": compiler(), **{machine: _programs(source, options) for machine, options in _MACHINES.items()}}


def _programs(source: Path, options: tuple[str, ...]) -> dict[str, dict[str, object]]:
    with tempfile.TemporaryDirectory() as folder:
        compiled = Path(folder, "program.o")
        subprocess.run(["clang", *_OPTIONS, *options, source.name, "-o", compiled], check=True, cwd=source.parent)
        sections = _sections(compiled.read_bytes())
    programs: dict[str, dict[str, object]] = {}
    for section in sections:
        if section.kind == _CODE and section.flags & _EXECUTABLE and section.data:
            programs[section.name] = {"code": base64.b64encode(section.data).decode(), "maps": []}
    for section in sections:
        if section.kind == _RELOCATIONS:
            programs[sections[section.target].name]["maps"] = _maps(section, sections)
    return programs


def _sections(elf: bytes) -> list[_Section]:
    """Parse the sections of a 64-bit little-endian ELF file."""
    at, _size, count, names = _SECTIONS(elf)
    headers = [_SECTION.unpack_from(elf, at + number * _SECTION.size) for number in range(count)]
    texts = headers[names][4]
    return [
        _Section(_text(elf, texts + name), kind, flags, link, target, elf[place : place + size])
        for name, kind, flags, _address, place, size, link, target, _align, _entry in headers
    ]


def _maps(relocations: _Section, sections: list[_Section]) -> list[tuple[int, str]]:
    """Return the index of each instruction that refers to a map, with the map's name."""
    symbols = sections[relocations.link]
    names = sections[symbols.link].data
    return [
        (place // _INSTRUCTION, _text(names, _SYMBOL.unpack_from(symbols.data, (what >> 32) * _SYMBOL.size)[0]))
        for place, what in _RELOCATION.iter_unpack(relocations.data)
    ]


def _text(data: bytes, at: int) -> str:
    return data[at : data.index(0, at)].decode()


if __name__ == "__main__":
    for path in SOURCES:
        path.with_suffix(".json").write_text(json.dumps(build(path), indent=1) + "\n")
