"""A pytest plugin that runs a release's tests of the public API against another version.

A test is left out if its own source names something private: a name that its module imports from
a private module of skeinmq, a path into such a module, or a private attribute of another object.

Helpers and fixtures may use private names too. One that the installed package no longer has is
taken from the release, whose tests are in RELEASED_TESTS and whose package is in RELEASED_PACKAGE.
"""

import importlib
import importlib.util
import inspect
import os
import re
import sys
from pathlib import Path
from types import ModuleType

import pytest

PRIVATE_IMPORT = re.compile(r"^from skeinmq(\._[\w.]+) import (\([^)]*\)|.*)", re.MULTILINE)
PRIVATE_PATCH = re.compile(r'"skeinmq(\._[\w.]+)\.(\w+)"')
PRIVATE_ATTRIBUTE = re.compile(r"(?<!\bself)\._[a-z]")


def private_names(pattern: re.Pattern[str], source: str) -> list[tuple[str, str]]:
    """Return the module, relative to the package, and the name of each match."""
    matches = pattern.findall(source)
    return [(module, name) for module, names in matches for name in re.findall(r"\w+", names)]


def released_module(relative: str) -> ModuleType:
    if "released" not in sys.modules:
        path = Path(os.environ["RELEASED_PACKAGE"], "__init__.py")
        spec = importlib.util.spec_from_file_location("released", path)
        assert spec and spec.loader
        sys.modules["released"] = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(sys.modules["released"])
    return importlib.import_module(relative, "released")


def is_released_module(relative: str) -> bool:
    """A patch can also name an attribute of something that a module imports, such as gc.collect."""
    path = Path(os.environ["RELEASED_PACKAGE"], *relative.split("."))
    return path.is_dir() or path.with_suffix(".py").exists()


def supply(relative: str, name: str) -> None:
    try:
        module = importlib.import_module(relative, "skeinmq")
    except ModuleNotFoundError:
        module = released_module(relative)
        sys.modules["skeinmq" + relative] = module
    if not hasattr(module, name):
        setattr(module, name, getattr(released_module(relative), name))


def pytest_load_initial_conftests() -> None:
    for file in Path(os.environ["RELEASED_TESTS"]).glob("*.py"):
        for pattern in (PRIVATE_IMPORT, PRIVATE_PATCH):
            for relative, name in private_names(pattern, file.read_text()):
                if is_released_module(relative):
                    supply(relative, name)


def is_private(test: pytest.Item) -> bool:
    assert isinstance(test, pytest.Function)
    source = inspect.getsource(test.function)
    imported = {name for _, name in private_names(PRIVATE_IMPORT, test.path.read_text())}
    used = set(re.findall(r"\w+", source))
    return bool(imported & used or PRIVATE_ATTRIBUTE.search(source))


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items[:] = [test for test in items if not is_private(test)]
