"""AsyncClient repeats the signatures of Client, so that editors and type checkers can show them."""

import inspect

import pytest

from skeinmq import AsyncClient, Client

METHODS = {name for name in (*vars(Client), *vars(AsyncClient)) if not name.startswith("_")}


def result_type(signature: inspect.Signature) -> str:
    return str(signature.return_annotation).replace("Async", "").replace(", None", "")


@pytest.mark.parametrize("name", ["__init__", *sorted(METHODS - {"close", "aclose"})])
def test_signatures_are_equal(name: str) -> None:
    blocking = inspect.signature(getattr(Client, name))
    asynchronous = inspect.signature(getattr(AsyncClient, name))
    assert list(blocking.parameters.values()) == list(asynchronous.parameters.values())
    assert result_type(blocking) == result_type(asynchronous)
