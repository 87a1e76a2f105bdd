"""Addresses, credentials and the retry policy. Nothing here does I/O."""

import base64
import logging
import os
import random
import ssl
import time
from collections.abc import Callable, Sequence
from typing import Generic

import httpx

from ._calls import Call, T
from ._errors import LeaseLost, NotWritten, OutcomeUnknown, SkeinError
from ._records import Duration, to_seconds

log = logging.getLogger("skeinmq")

DEFAULT_URL = "http://127.0.0.1:9250"
ATTEMPT_TIMEOUT = 10.0
"""Seconds after which a silent broker is given up for the next one."""
_CONNECT_TIMEOUT = 3.0
_MAX_TIMEOUT = 300
"""Half of the brokers' default idempotency-window. A later retry could store a record twice."""
_MAX_WARNINGS = 100

Token = str | Callable[[], str]
TLS = str | os.PathLike[str] | ssl.SSLContext


def http_options(tls: TLS | None) -> tuple[ssl.SSLContext | bool, httpx.Limits]:
    """Return httpx's verify and limits. A full pool would make extensions wait behind handlers."""
    if tls is not None and not isinstance(tls, ssl.SSLContext):
        tls = ssl.create_default_context(cafile=os.fspath(tls))
    return tls or True, httpx.Limits(max_connections=None, max_keepalive_connections=32)


def _parse_url(text: str) -> str:
    url = httpx.URL(text.strip())
    if url.scheme not in ("http", "https") or not url.host or url.userinfo or url.query:
        raise ValueError(f"a URL must have the form {DEFAULT_URL}, without credentials")
    return str(url).rstrip("/").removesuffix("/v1")


class Cluster:
    """The brokers of a client. Requests go to one of them until it fails."""

    def __init__(
        self,
        url: str | Sequence[str],
        token: Token | None,
        auth: tuple[str, str] | None,
        timeout: Duration,
    ) -> None:
        self.urls = [_parse_url(text) for text in (url.split(",") if isinstance(url, str) else url)]
        self.timeout = to_seconds("timeout", timeout)
        if not self.urls:
            raise ValueError("at least one URL is required")
        if token is not None and auth is not None:
            raise ValueError("pass either token or auth")
        if not 0 < self.timeout <= _MAX_TIMEOUT:
            raise ValueError(f"timeout must be above 0 and at most {_MAX_TIMEOUT} seconds")
        self.current = random.randrange(len(self.urls))
        self._token, self._auth = token, auth
        self._warned: set[str] = set()

    def authorization(self) -> str | None:
        if self._auth is not None:
            user, password = self._auth
            return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()
        if self._token is None:
            return None
        token = (self._token() if callable(self._token) else self._token).strip()
        if not token or not token.isascii() or not token.isprintable():
            raise ValueError("the token is empty or malformed")  # httpx's error would quote it
        return "Bearer " + token

    def warn_once(self, text: str) -> None:
        if text not in self._warned and len(self._warned) < _MAX_WARNINGS:
            self._warned.add(text)
            log.warning("%s", text)


class Attempts(Generic[T]):
    """The attempts of one call. Once one has an unknown outcome, only a success resolves it."""

    result: T

    def __init__(self, cluster: Cluster, call: Call[T]) -> None:
        self._cluster, self._call = cluster, call
        self._deadline = time.monotonic() + cluster.timeout + call.wait
        self._broker, self._failures, self._unknown = cluster.current, 0, False

    def request(self) -> httpx.Request:
        """Return the next attempt."""
        call = self._call
        headers = {"Accept": "application/json"}
        if call.body:
            records = call.path.endswith("/messages")
            headers["Content-Type"] = f"application/{'vnd.skein.records+' if records else ''}json"
        if (key := call.idempotency_key) is not None:
            if not key or not key.isprintable() or key != key.strip():
                raise ValueError(f"invalid idempotency_key {key!r}")
            headers["Idempotency-Key"] = key
        try:
            if authorization := self._cluster.authorization():
                headers["Authorization"] = authorization
        except Exception as error:
            if self._unknown:
                raise self._error(f"no token for a retry: {error}") from error
            raise
        left = max(self._deadline - time.monotonic(), 0.1)
        timeout = call.single_attempt or min(ATTEMPT_TIMEOUT + call.wait, left)
        timeouts = httpx.Timeout(timeout, connect=min(timeout, _CONNECT_TIMEOUT))
        self._broker = self._cluster.current
        return httpx.Request(
            call.method,
            f"{self._cluster.urls[self._broker]}/v1{call.path}",
            params={name: value for name, value in call.query.items() if value is not None},
            headers=httpx.Headers(headers, encoding="utf-8"),
            content=call.body,
            extensions={"timeout": timeouts.as_dict()},
        )

    def finish(self, outcome: httpx.Response | httpx.RequestError) -> float | None:
        """Set result and return None, return the seconds before the next attempt, or raise."""
        if isinstance(outcome, httpx.RequestError):
            self._unknown |= not isinstance(outcome, httpx.ConnectError | httpx.ConnectTimeout)
            transient = "CERTIFICATE_VERIFY_FAILED" not in str(outcome)
            return self._retry(self._error(repr(outcome), transient=transient), 0)
        status, headers = outcome.status_code, outcome.headers
        for text in headers.get_list("Skein-Warning"):
            self._cluster.warn_once(text)
        if outcome.is_success:
            try:
                self.result = self._call.parse(outcome)
                return None
            except (ValueError, LookupError, TypeError) as error:
                self._unknown = True
                raise self._error(f"unexpected response: {error}", status) from error
        detail = _problem_detail(outcome)
        # A proxy's 503, unlike a broker's, can follow a request that it has passed on.
        self._unknown |= status >= 500 and (detail is None or status not in (503, 507))
        failure = self._error(
            f"{status} {detail or outcome.text[:200].strip()}",
            status,
            headers.get("Skein-Reason", ""),
            transient=status in (408, 421, 429) or status >= 500,
        )
        after = headers.get("Retry-After", "")
        return self._retry(failure, int(after) if status in (429, 507) and after.isdecimal() else 0)

    def _retry(self, error: SkeinError, retry_after: float) -> float:
        if error.transient and error.status != 429:
            self._cluster.current = (self._broker + 1) % len(self._cluster.urls)
        self._failures += 1
        backoff = min(0.025 * 2 ** min(self._failures, 6), 1) * random.uniform(0.5, 1)
        pause: float = max(backoff, retry_after)
        expired = time.monotonic() + pause >= self._deadline
        if expired or self._call.single_attempt or not error.transient:
            raise error
        return pause

    def _error(
        self, text: str, status: int | None = None, reason: str = "", transient: bool = False
    ) -> SkeinError:
        text = f"{self._call.method} {self._cluster.urls[self._broker]}/v1{self._call.path}: {text}"
        if self._call.method == "GET":
            return SkeinError(text, status, reason, transient)
        if self._unknown:
            error = OutcomeUnknown(f"outcome unknown: {text}", status, reason, transient)
            error.idempotency_key = self._call.idempotency_key
            return error
        return (LeaseLost if reason == "lease-lost" else NotWritten)(
            text, status, reason, transient
        )


def _problem_detail(response: httpx.Response) -> str | None:
    """Return the explanation in a broker's error response, or None for any other response."""
    if response.headers.get("Content-Type") != "application/problem+json":
        return None
    try:
        problem = response.json()
        return "; ".join(filter(None, [problem["detail"], problem.get("hint")]))
    except (ValueError, LookupError, TypeError):
        return None
