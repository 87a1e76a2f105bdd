"""Tells a dead connection or broker from a slow one, while a request is silent.

- A reused connection may be dead although new ones work, as when a NAT gateway loses its state.
  A request that is overdue there is abandoned. Its retry gets the full timeout.
- If the client knows another broker, a probe on a new connection checks that this one is alive.

The thread that waits for the response does both, between short socket timeouts. An abandoned
receive is still read to its end, in another thread (_late.py).
"""

import io
import math
import select
import socket
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

CHECK_INTERVAL = 0.25
"""The timeout of a socket."""
PROBE_TIMEOUT = 2.0
_SLOW_SECONDS = 60
"""How long a slow response makes the client more patient with its broker."""
_SEND_BYTES = 32 << 10
"""TLS reports progress only per write, so a body goes in pieces that a slow link can take."""


class Abandoned(OSError):
    """A request was given up before its timeout."""


@dataclass(slots=True)
class Patience:
    """The limits of a request's silence, in seconds."""

    wait: float = 0
    """The broker may hold the request for this long on purpose."""
    on_reused: float = math.inf
    before_probe: float = math.inf


class Handshakes:
    """Tells a frozen broker from a slow TLS handshake, by whether another address does better."""

    def __init__(self, address_count: int) -> None:
        self._address_count = address_count
        self._slow: set[object] = set()

    def record(self, address: object, in_time: bool) -> None:
        """Record whether a new connection was ready within the usual limit."""
        if in_time:
            self._slow.discard(address)
        else:
            self._slow.add(address)

    def need_patience(self) -> bool:
        return len(self._slow) == self._address_count


class Health:
    """What a process knows about the responsiveness of one address."""

    def __init__(self, probe: Callable[[], bool]) -> None:
        self._probe = probe
        self._lock = threading.Lock()  # lets all silent requests share a probe
        self._alive = True
        self._probed_at = -math.inf
        self._delay = 0.0
        self._delay_at = -math.inf

    def is_alive(self) -> bool:
        with self._lock:
            if time.monotonic() - self._probed_at >= PROBE_TIMEOUT:
                self._alive = self._probe()
                self._probed_at = time.monotonic()
            return self._alive

    def recent_delay(self) -> float:
        return self._delay if time.monotonic() - self._delay_at < _SLOW_SECONDS else 0

    def record_delay(self, seconds: float) -> None:
        if seconds > self.recent_delay():
            self._delay = seconds
            self._delay_at = time.monotonic()


@dataclass(slots=True)
class WatchedSocket:
    """A socket for the duration of one exchange."""

    sock: socket.socket
    timeout: float
    patience: Patience
    health: Health
    reused: bool
    silent_for: float = 0
    """The seconds that the next transfer has already waited."""
    received: bytes = b""
    """The first byte of the response, until it is read."""

    def await_response(self) -> Abandoned | None:
        """Wait until the response begins, or return why it is overdue.

        In either case it can still be read, and from here on only the timeout ends the exchange.
        """
        start = time.monotonic()
        first = memoryview(bytearray(1))
        try:
            count = self.transfer(self.sock.recv_into, first)
        except Abandoned as abandoned:
            self.silent_for = time.monotonic() - start
            return abandoned
        finally:
            self.patience = Patience(self.patience.wait)
        self.received = bytes(first[:count])
        return None

    def sendall(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            sent = self.transfer(self.sock.send, rest[:_SEND_BYTES])
            rest = rest[sent:]

    def makefile(self, mode: str) -> io.BufferedReader:
        return io.BufferedReader(_Reader(self))

    def transfer(self, operation: Callable[[memoryview], int], data: memoryview) -> int:
        silence = self.silent_for
        start = time.monotonic() - silence
        self.silent_for = 0
        while True:
            try:
                count = operation(data)
                break
            except TimeoutError as error:
                silence = time.monotonic() - start
                is_from_kernel = error.errno is not None
                if is_from_kernel or silence >= self.timeout:
                    raise
            self._check(silence)
        if silence > self.patience.wait:
            self.health.record_delay(silence - self.patience.wait)
        return count

    def _check(self, silence: float) -> None:
        patience = self.patience
        limit = max(patience.on_reused, patience.wait + 2 * self.health.recent_delay())
        if self.reused and silence >= limit:
            raise Abandoned(f"a reused connection was silent for {silence:.1f}s")
        if silence < patience.before_probe:
            return
        alive = self.health.is_alive()
        if not alive and not is_readable(self.sock):
            raise Abandoned("the broker responds neither to the request nor to a liveness probe")


class _Reader(io.RawIOBase):
    """Unlike a socket's own file, this can be read after a timeout."""

    def __init__(self, watched: WatchedSocket) -> None:
        self._watched = watched
        # After "Connection: close", only an open file keeps the socket open for the body.
        self._file = watched.sock.makefile("rb", buffering=0)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:  # noqa: ANN401
        watched = self._watched
        if watched.received:
            buffer[:1] = watched.received
            watched.received = b""
            return 1
        return watched.transfer(watched.sock.recv_into, buffer)

    def close(self) -> None:
        self._file.close()
        super().close()


def is_readable(sock: socket.socket) -> bool:
    if not hasattr(select, "poll"):  # Windows
        return bool(select.select([sock], [], [], 0)[0])
    poller = select.poll()
    poller.register(sock, select.POLLIN)
    return bool(poller.poll(0))
