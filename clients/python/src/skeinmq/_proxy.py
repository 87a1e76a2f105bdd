"""Connections through https:// and SOCKS proxies, which http.client does not support."""

import math
import socket
import ssl
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import httpx


class ProxyConnection:
    """A transport for one request at a time, so that the socket of each request is known."""

    sock: socket.socket
    connect_seconds = math.inf
    """How long the latest exchange took to get its connection."""

    def __init__(self, proxy: str, tls: ssl.SSLContext | None) -> None:
        # Without tls, no broker has an https:// URL, so no CAs need to be loaded.
        context = tls or ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._transport = httpx.HTTPTransport(proxy=proxy, verify=context)

    def close(self) -> None:
        self._transport.close()

    def exchange(
        self,
        method: str,
        url: str,
        headers: dict[str, str],
        body: bytes,
        timeout: float,
        connect_timeout: float,
        before_send: Callable[[], None],
        stays_open: Callable[[int, Mapping[str, str]], bool],
    ) -> httpx.Response:
        """Return a response. Nothing goes to the broker until before_send has returned.

        The response is complete, unless stays_open accepts its status and headers.
        """
        began = time.monotonic()

        def trace(event: str, info: dict[str, Any]) -> None:
            if event.endswith(("connect_tcp.complete", "start_tls.complete")):
                self.sock = info["return_value"].get_extra_info("socket")
            sending = event.endswith("send_request_headers.started")
            if sending and info["request"].method != b"CONNECT":
                self.connect_seconds = time.monotonic() - began
                before_send()

        timeouts = httpx.Timeout(timeout, connect=connect_timeout)
        request = httpx.Request(
            method,
            url,
            headers=httpx.Headers(headers, encoding="utf-8"),
            content=body,
            extensions={"timeout": timeouts.as_dict(), "trace": trace},
        )
        try:
            response = self._transport.handle_request(request)
            if not stays_open(response.status_code, response.headers):
                response.read()
        except httpx.TimeoutException as error:
            raise TimeoutError(str(error)) from error
        return response

    @staticmethod
    def chunks(response: httpx.Response) -> Iterator[bytes]:
        """Yield the body of an open response as it arrives."""
        try:
            yield from response.iter_raw()
        except httpx.TransportError as error:
            raise ConnectionError(str(error)) from error
