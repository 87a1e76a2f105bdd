"""Addresses, credentials and the retry policy. Nothing here uses the network."""

import logging
import os
import random
import socket
import ssl
import time
from collections.abc import Callable, Sequence
from urllib.parse import quote, urlencode

from ._calls import Call
from ._errors import ERRORS_BY_REASON, NotWritten, OutcomeUnknown, SkeinError
from ._http import TLS, Address, NoResponse, Outcome, Request, Response, basic_auth, tls_context
from ._liveness import PROBE_TIMEOUT, Abandoned, Patience
from ._records import Duration, to_seconds

log = logging.getLogger("skeinmq")

ATTEMPT_TIMEOUT = 10.0
"""Seconds after which a silent broker is given up for the next one."""
MIN_ATTEMPT_TIMEOUT = 0.1
PROBLEM = "application/problem+json"
_OVERDUE_SECONDS = 2.0
"""The silence beyond a request's wait after which a reused connection counts as dead."""
_MIN_OVERDUE_SECONDS = 4.5
"""A broker holds a write for four seconds before it reports that nothing was written."""
MAX_TIMEOUT = 300
"""Half of the brokers' default idempotency-window. A later retry could store a record twice."""
_MAX_WARNINGS = 100
_MAX_WORKER_NAME_BYTES = 128

Token = str | Callable[[], str]


class Cluster:
    """The brokers of a client. Requests go to one of them until it fails."""

    def __init__(
        self,
        url: str | Sequence[str],
        token: Token | None,
        auth: tuple[str, str] | None,
        tls: TLS | None,
        timeout: Duration,
        worker_name: str | None,
    ) -> None:
        urls = url.split(",") if isinstance(url, str) else url
        self._addresses = [Address(text) for text in urls]
        self.timeout = to_seconds("timeout", timeout)
        if not self._addresses:
            raise ValueError("at least one URL is required")
        if token is not None and auth is not None:
            raise ValueError("pass either token or auth")
        if not 0 < self.timeout <= MAX_TIMEOUT:
            raise ValueError(f"timeout must be above 0 and at most {MAX_TIMEOUT} seconds")
        if worker_name is not None and not 0 < len(worker_name.encode()) <= _MAX_WORKER_NAME_BYTES:
            raise ValueError(f"worker_name must have 1 to {_MAX_WORKER_NAME_BYTES} bytes")
        needs_tls = tls is not None or any(address.secure for address in self._addresses)
        has_credentials = token is not None or auth is not None
        if needs_tls and has_credentials and not all(address.secure for address in self._addresses):
            raise ValueError("with TLS and credentials, every URL must start with https://")
        self.tls = tls_context(tls) if needs_tls else None
        self.current = random.choice(self._addresses)
        self.reached = False
        """Whether a broker has recognized a route, which shows that the URL is right."""
        self.id = ""
        """The latest cluster id that a broker has reported."""
        self.size = len(self._addresses)
        self.has_token_function = callable(token)
        self._token, self._auth = token, auth
        self._worker_name = worker_name
        self._warned: set[str] = set()

    def move_on(self, failed: Address) -> None:
        if self.current is failed:
            following = self._addresses.index(failed) + 1
            self.current = self._addresses[following % len(self._addresses)]

    def observe(self, response: Response) -> None:
        for text in response.warnings:
            self.warn_once(text)
        self.id = response.headers.get("skein-cluster-id") or self.id

    def authorization(self) -> str | None:
        if self._auth is not None:
            return basic_auth(*self._auth)
        if self._token is None:
            return None
        token = (self._token() if callable(self._token) else self._token).strip()
        if not token or not token.isascii() or not token.isprintable():
            raise ValueError("the token is empty or malformed")  # http.client would quote it
        return "Bearer " + token

    def worker_header(self) -> str:
        """Return the name of this process's workers. A fork changes the default."""
        return quote(self.worker_name(), safe=":", errors="replace")

    def worker_name(self) -> str:
        return self._worker_name or f"{socket.gethostname()}:{os.getpid()}"

    def warn_once(self, text: str) -> None:
        if text not in self._warned and len(self._warned) < _MAX_WARNINGS:
            self._warned.add(text)
            log.warning("%s", text)


class Attempts[T]:
    """The attempts of one call. Once one has an unknown outcome, only a success resolves it."""

    result: T
    _request: Request

    def __init__(
        self, cluster: Cluster, call: Call[T], authorization: Callable[[], str | None] | None = None
    ) -> None:
        self._authorization = authorization or cluster.authorization
        self._cluster, self._call = cluster, call
        self.deadline = time.monotonic() + cluster.timeout + call.wait
        self._failures = 0
        self._silent_attempts = 0
        self._unknown = False

    def request(self) -> Request:
        """Return the next attempt."""
        call = self._call
        headers = {"Accept": "application/json", **call.headers}
        if call.body:
            records = call.path.endswith("/messages")
            headers["Content-Type"] = f"application/{'vnd.skein.records+' if records else ''}json"
        if call.idempotency_key is not None:
            headers["Idempotency-Key"] = call.idempotency_key
        if call.names_worker:
            headers["Skein-Worker"] = self._cluster.worker_header()
        try:
            if authorization := self._authorization():
                headers["Authorization"] = authorization
        except Exception as error:
            if call.outlasts_proxy and self._cluster.has_token_function:
                raise SkeinError(f"the token function failed: {error!r}", transient=True) from error
            if self._unknown:
                raise self._error(f"no token for a retry: {error}") from error
            raise
        left = max(self.deadline - time.monotonic(), MIN_ATTEMPT_TIMEOUT)
        timeout = call.single_attempt or min(ATTEMPT_TIMEOUT + call.wait, left) + call.work_time
        query = {name: value for name, value in call.query.items() if value is not None}
        target = f"{call.path}?{urlencode(query, doseq=True)}" if query else call.path
        address = self._cluster.current
        self._request = Request(
            address, call.method, target, headers, call.body, timeout, self._patience(left)
        )
        self._request.on_late = call.on_late
        self._request.streaming = call.streaming
        return self._request

    def _patience(self, seconds_left: float) -> Patience:
        """A call abandons only so many attempts, so that a slow cluster still serves it."""
        call = self._call
        patience = Patience(wait=call.wait + call.work_time)
        overdue = patience.wait + _OVERDUE_SECONDS
        if not call.urgent:
            overdue = max(overdue, _MIN_OVERDUE_SECONDS)
        has_time = call.single_attempt is not None or seconds_left >= 2 * overdue - call.wait
        if has_time and not call.once and self._silent_attempts == 0:
            patience.on_reused = overdue
        if self._silent_attempts < self._cluster.size - 1:
            patience.before_probe = max(PROBE_TIMEOUT, call.wait + 0.25)
        return patience

    def finish(self, outcome: Outcome) -> float | None:
        """Set result and return None, return the seconds before the next attempt, or raise."""
        self.deadline = max(self.deadline, self._request.deadline)
        if isinstance(outcome, NoResponse):
            self._unknown |= outcome.sent
            if isinstance(outcome.cause, Abandoned | TimeoutError):
                self._silent_attempts += 1
            untrusted = isinstance(outcome.cause, ssl.SSLCertVerificationError)
            transient = self._patient or not untrusted
            return self._retry(self._error(repr(outcome.cause), transient=transient), 0)
        self._cluster.observe(outcome)
        if not 200 <= outcome.status < 300:
            return self._rejected(outcome)
        try:
            self.result = self._call.parse(outcome)
        except (ValueError, LookupError, TypeError) as error:
            self._unknown = True
            text = f"unexpected response: {error}"
            return self._retry(self._error(text, outcome.status, transient=self._patient), 0)
        self._cluster.reached = True
        return None

    @property
    def _patient(self) -> bool:
        return self._call.outlasts_proxy and self._cluster.reached

    def _rejected(self, response: Response) -> float:
        status = response.status
        reason = response.headers.get("skein-reason", "")
        detail = _problem_detail(response)
        transient = status in (408, 421, 429) or status >= 500
        if detail is None:
            # A proxy's 503, unlike a broker's, can follow a request that it has passed on.
            self._unknown |= status >= 500
            transient |= self._patient
            detail = response.body[:200].decode(errors="replace").strip()
        else:
            self._unknown |= status >= 500 and status not in (503, 507)
            if reason or status != 404:
                self._cluster.reached = True
        failure = self._error(f"{status} {detail}", status, reason, transient)
        after = response.headers.get("retry-after", "")
        return self._retry(failure, int(after) if status in (429, 507) and after.isdecimal() else 0)

    def _retry(self, error: SkeinError, retry_after: float) -> float:
        if error.transient and error.status != 429:
            self._cluster.move_on(self._request.address)
        self._failures += 1
        backoff = min(0.025 * 2 ** min(self._failures, 6), 1) * random.uniform(0.5, 1)
        pause: float = max(backoff, retry_after)
        expired = time.monotonic() + pause >= self.deadline
        is_last = self._call.single_attempt or (self._call.once and self._unknown)
        if expired or is_last or not error.transient:
            raise error
        return pause

    def _error(
        self, text: str, status: int | None = None, reason: str = "", transient: bool = False
    ) -> SkeinError:
        address = self._request.address
        via = " through the proxy {}:{}".format(*address.proxy) if address.proxy else ""
        text = f"{self._call.method} {address.url}{self._call.path}{via}: {text}"
        if self._call.method == "GET":
            return ERRORS_BY_REASON.get(reason, SkeinError)(text, status, reason, transient)
        if self._unknown:
            error = OutcomeUnknown(f"outcome unknown: {text}", status, reason, transient)
            error.idempotency_key = self._call.idempotency_key
            return error
        return ERRORS_BY_REASON.get(reason, NotWritten)(text, status, reason, transient)


def _problem_detail(response: Response) -> str | None:
    """Return the explanation in a broker's error response, or None for any other response."""
    if response.headers.get("content-type") != PROBLEM:
        return None
    try:
        problem = response.json()
        return "; ".join(filter(None, [problem["detail"], problem.get("hint")]))
    except ValueError, LookupError, TypeError:
        return None
