"""The imports have no cycle, also for annotations and inside functions, and may be lazy."""

import ast
import subprocess
import sys
from graphlib import TopologicalSorter
from importlib.util import resolve_name
from pathlib import Path

import pytest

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


def modules_after_lazy_import(module):
    code = f"""
import sys
sys.path = {sys.path}
# SQLAlchemy itself does not work with lazy imports.
sys.set_lazy_imports_filter(lambda importer, *_: importer.startswith("fencepost"))
sys.set_lazy_imports("all")
import {module}
print(*sys.modules)
"""
    return subprocess.check_output([sys.executable, "-c", code], text=True).split()


@pytest.mark.parametrize("module", ["cluster_pb2", "guard_pb2"])
def test_generated_module_can_be_the_first_lazy_import(module):
    assert "fencepost.v1.issuer_pb2" in modules_after_lazy_import(f"fencepost.v1.{module}")


def test_guard_for_sqlalchemy_has_all_its_listeners_with_lazy_imports():
    pytest.importorskip("sqlalchemy")
    files = SOURCES.glob("fencepost/guard/sqlalchemy/*.py")
    listening = {module_of(file) for file in files if "@event.listens_for" in file.read_text()}
    assert listening
    assert listening <= set(modules_after_lazy_import("fencepost.guard.sqlalchemy"))
