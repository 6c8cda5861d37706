"""Every import of the Python tests resolves. Reads the sources, because most scripts run only in deep checks and need libraries."""

import ast
import functools
import os
import symtable
import sys
import tempfile
import unittest
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# `test` is the package of kafka-python's own tests.
LIBRARIES = {
    "aiokafka", "confluent_kafka", "duckdb", "fastavro", "google", "kafka", "matplotlib", "pyarrow", "pyiceberg", "pyspark", "pyte",
    "requests", "selenium", "test", "yaml",
}
FOREIGN = LIBRARIES | sys.stdlib_module_names
FIRST_LINE = """#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/{}" "$0" "$@"'\n"""


def sources(folder: Path) -> Iterator[Path]:
    for parent, folders, names in folder.walk():
        folders[:] = set(folders) - {"target", "node_modules", "corpus", ".venv"}
        for file in (parent / name for name in names):
            if file.suffix == ".py" or (not file.suffix and os.access(file, os.X_OK) and b"python" in first_line(file)):
                yield file


def first_line(file: Path) -> bytes:
    with file.open("rb") as opened:
        return opened.readline(200)


def problems(root: Path, file: Path) -> Iterator[str]:
    # Python searches a script's own folder first.
    if file.suffix == ".py" and file.stem in FOREIGN:
        yield "shadows a library"
    uses_package = False
    for node in ast.walk(ast.parse(file.read_text(), file)):
        match node:
            case ast.Attribute(ast.Name("sys"), "path"):
                yield "uses sys.path"
                continue
            case ast.Import(aliases):
                imports = [(alias.name.split("."), []) for alias in aliases]
            case ast.ImportFrom(module, aliases, level):
                package = file.relative_to(root).parts[:-level] if level else ()
                imports = [([*package, *(module.split(".") if module else [])], [alias.name for alias in aliases])]
            case _:
                continue
        for parts, names in imports:
            if parts[0] not in FOREIGN:
                uses_package = True
                found = members(root.joinpath(*parts)) if parts[0] == "tests" else None
                if found is None:
                    yield f"{'.'.join(parts)} is neither in `tests` nor in LIBRARIES"
                else:
                    yield from (f"{'.'.join(parts)} has no {name}" for name in names if name not in found)

    wanted = FIRST_LINE.format(os.path.relpath(root / "tests/python", file.parent))
    if uses_package and os.access(file, os.X_OK) and first_line(file).decode() != wanted:
        yield f"must begin with {wanted}"


@functools.cache
def members(module: Path) -> set[str] | None:
    """The names that can be imported from a module or a package. None if there is neither."""
    if (file := module.with_suffix(".py")).is_file():
        symbols = symtable.symtable(file.read_text(), str(file), "exec").get_symbols()
        return {symbol.get_name() for symbol in symbols if symbol.is_assigned() or symbol.is_imported()}
    if module.is_dir():
        return {child.stem for child in module.iterdir() if child.suffix == ".py" or child.is_dir()} | (members(module / "__init__") or set())
    return None


class Imports(unittest.TestCase):
    def test_all_resolve(self) -> None:
        files = [*sources(ROOT / "tests"), *sources(ROOT / "docs")]
        self.assertLessEqual({ROOT / "tests/chaos/run", ROOT / "tests/harness/nodes.py"}, set(files))
        found = [f"{file.relative_to(ROOT)}: {problem}" for file in files for problem in problems(ROOT, file)]
        self.assertFalse(found, "\n".join(["", *found]))

    def test_each_kind_of_mistake_is_found(self) -> None:
        for name, text, expected in (
            ("one.py", "import nodes", "nodes is neither"),
            ("one.py", "def later():\n    import tests.gone", "tests.gone is neither"),
            ("one.py", "from tests import gone", "tests has no gone"),
            ("one.py", "from .nodes import print", "tests.nodes has no print"),
            ("one.py", "import sys\nsys.path.append('..')", "uses sys.path"),
            ("kafka.py", "", "shadows"),
            ("run", "#!/usr/bin/env python3\nfrom tests.nodes import PORT", "must begin with"),
        ):
            with self.subTest(text), tempfile.TemporaryDirectory() as folder:
                file = Path(folder, "tests", name)
                file.parent.mkdir()
                file.with_name("nodes.py").write_text("PORT = 1\nprint(PORT)")
                file.write_text(text)
                file.chmod(0o644 if file.suffix else 0o755)
                [problem] = problems(Path(folder), file)
                self.assertIn(expected, problem)


if __name__ == "__main__":
    unittest.main()
