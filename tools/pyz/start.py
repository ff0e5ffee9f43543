"""The `__main__.py` of raft-dissect.pyz: imports the program from a copy of the archive in memory.

Python's own zipimport opens the archive again for each module, which fails once `live` has dropped root in a directory
that others cannot enter, or after the file was replaced. It also holds bytecode for only one version of Python.

Every Python 3 must be able to parse this file, so that an old one can report that it is too old.
"""

import io
import os
import sys
import zipfile
from contextlib import suppress
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import spec_from_file_location

OLDEST_PYTHON = (3, 15)


class Archive:
    """The files of the zipapp, addressed as if it were a directory."""

    def __init__(self, path: str) -> None:
        self._prefix = path + os.sep
        with open(path, "rb") as file:
            self._zip = zipfile.ZipFile(io.BytesIO(file.read()))
        self._names = frozenset(self._zip.namelist())

    def __contains__(self, path: str) -> bool:
        return self._name(path) in self._names

    def read(self, path: str) -> bytes:
        if path not in self:
            raise FileNotFoundError(path)
        return self._zip.read(self._name(path))

    def path_hook(self, folder: str) -> "Finder":
        if not (folder + os.sep).startswith(self._prefix):
            raise ImportError(folder)
        return Finder(self, folder)

    def _name(self, path: str) -> str:
        return path[len(self._prefix) :].replace(os.sep, "/") if path.startswith(self._prefix) else ""


class Finder:
    """Finds the modules and packages in one folder of the archive."""

    def __init__(self, archive: Archive, folder: str) -> None:
        self._archive = archive
        self._folder = folder

    def find_spec(self, name: str, _target: object = None) -> "ModuleSpec | None":
        stem = os.path.join(self._folder, name.rpartition(".")[2])
        for path in (os.path.join(stem, "__init__.py"), stem + ".py"):
            if path in self._archive:
                return spec_from_file_location(name, path, loader=Loader(name, path, self._archive))
        return None


class Loader(SourceFileLoader):
    """Loads a module from `__pycache__` if the archive has bytecode for this Python, and otherwise from source."""

    def __init__(self, name: str, path: str, archive: Archive) -> None:
        super().__init__(name, path)
        self._archive = archive

    def get_data(self, path: str) -> bytes:
        return self._archive.read(path)

    def path_stats(self, _path: str) -> "dict[str, int]":
        """Any time will do, because the bytecode is built to be used unchecked."""
        return {"mtime": 0}

    def set_data(self, *_arguments: object, **_options: object) -> None:
        """Cache nothing: root should neither leave files behind nor run code from a cache."""


def restart_on_supported_python() -> None:
    """Replace this process if PATH has the required version: `python3` usually remains the distribution's."""
    python = "python{}.{}".format(*OLDEST_PYTHON)
    with suppress(OSError):
        os.execvp(python, [python] + ["-I"] * sys.flags.isolated + sys.argv)


def main() -> int:
    if sys.version_info < OLDEST_PYTHON:
        restart_on_supported_python()
        problem = "requires Python {}.{} or later, but this is {}.{}".format(*(OLDEST_PYTHON + sys.version_info[:2]))
        if "--nagios" in sys.argv:
            print("RAFT UNKNOWN - " + problem)
            return 3
        print("raft-dissect: " + problem, file=sys.stderr)
        return 4
    path = os.path.dirname(__file__)
    sys.path_hooks.insert(0, Archive(path).path_hook)
    sys.path_importer_cache.clear()

    from raft_dissect import cli

    return cli.main()


if __name__ == "__main__":
    sys.exit(main())
