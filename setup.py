"""Compile the modules that have a .pxd file, if Cython and a C compiler are available. The metadata is in setup.cfg."""

from __future__ import annotations

import os
import sys
import tempfile
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

sys.path.insert(0, str(Path(__file__).resolve().parent))

from raft_dissect.form import module_names

DIRECTIVES = {
    "language_level": "3",
    "annotation_typing": False,  # C types come only from the .pxd, so annotations mean the same in both builds
    "boundscheck": True,  # captures are untrusted input
    "wraparound": True,
    "nonecheck": True,  # otherwise None would be dereferenced as an extension type
    "initializedcheck": True,
    "overflowcheck": True,  # raise OverflowError instead of wrapping around
    "cdivision": False,
    # Unused features that lengthen the compilation.
    "auto_pickle": False,
    "autotestdict": False,
    "emit_code_comments": False,
}
"""Cython directives that preserve Python's semantics in the compiled build."""
SUPPORT = "raft_dissect._cython"
"""Cython's shared utility code. Without this module, every extension would contain a copy."""
OPTIONS = [
    "-g0",  # debug symbols multiply the file size
    "-O1",  # -O3 takes three times as long and gains nothing
    "-finline-small-functions",
    '-DCYTHON_SMALL_CODE=__attribute__((optimize("O0")))',  # code that runs once at import; Clang ignores it
    "--param=ggc-min-heapsize=262144",  # GCC collects its garbage only above 256 MiB
    "-w",  # warnings about generated code are slow to compute, and not actionable
]
"""C compiler options. They favour a short installation over the last few percent of speed."""


def requested_build() -> str:
    """Return the build that RAFT_DISSECT_FORM requests: `compiled`, `uncompiled`, or an empty string if it is unset."""
    form = os.environ.get("RAFT_DISSECT_FORM", "")
    if form not in ("", "compiled", "uncompiled"):
        raise SystemExit(f"RAFT_DISSECT_FORM must be compiled or uncompiled, not {form}")
    return form


class BuildModules(build_ext):
    """Builds all modules or none, since compiled modules call one another without going through Python."""

    def run(self) -> None:
        """Compile, unless the uncompiled build is requested or the installation is editable."""
        form = requested_build()
        if form == "uncompiled":
            self._skip_compilation("RAFT_DISSECT_FORM is uncompiled")
        elif self.editable_mode and form != "compiled":
            self._skip_compilation("this is an editable installation, whose sources may change")
        else:
            self._compile(form)

    def _compile(self, form: str) -> None:
        """Compile. On failure, fall back to the Python modules unless the compiled build was requested."""
        try:
            self._translate()
            super().run()
        except Exception as error:
            if form == "compiled":
                raise
            self._skip_compilation(" ".join(str(error).split()) or type(error).__name__)

    def _translate(self) -> None:
        """Generate the C sources of the extensions, outside the source tree."""
        from Cython.Build import cythonize

        copies = [Extension(extension.name, extension.sources) for extension in self.extensions]
        translated = cythonize(
            copies,
            build_dir=self.build_temp,
            compiler_directives=DIRECTIVES,
            force=True,
            quiet=True,
            shared_utility_qualified_name=SUPPORT,
        )
        sources = {extension.name: extension.sources for extension in translated}
        for extension in self.extensions:
            extension.sources = sources[extension.name]

    def _skip_compilation(self, reason: str) -> None:
        for output in (*self.get_outputs(), *self.get_output_mapping().values()):
            Path(output).unlink(missing_ok=True)  # including those of an earlier compiled editable installation
        self.extensions = []
        print(f"raft_dissect: not compiled, the plain Python modules are installed: {reason}", flush=True)


def extensions() -> list[Extension]:
    """Return the modules to compile, and their shared code. An empty list gives a platform-independent wheel."""
    if requested_build() == "uncompiled" and "editable_wheel" not in sys.argv:
        return []
    sources = {name: f"{name.replace('.', '/')}.py" for name in module_names()} | {SUPPORT: "raft_dissect/_cython.c"}
    return [Extension(name, [source], extra_compile_args=OPTIONS) for name, source in sources.items()]


with tempfile.TemporaryDirectory() as build_base:  # keeps C files and stale builds out of the checkout
    setup(
        ext_modules=extensions(),
        cmdclass={"build_ext": BuildModules},
        options={"build": {"build_base": build_base}, "build_ext": {"parallel": str(os.cpu_count() or 1)}},
    )
