"""Real brokers for the tests, with TLS and ACLs."""

import json
import os
import socket
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from http import HTTPStatus
from http.client import HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import trustme

from skeinmq._http import basic_auth

AUTH = ("app", "pässword")
"""A user who may do anything with groups, subjects and topics, except the topic "secret"."""
TIMEOUT = 60

_ADMIN_PASSWORD = "password of the tests"
_PORTS = ("CLIENT", "PRODUCER", "CONSUMER", "METRICS", "PRODUCER_BINARY", "GOSSIP", "GOSSIP_DATA")


def eventually(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.02)


@dataclass
class Brokers:
    urls: list[str]
    ca: str
    closed_url: str
    """Refuses connections."""

    def send(
        self, method: str, path: str, body: bytes, headers: dict[str, str], broker: int = 0
    ) -> tuple[HTTPResponse, bytes]:
        tls = ssl.create_default_context(cafile=self.ca)
        address = urlsplit(self.urls[broker]).netloc
        with closing(HTTPSConnection(address, context=tls, timeout=TIMEOUT)) as connection:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return response, response.read()

    def admin(self, method: str, path: str, body: object = None) -> Any:  # noqa: ANN401
        """Make a request that must succeed, and return its body, decoded if it is JSON."""
        encoded = b"" if body is None else json.dumps(body).encode()
        headers = {"Authorization": basic_auth("admin", _ADMIN_PASSWORD)}
        is_registry = path.startswith("/registry/")
        response, content = self.send(
            method, path if is_registry else "/v1" + path, encoded, headers
        )
        assert response.status < 300, content
        is_json = "json" in response.getheader("Content-Type", "")
        return json.loads(content) if content and is_json else content

    def group_partitions(self, group: str) -> list[Any]:
        """Return none until the first member, which may start in the background, has joined."""
        headers = {"Authorization": basic_auth("admin", _ADMIN_PASSWORD)}
        response, content = self.send("GET", f"/v1/groups/{group}", b"", headers)
        if response.status == HTTPStatus.NOT_FOUND:
            return []
        assert response.status == HTTPStatus.OK, content
        return list(json.loads(content)["partitions"])

    def are_ready(self) -> bool:
        try:
            responses = [
                self.send("GET", "/healthz/ready", b"", {}, n) for n in range(len(self.urls))
            ]
        except OSError:
            return False
        return all(response.status == 200 for response, _ in responses)


def _binary(directory: Path) -> str:
    binary = os.environ.get("SKEIN_TEST_BINARY")
    if not binary:
        binary = str(directory / "broker")
        root = Path(__file__).parents[3]
        subprocess.run(["go", "build", "-o", binary, "./cmd/broker"], cwd=root, check=True)
    return binary


def _hosts() -> list[str]:
    """Return three loopback addresses, or the only one that macOS has."""
    high, low = divmod(os.getpid(), 254)
    hosts = [f"127.{1 + low}.{high % 254}.{n}" for n in (1, 2, 3)]
    try:
        socket.create_server((hosts[0], 0)).close()
    except OSError:
        return ["127.0.0.1"]
    return hosts


def _free_ports(host: str, count: int) -> list[str]:
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server((host, 0))) for _ in range(count)]
        return [str(listener.getsockname()[1]) for listener in listeners]


def _security_settings(directory: Path, hosts: list[str]) -> dict[str, str]:
    authority = trustme.CA()
    server = authority.issue_cert(*hosts)
    peer = authority.issue_cert("peer.skein.internal")
    files = {
        "SKEIN_TLS_CERT_FILE": server.cert_chain_pems[0].bytes(),
        "SKEIN_TLS_KEY_FILE": server.private_key_pem.bytes(),
        "SKEIN_PEER_TLS_CERT_FILE": peer.cert_chain_pems[0].bytes(),
        "SKEIN_PEER_TLS_KEY_FILE": peer.private_key_pem.bytes(),
        "SKEIN_PEER_TLS_CA_FILE": authority.cert_pem.bytes(),
        "SKEIN_ADMIN_PASSWORD_FILE": _ADMIN_PASSWORD.encode(),
    }
    settings = {"SKEIN_AUTH": "required"}
    for name, content in files.items():
        (directory / name).write_bytes(content)
        settings[name] = str(directory / name)
    return settings


@contextmanager
def running_brokers(directory: Path) -> Iterator[Brokers]:
    """Run a cluster whose data and logs are in directory."""
    binary = _binary(directory)
    hosts = _hosts()
    closed_port, *ports = _free_ports(hosts[0], len(_PORTS) + 1)
    settings = _security_settings(directory, hosts)
    settings["SKEIN_BROKERS"] = ",".join(hosts)
    for name, port in zip(_PORTS, ports, strict=True):
        settings[f"SKEIN_{name}_PORT"] = port

    with ExitStack() as stack:
        for n, host in enumerate(hosts):
            log = stack.enter_context((directory / f"{n}.log").open("w"))
            flags = [f"--ordinal={n}", f"--bind={host}", f"--data-dir={directory / str(n)}"]
            process = subprocess.Popen([binary, "serve", *flags], env=settings, stderr=log)
            stack.callback(process.wait)
            stack.callback(process.kill)
        brokers = Brokers(
            urls=[f"https://{host}:{ports[0]}" for host in hosts],
            ca=settings["SKEIN_PEER_TLS_CA_FILE"],
            closed_url=f"http://{hosts[0]}:{closed_port}",
        )
        eventually(brokers.are_ready)
        rule = {"principal": AUTH[0], "operation": "all"}
        acls = [
            {**rule, "resource": "group", "name": "*"},
            {**rule, "resource": "topic", "name": "*"},
            {**rule, "resource": "subject", "name": "*"},
            {**rule, "resource": "topic", "name": "secret", "deny": True},
        ]
        brokers.admin("PUT", f"/users/{AUTH[0]}", {"password": AUTH[1]})
        brokers.admin("POST", "/acls", {"acls": acls})
        yield brokers
