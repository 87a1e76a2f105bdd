"""The part of a client that belongs to one process."""

import time
from collections.abc import Callable, Mapping
from functools import partial

from . import _calls
from ._calls import Call, T, Topics
from ._cluster import Attempts, Cluster
from ._errors import SkeinError
from ._http import Connections, Outcome, Request
from ._sharing import Sharer
from ._threads import Threads


class Session:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.connections = Connections(cluster.tls)
        self.threads = Threads()
        self.sharer = Sharer(cluster, self.connections, self.threads)
        self._closed = False

    def close(self) -> None:
        self._closed = True
        self.connections.close()
        self.threads.close()

    def run(self, call: Call[T]) -> T:
        """Make a call with its retries, in this thread."""
        if self._closed:
            raise RuntimeError("the client has been closed")
        attempts = Attempts(self.cluster, call)
        if call.shared_path is None:
            return _repeat(attempts, self.connections.send)
        write = self.sharer.begin(call.shared_path, call.element, attempts.deadline)
        try:
            return _repeat(attempts, partial(self.sharer.send, write))
        finally:
            self.sharer.end(write)

    def declare_queue(self, queue: str, topic: Topics, settings: Mapping[str, object]) -> None:
        topics = _calls.topic_list(topic)
        create = _calls.change_queue("PUT", queue, {**settings, "topics": topics})
        status = self._status_of(create, 404, 409)
        if status == 404:
            for name in topics:
                self._status_of(_calls.create_topic(name, None, {}), 409)
            status = self._status_of(create, 409)
        if status == 409:
            self.run(_calls.change_queue("PATCH", queue, settings))

    def _status_of(self, call: Call[None], *expected: int) -> int | None:
        """Return the status of an expected rejection, or None after a success."""
        try:
            self.run(call)
        except SkeinError as error:
            if error.status not in expected:
                raise
            return error.status
        return None


def _repeat(attempts: Attempts[T], send: Callable[[Request], Outcome]) -> T:
    while True:
        pause = attempts.finish(send(attempts.request()))
        if pause is None:
            return attempts.result
        time.sleep(pause)
