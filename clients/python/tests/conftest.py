from collections.abc import Iterator

import pytest
from brokers import AUTH, Brokers, running_brokers

from skeinmq import Client


@pytest.fixture(scope="session")
def brokers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Brokers]:
    with running_brokers(tmp_path_factory.mktemp("brokers")) as running:
        yield running


@pytest.fixture(scope="session")
def token(brokers: Brokers) -> str:
    with Client(brokers.urls, auth=AUTH, tls=brokers.ca) as client:
        return client.create_token(3600)
