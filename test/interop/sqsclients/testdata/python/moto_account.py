"""A pytest plugin that makes moto's tests expect Skein's account in URLs and ARNs."""

import moto.core
import pytest

ACCOUNT = "000000000000"

moto.core.DEFAULT_ACCOUNT_ID = ACCOUNT


@pytest.fixture
def account_id() -> str:
    """Replaces the fixture of moto's conftest.py, which asks STS."""
    return ACCOUNT
