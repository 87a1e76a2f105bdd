"""Receives whose responses are overdue.

The caller asks again on a new connection, but the first request may have leased jobs. Their leases
would expire, which uses up a delivery. So a thread reads on until that request's timeout, and
returns its jobs to the queue without counting the delivery. The caller has not kept slots for them.
"""

import contextvars
import threading
from collections.abc import Callable
from functools import partial

from . import _calls
from ._calls import Call, Delivery
from ._cluster import log
from ._errors import SkeinError
from ._http import Outcome, Response
from ._session import Session


class LateReceives:
    """The overdue receives of one worker, or of one call of receive."""

    def __init__(self, session: Session, delays_exit: bool = True) -> None:
        """delays_exit is for a caller that may return without calling wait."""
        self._delays_exit = delays_exit
        self._session = session
        self._context = contextvars.copy_context()  # for the token function
        self._readers: list[threading.Thread] = []
        self._released = False

    def watch(self, call: Call[Delivery]) -> Call[Delivery]:
        call.on_late = partial(self._start, call)
        return call

    @property
    def occurred(self) -> bool:
        return bool(self._readers)

    @property
    def pending(self) -> bool:
        return any(reader.is_alive() for reader in self._readers)

    def wait(self) -> bool:
        """Wait until all have ended, and report whether any has returned jobs to the queue."""
        for reader in self._readers:
            reader.join()
        return self._released

    def _start(self, call: Call[Delivery], read_on: Callable[[], Outcome]) -> None:
        read = partial(self._context.copy().run, self._read, call, read_on)
        reader = threading.Thread(target=read, name="skeinmq", daemon=not self._delays_exit)
        try:
            reader.start()
        except RuntimeError:  # no thread is available
            read()
            return
        self._readers = [*filter(threading.Thread.is_alive, self._readers), reader]

    def _read(self, call: Call[Delivery], read_on: Callable[[], Outcome]) -> None:
        outcome = read_on()
        if not isinstance(outcome, Response) or outcome.status != 200:
            return
        try:
            jobs = call.parse(outcome).jobs
        except ValueError, LookupError, TypeError:  # not a broker's response
            return
        if not jobs:
            return
        self._session.cluster.observe(outcome)
        release = _calls.nack(jobs, 0, "", count=False)
        try:
            self._session.run_to_clean_up(release)
        except SkeinError as error:
            log.warning("queue %s: unstarted jobs wait for their leases: %s", jobs[0].queue, error)
        self._released = True
