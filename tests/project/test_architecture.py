"""The modules import one another as docs/architecture.md says."""

from __future__ import annotations

import ast
import re
from typing import TYPE_CHECKING

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

PACKAGE = ROOT / "raft_dissect"
ROWS: dict[str, str] = dict(
    re.findall(r"^\| `raft_dissect/(\S+)` \| .* \| (.+) \|$", (ROOT / "docs/architecture.md").read_text(), re.MULTILINE)
)
"""The allowed imports of each file and folder, from the last column of the table."""
ABOVE = {name: list(ROWS)[:number] for number, name in enumerate(ROWS)}
FOR_ALL = ABOVE["capture/"]


def row_of(module: str) -> str | None:
    """The table row of a module: its own, or that of its innermost folder."""
    return max((name for name in ROWS if module.startswith(name)), key=len, default=None)


def imported(tree: ast.AST) -> Iterator[str]:
    """The package modules that a module imports, at the top level or inside functions."""
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, ast.expr) or (isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING"):
            continue
        if isinstance(node, ast.ImportFrom) and (node.module or "").split(".")[0] == PACKAGE.name:
            folder = ROOT / str(node.module).replace(".", "/")
            for name in node.names:
                inner = [folder / f"{name.name}.py", folder / name.name / "__init__.py", folder / "__init__.py"]
                found = next((path for path in inner if path.exists()), folder.with_suffix(".py"))
                yield str(found.relative_to(PACKAGE))
        yield from imported(node)


def may_import(row: str, other: str) -> bool:
    if row in FOR_ALL:
        return other in ABOVE[row]
    around = [name for name in ROWS if row.startswith(name)]  # the folders that it is in, and itself
    words = {word for name in around for word in re.sub(r" \(.*?\)", "", ROWS[name]).split(", ")}
    return (
        other in FOR_ALL
        or other.split("/")[0] == row.split("/")[0]
        or other.split("/")[0].removesuffix(".py") in words
        or "all" in words
        or ("all above" in words and other in ABOVE[row])
    )


def test_modules_import_what_the_table_of_the_architecture_allows() -> None:
    wrong = []
    for path in sorted(PACKAGE.rglob("*.py")):
        module = str(path.relative_to(PACKAGE))
        row = row_of(module)
        for other in imported(ast.parse(path.read_text())):
            target = row_of(other)
            if row is not None and target not in (None, row) and not may_import(row, target):
                wrong.append(f"{module} imports {other}")
    assert wrong == []


def test_the_table_has_every_folder() -> None:
    folders = {f"{path.parent.relative_to(PACKAGE)}/" for path in PACKAGE.glob("*/*.py")}
    assert folders - set(ROWS) == set()


def test_no_test_file_is_imported() -> None:
    """What several tests share belongs in `tests/support/`."""
    importing = [
        f"{path.relative_to(ROOT)} imports {node.module}"
        for path in (ROOT / "tests").rglob("*.py")
        if re.search(r"(?<!def )\btest_", path.read_text())  # parsing every file takes seconds
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.ImportFrom) and any(".test_" in f"{node.module}.{name.name}" for name in node.names)
    ]
    assert importing == []
