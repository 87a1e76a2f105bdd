"""A reverse proxy that injects faults."""

import json
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import chain, repeat

from brokers import TIMEOUT, Brokers


@dataclass
class Suspect:
    turn: float
    """In seconds."""


Fault = Callable[[str, bytes], int | str | threading.Event | Suspect | None]
"""Takes a request's path and body, and returns what the proxy does:

None, "pass"  forward the request
"drop"        forward it, and close the connection instead of responding
"gateway"     forward it, and respond with a proxy's 503
"hints"       forward it, and send interim responses first
"async"       if it prefers respond-async, say that its acks are unconfirmed, and discard it
an Event      forward it, and respond once the event is set
a Suspect     forward it, and mark a response that has the value "suspect" as a suspect's
"silence"     do nothing until the client disconnects
"429"         reject it with that status, as a broker would
429           reject it with that status, as a proxy would
"""


def scripted(script: str) -> Fault:
    """Apply one of the comma-separated steps to each API request. The last step repeats."""
    steps = script.split(",")
    remaining = chain(steps, repeat(steps[-1]))
    return lambda path, _: next(remaining) if "/v1/" in path else None


class Proxy(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, brokers: Brokers, fault: Fault) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.brokers = brokers
        self.fault = fault


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Proxy

    def handle(self) -> None:
        with suppress(OSError):  # the client has given up, or the brokers have stopped
            super().handle()

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        step = self.server.fault(self.path, body) or "pass"
        if len(self.path) > 8 << 10:  # as nginx does
            self._respond(414, {})
        elif isinstance(step, int):
            self._respond(step, {})
        elif isinstance(step, threading.Event | Suspect):
            self._forward(step, body)
        elif step.isdecimal():
            problem = json.dumps({"detail": "scripted"}).encode()
            self._respond(int(step), {"Content-Type": "application/problem+json"}, problem)
        elif step == "async" and self.headers["Prefer"] == "respond-async":
            self._respond(204, {"Preference-Applied": "respond-async"})
        elif step == "silence":
            self.rfile.read()
        else:
            self._forward(step, body)

    do_GET = do_PUT = do_PATCH = do_POST

    def _forward(self, step: str | threading.Event | Suspect, body: bytes) -> None:
        brokers = self.server.brokers
        response, content = brokers.send(self.command, self.path, body, dict(self.headers))
        headers = dict(response.getheaders())
        if isinstance(step, Suspect) and rb"\"suspect\"" in content:
            headers |= {"Skein-Suspect": "true", "Skein-Suspect-Ms": str(int(step.turn * 1000))}
        if isinstance(step, threading.Event):
            step.wait(TIMEOUT)
        if step == "hints":
            self.wfile.write(b"HTTP/1.1 102 Processing\r\n\r\n")
            self.wfile.write(b"HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n")
        if step == "drop":
            self.close_connection = True
        elif step == "gateway":
            self._respond(503, {})
        else:
            self._respond(response.status, headers, content)

    def _respond(self, status: int, headers: dict[str, str], content: bytes = b"") -> None:
        headers.pop("Transfer-Encoding", None)
        headers["Content-Length"] = str(len(content))
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)
