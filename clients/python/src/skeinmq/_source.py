"""The requests with which a worker gets and keeps the jobs of its queue."""

from contextlib import suppress

from . import _calls
from ._calls import Call, Delivery, Topics
from ._cluster import ATTEMPT_TIMEOUT, log
from ._errors import SkeinError
from ._late import LateReceives
from ._records import Job
from ._session import Session

RETRY_PAUSE = 0.25
"""Seconds after a failed request."""
RECEIVE_WAIT = 2
"""A stopping worker lets its receive end, because a canceled one could strand leased jobs."""
_DEFAULT_LEASE = 30


class Source:
    """A queue's topics. Only one thread receives from them."""

    def __init__(
        self, session: Session, queue: str, topic: Topics, lease: float | None, decode: bool
    ) -> None:
        self.queue = queue
        self.lease = lease or _DEFAULT_LEASE
        """The latest lease, in seconds."""
        self.own_lease = lease
        """Replaces the queue's setting."""
        self.at_most_once = False
        """The queue repeats no job that has started, as of the latest jobs."""
        self.late = LateReceives(session, delays_exit=False)
        self._topics = _calls.topic_list(topic)
        self._names = ", ".join(self._topics)
        self._decode = decode
        self._session = session
        self._cluster = session.cluster
        self._joined = False  # a receive has succeeded, so a missing queue was removed
        self._cluster_id = ""  # of that receive
        self._removed = False
        self._failing = False

    def send[T](self, call: Call[T], single_attempt: float | None = None) -> T:
        return self._session.run_for_service(call, single_attempt)

    def receive(self, limit: int, acks: list[Job]) -> Delivery | None:
        """Return None after a failure that may pass. The acks must then be repeated."""
        try:
            delivery = self._receive(limit, acks)
        except SkeinError as error:
            self._tolerate(error)
            return None
        self._joined = True
        self._cluster_id = delivery.cluster_id
        self._removed = self._failing = False
        self.lease = delivery.lease or self.lease
        if delivery.jobs:
            self.at_most_once = delivery.at_most_once
        if delivery.created:
            self._announce()
        return delivery

    def extend(self, jobs: list[Job], started: bool) -> list[Job] | None:
        """Return the jobs whose leases are lost, or None if the attempt failed."""
        call = _calls.extend(jobs, self.own_lease or self.lease, started)
        call.urgent = True
        try:
            return self.send(call, min(max(self.lease / 4, 1), ATTEMPT_TIMEOUT))
        except SkeinError as error:
            if error.reason in ("lease-lost", "unknown-queue"):
                return jobs
            log.info("queue %s: extending leases: %s", self.queue, error)
        return None

    def _receive(self, limit: int, acks: list[Job]) -> Delivery:
        wait = RECEIVE_WAIT if self._joined and not acks else 0
        create = not self._joined
        call = _calls.receive(
            self.queue, self._topics, limit, wait, self.own_lease, create, acks, self._decode
        )
        return self.send(self.late.watch(call), ATTEMPT_TIMEOUT + RECEIVE_WAIT)

    def _tolerate(self, error: SkeinError) -> None:
        is_new_cluster = self._cluster_id != "" and self._cluster.id != self._cluster_id
        if error.status == 404 and self._joined and is_new_cluster:
            log.warning("queue %s: the cluster is new; starting over", self.queue)
            self._joined = self._removed = False
            return
        if error.reason == "unknown-queue":
            if not self._removed:
                text = "queue %s: it was deleted or no longer reads %s; waiting until it is back"
                log.warning(text, self.queue, self._names)
            self._removed = True
            return
        missing_topic = error.status == 404 and self._cluster.reached
        if not error.transient and not missing_topic:
            raise error
        if not self._failing:
            log.warning("queue %s: retrying: %s", self.queue, error)
        self._failing = True

    def _announce(self) -> None:
        backlog = "unknown"
        with suppress(SkeinError):  # briefly, because leased jobs are waiting
            backlog = str(self.send(_calls.look_up_backlog(self.queue), RETRY_PAUSE))
        log.warning("queue %s: created for %s; its backlog is %s", self.queue, self._names, backlog)
