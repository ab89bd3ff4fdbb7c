"""The modules import each other in one direction, also for annotations and inside functions."""

import ast
from graphlib import TopologicalSorter
from importlib.util import resolve_name
from pathlib import Path

SOURCES = Path(__file__).parents[1] / "src"


def module_of(file):
    return ".".join(file.relative_to(SOURCES).with_suffix("").parts).removesuffix(".__init__")


def imports_of(file, modules):
    package = module_of(file.with_name("__init__.py"))
    for node in ast.walk(ast.parse(file.read_bytes())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            source = resolve_name("." * node.level + (node.module or ""), package)
            for alias in node.names:
                submodule = f"{source}.{alias.name}"
                yield submodule if submodule in modules else source


def test_imports_have_no_cycle():
    files = {module_of(file): file for file in SOURCES.rglob("*.py")}
    graph = {module: set(imports_of(file, files)) for module, file in files.items()}
    assert "fencepost._client" in graph["fencepost"]
    TopologicalSorter(graph).prepare()  # Its CycleError names the modules.
