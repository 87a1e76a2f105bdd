"""Slow name lookups and handshakes. These tests need no broker and no name server."""

import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest
import trustme

from skeinmq import Client, NotWritten

CA = trustme.CA()
LIMIT = 0.2
"""Replaces the limits that detect a dead broker."""
SLOW = 2 * LIMIT

type Serve = Callable[[float | None], str]


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(b'[{"topic":"t","partition":0,"offset":0,"generation":1,"timestamp":1}]')


@pytest.fixture
def serve(monkeypatch: pytest.MonkeyPatch) -> Iterator[Serve]:
    """Starts a broker whose handshakes take some seconds, or never end, and returns its URL."""
    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setattr("random.choice", lambda addresses: addresses[0])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    CA.issue_cert("broker.test").configure_cert(context)
    ended = threading.Event()

    def start(handshake_seconds: float | None) -> str:
        class Server(ThreadingHTTPServer):
            def finish_request(self, request: Any, client_address: Any) -> None:  # noqa: ANN401
                ended.wait(handshake_seconds)
                with suppress(OSError), context.wrap_socket(request, server_side=True) as secure:
                    super().finish_request(secure, client_address)

        server = servers.enter_context(Server(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        servers.callback(server.shutdown)
        return f"https://broker.test:{server.server_port}"

    monkeypatch.setattr("socket.getfqdn", str)
    with ExitStack() as servers:
        yield start
        ended.set()


def resolve_in(monkeypatch: pytest.MonkeyPatch, seconds: float) -> None:
    def getaddrinfo(host: str, port: int, *_: object) -> list[object]:
        time.sleep(seconds)
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", port))]

    monkeypatch.setattr("socket.getaddrinfo", getaddrinfo)


def produce(urls: list[str], timeout: float = 30) -> int:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    CA.configure_trust(tls)
    with Client(urls, tls=tls, timeout=timeout) as client:
        return client.produce("t", 1).offset


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize(("lookup", "handshake"), [(SLOW, 0), (0, SLOW)])
def test_slow_step_is_awaited(
    serve: Serve, monkeypatch: pytest.MonkeyPatch, lookup: float, handshake: float, count: int
) -> None:
    monkeypatch.setattr("skeinmq._http._CONNECT_TIMEOUT", LIMIT)
    monkeypatch.setattr("skeinmq._http.PROBE_TIMEOUT", LIMIT)
    resolve_in(monkeypatch, lookup)
    assert produce([serve(handshake) for _ in range(count)]) == 0


def test_broker_that_is_frozen_in_its_handshake_is_left(
    serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in ("_cluster", "_sharing"):  # so no timeout can save the call
        monkeypatch.setattr(f"skeinmq.{module}.ATTEMPT_TIMEOUT", 3600)
    resolve_in(monkeypatch, 0)
    assert produce([serve(None), serve(0)]) == 0


def test_error_names_the_handshake(serve: Serve, monkeypatch: pytest.MonkeyPatch) -> None:
    resolve_in(monkeypatch, 0)
    with pytest.raises(NotWritten, match="handshake"):
        produce([serve(None)], timeout=1)
