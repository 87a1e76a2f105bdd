"""The state of a client, and the part of it that belongs to one process."""

import contextvars
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from functools import partial

from ._calls import Call
from ._cluster import Attempts, Cluster, Token
from ._fork import ProcessPools
from ._http import DEFAULT_URL, TLS, Connections, Outcome, Request
from ._records import Duration, Encoder, json_dumps
from ._sharing import Sharer, Write
from ._threads import Threads

_MAX_TOKEN_CALLS = 64


class BaseClient:
    """The state of Client and AsyncClient."""

    def __init__(
        self,
        url: str | Sequence[str] = DEFAULT_URL,
        *,
        token: Token | None = None,
        auth: tuple[str, str] | None = None,
        tls: TLS | None = None,
        timeout: Duration = 30,
        encoder: Encoder | None = None,
        worker_name: str | None = None,
    ) -> None:
        self._cluster = Cluster(url, token, auth, tls, timeout, worker_name)
        self._sessions = ProcessPools(partial(Session, self._cluster))
        self._dumps = json_dumps(encoder)

    def _close(self) -> None:
        session = self._sessions.release()
        if session is not None:
            session.close()


class Session:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.connections = Connections(cluster.tls, cluster.size)
        self.threads = Threads()
        self.sharer = Sharer(cluster, self.connections, self.threads)
        self._token_calls = threading.Semaphore(_MAX_TOKEN_CALLS)
        self._producing: dict[int, Write] = {}  # the outermost call of each thread
        self._closed = False

    def close(self) -> None:
        self._closed = True
        self.connections.close()
        self.threads.close()

    def run[T](self, call: Call[T], authorization: Callable[[], str | None] | None = None) -> T:
        """Make a call with its retries, in this thread."""
        if self._closed:
            raise RuntimeError("the client has been closed")
        attempts = Attempts(self.cluster, call, authorization)
        if call.shared_path is None:
            return _repeat(attempts, self.connections.send)
        # A signal or log handler must not wait for the call that it has interrupted.
        thread = threading.get_ident()
        keys = () if thread in self._producing else call.order_keys
        write = self.sharer.begin(call.shared_path, call.element, keys, attempts.deadline)
        try:
            self._producing.setdefault(thread, write)
            return _repeat(attempts, partial(self.sharer.send, write))
        finally:
            if self._producing.get(thread) is write:
                del self._producing[thread]
            self.sharer.end(write)

    def run_for_service[T](self, call: Call[T], single_attempt: float | None) -> T:
        """Like run, for a worker or consumer, which must outlast faults of any length."""
        call.single_attempt = single_attempt
        call.outlasts_proxy = True
        return self.run(call, self._authorize_in_time if self.cluster.has_token_function else None)

    def run_to_clean_up[T](self, call: Call[T]) -> T:
        """Like run_for_service with retries, but also after close."""
        call.outlasts_proxy = True
        authorization = self._authorize_in_time if self.cluster.has_token_function else None
        return _repeat(Attempts(self.cluster, call, authorization), self.connections.send)

    def _authorize_in_time(self) -> str | None:
        """Call the token function in another thread, so that one call that hangs stops no loop."""
        result: Future[str | None] = Future()

        def authorize() -> None:
            try:
                result.set_result(self.cluster.authorization())
            except BaseException as error:
                result.set_exception(error)
            self._token_calls.release()

        acquired = self._token_calls.acquire(timeout=self.cluster.timeout)
        if not acquired:
            raise TimeoutError("earlier calls have not returned")
        try:
            self.threads.start(partial(contextvars.copy_context().run, authorize))
        except RuntimeError:  # no thread is available
            authorize()
        return result.result(self.cluster.timeout)


def _repeat[T](attempts: Attempts[T], send: Callable[[Request], Outcome]) -> T:
    while True:
        pause = attempts.finish(send(attempts.request()))
        if pause is None:
            return attempts.result
        time.sleep(pause)
