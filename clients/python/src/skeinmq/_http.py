"""Single HTTP exchanges on kept-alive connections."""

import base64
import ipaddress
import json
import os
import socket
import ssl
import threading
import time
from collections import defaultdict, deque
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import partial
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from typing import Any, cast
from urllib.parse import SplitResult, quote, unquote, urlsplit
from urllib.request import getproxies, proxy_bypass

import certifi

from ._liveness import (
    CHECK_INTERVAL,
    PROBE_TIMEOUT,
    Abandoned,
    Handshakes,
    Health,
    Patience,
    WatchedSocket,
    is_readable,
)
lazy from ._proxy import ProxyConnection  # httpx is slow to import, and few programs need it

type Connection = HTTPConnection | ProxyConnection

DEFAULT_URL = "http://127.0.0.1:9250"
TLS = str | os.PathLike[str] | ssl.SSLContext

FAILURES = (OSError, HTTPException, ValueError, OverflowError, MemoryError)
_CONNECT_TIMEOUT = 3.0
_MAY_WAIT_FOR_MEMORY_BYTES = 4 << 10
_IDLE_SECONDS = 30
"""Below the idle timeouts of brokers and of common load balancers."""
_MAX_IDLE = 64
_READ_BYTES = 64 << 10


def basic_auth(user: str, password: str) -> str:
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


def tls_context(tls: TLS | None) -> ssl.SSLContext:
    if isinstance(tls, ssl.SSLContext):
        return tls
    if tls is not None:
        return ssl.create_default_context(cafile=os.fspath(tls))
    cafile = os.environ.get("SSL_CERT_FILE") or None
    capath = os.environ.get("SSL_CERT_DIR") or None
    context = ssl.create_default_context(cafile=cafile, capath=capath)
    if not cafile and not capath:
        context.load_verify_locations(certifi.where())  # some builds of Python find no system CAs
    return context


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _port(url: SplitResult) -> int:
    return url.port or {"http": 80, "https": 443}.get(url.scheme, 1080)


def _exempts(entry: str, url: SplitResult) -> bool:
    """Match the forms of a NO_PROXY entry that httpx accepts and urllib does not."""
    scheme, separator, pattern = entry.strip().lower().rpartition("://")
    pattern = pattern.partition("/")[0]
    if not separator:
        return pattern in ("*", url.hostname)
    if scheme not in ("all", url.scheme):
        return False
    return any(fnmatchcase(name, pattern or "*") for name in (url.hostname or "", url.netloc))


def _find_proxy(url: SplitResult) -> SplitResult | None:
    host = url.hostname or ""
    if _is_loopback(host):
        return None
    proxies = getproxies()
    text = proxies.get(url.scheme) or proxies.get("all")
    if not text or proxy_bypass(url.netloc) or proxy_bypass(host):
        return None
    if any(_exempts(entry, url) for entry in proxies.get("no", "").split(",")):
        return None
    proxy = urlsplit(text if "://" in text else f"http://{text}")
    if proxy.scheme not in ("http", "https", "socks5", "socks5h") or not proxy.hostname:
        raise ValueError(f"the proxy for {host} must be an http://, https:// or socks5:// URL")
    return proxy


class _FinalResponse(HTTPResponse):
    """Skips every interim response (RFC 9110, 15.2). The base class skips only status 100."""

    def begin(self) -> None:
        super().begin()
        while self.status < 200:
            self.headers = None  # type: ignore[assignment]  # makes begin read another response
            super().begin()


class Address:
    """A broker's URL, and the proxy that the environment sets for it."""

    def __init__(self, text: str) -> None:
        url = urlsplit(text.strip())
        if (
            url.scheme not in ("http", "https")
            or not url.hostname
            or "@" in url.netloc
            or url.query
        ):
            raise ValueError(f"a URL must have the form {DEFAULT_URL}, without credentials")
        self.secure = url.scheme == "https"
        self.prefix = quote(url.path, safe="/%:@,;=+").rstrip("/").removesuffix("/v1") + "/v1"
        self.url = f"{url.scheme}://{url.netloc}{self.prefix}"
        self.proxy: tuple[str, int] | None = None
        self.proxy_headers: dict[str, str] = {}
        self.common_headers = {"User-Agent": "skeinmq-python"}
        self._broker = (url.hostname, _port(url))
        self._httpx_proxy: str | None = None

        proxy = _find_proxy(url)
        if proxy is None:
            return
        self.proxy = (proxy.hostname or "", _port(proxy))
        if proxy.scheme != "http":
            self._httpx_proxy = proxy.geturl()
            ProxyConnection(self._httpx_proxy, None).close()  # raises if socksio is missing
            return
        if proxy.username:
            credentials = basic_auth(unquote(proxy.username), unquote(proxy.password or ""))
            self.proxy_headers["Proxy-Authorization"] = credentials
        if not self.secure:
            self.prefix = self.url
            self.common_headers |= self.proxy_headers

    def connect(
        self, tls: ssl.SSLContext | None, timeout: float, handshake_timeout: float
    ) -> Connection:
        """Neither timeout covers the name lookup, which the system's resolver limits."""
        if self._httpx_proxy:
            return ProxyConnection(self._httpx_proxy, tls)
        connection: HTTPConnection
        if self.secure:
            connection = HTTPSConnection(*self._broker, timeout=timeout, context=tls)
        else:
            host, port = self.proxy or self._broker
            connection = HTTPConnection(host, port, timeout=timeout)
        try:
            if self.secure and self.proxy:
                connection.sock = socket.create_connection(self.proxy, timeout)
                connection.sock.settimeout(handshake_timeout)  # the proxy looks up the broker
                self._open_tunnel(connection.sock)
            else:
                HTTPConnection.connect(connection)
            if self.secure and tls:
                connection.sock.settimeout(handshake_timeout)
                connection.sock = tls.wrap_socket(connection.sock, server_hostname=connection.host)
            connection.sock.settimeout(CHECK_INTERVAL)
        except BaseException:
            connection.close()
            raise
        return connection

    def _open_tunnel(self, sock: socket.socket) -> None:
        """http.client's tunnel accepts only status 200, and omits the brackets of an IPv6 Host."""
        host, port = self._broker
        host = f"[{host}]" if ":" in host else host.encode("idna").decode()
        headers = {"Host": f"{host}:{port}", **self.proxy_headers}
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.sendall(f"CONNECT {host}:{port} HTTP/1.1\r\n{lines}\r\n".encode())
        with _FinalResponse(sock) as response:
            response.begin()
        if response.status >= 300:
            raise OSError(f"Tunnel connection failed: {response.status} {response.reason}")

    def probe(self, tls: ssl.SSLContext | None) -> bool:
        """Return False if a request on a new connection meets only silence."""
        try:
            with closing(self.connect(tls, PROBE_TIMEOUT, PROBE_TIMEOUT)) as connection:
                if isinstance(connection, HTTPConnection):
                    path = self.prefix.removesuffix("/v1") + "/healthz/live"
                    connection.sock.settimeout(PROBE_TIMEOUT)
                    connection.request("GET", path, headers=self.common_headers)
                    connection.getresponse().close()
        except TimeoutError:
            return False
        except FAILURES:  # a draining broker refuses connections, but serves its open requests
            pass
        return True


@dataclass(slots=True)
class Request:
    address: Address
    method: str
    target: str
    """The path after /v1, and the query."""
    headers: dict[str, str]
    body: bytes
    timeout: float
    """Seconds without progress after which the exchange fails."""
    patience: Patience
    deadline: float = 0
    """Set if its call has gained time by waiting in a line that advanced."""
    on_late: Callable[[Callable[[], Outcome]], None] | None = None
    """If set, an abandoned exchange stays open, because its response must not be lost. This gets a
    function that reads on until the timeout, and must see to it that the function is called."""
    streaming: bool = False
    """Whether an event stream is left for the caller to read, as Response.events."""
    canceled: bool = False
    sock: socket.socket | None = None

    def stays_open(self, status: int, headers: Mapping[str, str]) -> bool:
        """Report whether a response is such a stream."""
        if not self.streaming or status != 200:
            return False
        return headers.get("content-type", "").startswith("text/event-stream")


@dataclass(slots=True)
class EventStream:
    """The body of a response that is still arriving. It owns its connection."""

    address: Address
    read: Callable[[], bytes]
    """Returns what has arrived, and nothing at the end. It raises one of FAILURES."""
    close: Callable[[], None]


@dataclass(slots=True)
class Response:
    status: int
    headers: dict[str, str]
    """By lower-case name."""
    body: bytes = b""
    parsed: object = None
    """The body as JSON, if it is already parsed."""
    warnings: list[str] = field(default_factory=list)
    events: EventStream | None = None

    def json(self) -> Any:  # noqa: ANN401
        return json.loads(self.body) if self.parsed is None else self.parsed


@dataclass(slots=True)
class NoResponse:
    cause: Exception
    sent: bool
    """Whether the request may have reached a broker."""


Outcome = Response | NoResponse


class Connections:
    """The connections of one process. A limit would make lease extensions wait behind handlers."""

    def __init__(self, tls: ssl.SSLContext | None, address_count: int) -> None:
        self._tls = tls
        self._handshakes = Handshakes(address_count)
        self._lock = threading.Lock()
        self._idle: dict[Address, deque[tuple[Connection, float]]] = defaultdict(deque)
        self._health: dict[Address, Health] = {}
        self._closed = False

    def send(self, request: Request) -> Outcome:
        outcome = self._exchange(request)
        if isinstance(outcome, NoResponse) and isinstance(outcome.cause, TimeoutError | Abandoned):
            with self._lock:  # they probably share its fate
                _close_all(self._idle[request.address])
        return outcome

    def _exchange(self, request: Request) -> Outcome:
        address = request.address
        connect_timeout = min(request.timeout, _CONNECT_TIMEOUT)
        handshake_timeout = request.timeout if self._handshakes.need_patience() else connect_timeout
        began = time.monotonic()
        try:
            idle = self._take_idle(address)
            connection = idle or address.connect(self._tls, connect_timeout, handshake_timeout)
        except FAILURES as error:
            self._handshakes.record(address, in_time=False)
            return NoResponse(error, sent=False)
        if len(request.body) > _MAY_WAIT_FOR_MEMORY_BYTES:
            _announce_timeout(request, reused=idle is not None)
        if not isinstance(connection, HTTPConnection):
            outcome = _send_through(connection, request, handshake_timeout, reused=idle is not None)
            if idle is None:
                self._handshakes.record(address, connection.connect_seconds < connect_timeout)
            if isinstance(outcome, Response) and outcome.events is not None:
                return outcome
            reusable = isinstance(outcome, Response) and connection.sock.fileno() >= 0
            self._release(request, connection, reusable)
            return outcome
        if idle is None:
            self._handshakes.record(address, time.monotonic() - began < connect_timeout)
        reusable = False
        stays_open = False
        try:
            request.sock = connection.sock
            if request.canceled:
                return NoResponse(ConnectionAbortedError("canceled"), sent=False)
            health = self._health_of(address)
            watched = WatchedSocket(
                connection.sock, request.timeout, request.patience, health, reused=idle is not None
            )
            complete = _write(connection, watched, request)
            if request.on_late:
                abandoned = watched.await_response()
                if abandoned:
                    request.on_late(partial(self._read_late, request, connection, watched))
                    stays_open = True
                    return NoResponse(abandoned, sent=True)
            response = _read(connection, watched, request)
            stays_open = response.events is not None
            reusable = complete and connection.sock is not None
            return response
        except FAILURES as error:
            return NoResponse(error, sent=True)
        finally:
            if not stays_open:
                self._release(request, connection, reusable)

    def _read_late(
        self, request: Request, connection: HTTPConnection, watched: WatchedSocket
    ) -> Outcome:
        try:
            return _read(connection, watched, request)
        except FAILURES as error:
            return NoResponse(error, sent=True)
        finally:
            self._release(request, connection, reusable=False)

    def cancel(self, request: Request) -> None:
        """Make another thread's send return."""
        with self._lock, suppress(OSError):
            request.canceled = True
            if request.sock is not None:
                # SSLSocket's own method would turn off TLS while that thread may be writing.
                socket.socket.shutdown(request.sock, socket.SHUT_RDWR)

    def close(self) -> None:
        with self._lock:
            self._closed = True
            for idle in self._idle.values():
                _close_all(idle)

    def _health_of(self, address: Address) -> Health:
        with self._lock:
            if address not in self._health:
                self._health[address] = Health(partial(self._probe, address))
            return self._health[address]

    def _probe(self, address: Address) -> bool:
        return self._handshakes.need_patience() or address.probe(self._tls)

    def _take_idle(self, address: Address) -> Connection | None:
        while True:
            with self._lock:
                idle = self._idle[address]
                if not idle:
                    return None
                connection, since = idle.pop()
            # A readable one was closed by the peer, and a write on it would end as unknown.
            if time.monotonic() - since < _IDLE_SECONDS and not is_readable(connection.sock):
                return connection
            connection.close()

    def _release(self, request: Request, connection: Connection, reusable: bool) -> None:
        with self._lock:
            request.sock = None
            idle = self._idle[request.address]
            if reusable and not request.canceled and not self._closed and len(idle) < _MAX_IDLE:
                idle.append((connection, time.monotonic()))
                return
        connection.close()


def _close_all(idle: deque[tuple[Connection, float]]) -> None:
    while idle:
        idle.pop()[0].close()


def _announce_timeout(request: Request, reused: bool) -> None:
    """Make a broker that has no memory for the request reject it before it is given up."""
    timeout = min(request.timeout, request.patience.on_reused) if reused else request.timeout
    request.headers = request.headers | {"Client-Timeout": str(int(timeout * 1000))}


def _send_through(
    connection: ProxyConnection, request: Request, connect_timeout: float, reused: bool
) -> Outcome:
    may_abandon = reused and not request.on_late  # httpx cannot read on after a timeout
    timeout = min(request.timeout, request.patience.on_reused) if may_abandon else request.timeout

    def before_send() -> None:
        request.sock = connection.sock
        if request.canceled:
            raise ConnectionAbortedError("canceled")

    try:
        incoming = connection.exchange(
            request.method,
            request.address.url + request.target,
            request.headers | request.address.common_headers,
            request.body,
            timeout,
            connect_timeout,
            before_send,
            request.stays_open,
        )
    except Exception as error:  # httpx does not wrap the errors of socksio
        sent = request.sock is not None
        if "CERTIFICATE_VERIFY_FAILED" in str(error):
            return NoResponse(ssl.SSLCertVerificationError(str(error)), sent)
        return NoResponse(error, sent)
    response = Response(incoming.status_code, dict(incoming.headers))
    if request.stays_open(response.status, response.headers):
        chunks = connection.chunks(incoming)
        response.events = EventStream(request.address, lambda: next(chunks, b""), connection.close)
    else:
        response.body = incoming.content
    response.warnings = incoming.headers.get_list("Skein-Warning")
    return response


def _write(connection: HTTPConnection, watched: WatchedSocket, request: Request) -> bool:
    """Return False if the peer stopped reading. It may have responded first, as with a 413."""
    address = request.address
    connection.putrequest(request.method, address.prefix + request.target)
    headers = request.headers | address.common_headers
    for name, value in headers.items():
        connection.putheader(name, value.encode())
    if request.method != "GET":
        connection.putheader("Content-Length", str(len(request.body)))
    connection.endheaders()
    try:
        watched.sendall(request.body)
    except ConnectionError, ssl.SSLEOFError:
        return False
    return True


def _read(connection: HTTPConnection, watched: WatchedSocket, request: Request) -> Response:
    def response_class(*_: object, method: str) -> HTTPResponse:
        return _FinalResponse(cast(socket.socket, watched), method=method)

    connection.response_class = cast(type[HTTPResponse], response_class)
    incoming = connection.getresponse()
    headers = {name.lower(): value for name, value in incoming.headers.raw_items()}
    for name in ("skein-refused", "skein-damaged"):  # a line for each partition
        if name in headers:
            headers[name] = ", ".join(incoming.headers.get_all(name, []))
    response = Response(incoming.status, headers)
    if "skein-warning" in headers:
        response.warnings = incoming.headers.get_all("Skein-Warning", [])

    def close() -> None:
        incoming.close()
        connection.close()

    if request.stays_open(response.status, headers):
        response.events = EventStream(request.address, partial(incoming.read1, _READ_BYTES), close)
        return response
    with incoming:
        response.body = incoming.read()
    return response
