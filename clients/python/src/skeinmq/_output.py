"""A job's output: a text that grows in a topic, under the job's id as its key.

The records are the job's checkpoints too. Their values are:

    {"attempt": ID}                   An attempt begins, and continues an unacked text
    {"attempt": ID, "text": PIECE}    It appends a piece
    {"end": STATE}                    The job has ended. Whoever waits for it may write this
    {"end": "acked", "result": TEXT}  The whole text, which is committed with the job's ack

Readers ignore a piece unless the last attempt wrote it, and no end lies between. The order of the
log thus decides, so all readers agree even if a replaced worker still writes. TypeScript's
output.ts has the same rules.

Adding partitions moves a key. Its records are then merged by time, in the order of each partition.
"""

import os
import threading
from collections.abc import Iterable, Iterator
from contextlib import AbstractAsyncContextManager, closing, contextmanager
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from . import _calls
from ._errors import LeaseLost, NotWritten
from ._records import Job, Message, Position, Record
from ._session import Session
from ._stream import Stream
from ._waiting import FINISHED

if TYPE_CHECKING:
    from ._async import AsyncClient
    from ._sync import Client

_CLOCK_SKEW_MS = 60_000


def _merge(records: Iterable[Record]) -> list[Any]:
    """Return the values of a key's records in the order in which they were written."""
    latest: dict[int, int] = {}
    entries = []
    for record in records:
        time = max(record.timestamp, latest.get(record.partition, 0))
        latest[record.partition] = time
        entries.append((time, record.partition, record.offset, record.value))
    entries.sort(key=lambda entry: entry[:3])
    return [value for *_, value in entries]


def _text_before(beginning: str, values: Iterable[Any]) -> str:
    """Return the text with which an attempt begins."""
    text = ""
    attempt = None
    is_acked = False
    for value in values:
        if "text" not in value:
            attempt = value.get("attempt")
            is_acked = is_acked or value.get("end") == "acked"
            if is_acked and attempt is not None:
                text = ""
                is_acked = False
            if attempt == beginning:
                break
        elif value["attempt"] == attempt:
            text += value["text"]
    return text


class _Attempt:
    def __init__(self, topic: str, job: Job) -> None:
        self.text = ""
        """What this attempt and the earlier ones have stored."""
        self._topic = topic
        self._job = job
        self._id = os.urandom(8).hex()
        self._is_text_known = True

    def _check_unfinished(self, state: str) -> None:
        """Keep the attempt from beginning after the job's end, which that would undo."""
        if state in FINISHED:
            raise LeaseLost(f"job {self._job.id} is already {state}")

    def _check_lease(self) -> None:
        if self._job.lease_lost:
            raise LeaseLost(f"job {self._job.id} was canceled, or is no longer with this worker")

    def _check_text_known(self) -> None:
        if not self._is_text_known:
            raise RuntimeError(
                "the outcome of an earlier write is unknown; let the job fail, and its next "
                "attempt continues the stored text"
            )

    def _start_time(self, beginning: Position) -> datetime:
        """Return a time before the first record. A job's own timestamp may be in the future."""
        now = int(beginning.id.rpartition(":")[2])
        start = max(min(self._job.timestamp, now) - _CLOCK_SKEW_MS, 0)
        return datetime.fromtimestamp(start / 1000, UTC)

    def _piece(self, text: str) -> dict[str, str]:
        return {"attempt": self._id, "text": text}

    @contextmanager
    def _appending(self, text: str) -> Iterator[dict[str, str]]:
        """Yield the value to produce, and append the text if that succeeds."""
        self._check_lease()
        self._check_text_known()
        appended = self.text + text
        try:
            yield self._piece(text)
        except NotWritten, ValueError:  # the latter is text that cannot be encoded
            raise
        except BaseException:
            self._is_text_known = False
            raise
        self.text = appended

    def _result(self) -> Message:
        self._check_text_known()
        return Message({"end": "acked", "result": self.text}, topic=self._topic, key=self._job.id)

    def _replay(
        self, session: Session, start: datetime, partitions: set[int], stop: threading.Event
    ) -> None:
        """Set the text. It reads each partition up to this attempt's record there, and blocks."""
        unread = set(partitions)
        records = []
        stream = Stream(session, self._topic, start, self._job.id, None, False, partitions)
        with closing(stream):
            while unread and not stop.is_set():
                self._check_lease()
                for record in stream.read():
                    if record.partition in unread:
                        records.append(record)
                    if record.value.get("attempt") == self._id:
                        unread.discard(record.partition)
        self.text = _text_before(self._id, _merge(records))


class Output(_Attempt):
    """The output of a running job. See Client.open_output."""

    def __init__(self, client: Client, topic: str, job: Job) -> None:
        super().__init__(topic, job)
        self._client = client
        self._lock = threading.Lock()  # gives the text the order of the log

    def _resume(self) -> None:
        client = self._client
        key = self._job.id
        self._check_unfinished(client.get_job(self._job.queue, key).state)
        beginning = client.produce(self._topic, {"attempt": self._id}, key=key)
        start = self._start_time(beginning)
        earlier = client._run(_calls.look_up_earlier_partitions(self._topic, start))
        for partition in earlier - {beginning.partition}:  # an empty piece marks where to stop
            client.produce(self._topic, self._piece(""), key=key, partition=partition)
        partitions = earlier | {beginning.partition}
        self._replay(client._sessions.get(), start, partitions, threading.Event())

    def write(self, text: str) -> None:
        """Append to the text, and return when it is stored. Raises LeaseLost after a cancel.

        After NotWritten, the text is unchanged. After OutcomeUnknown, write and commit raise
        RuntimeError, because only the job's next attempt can learn what is stored.
        """
        with self._lock, self._appending(text) as piece:
            self._client.produce(self._topic, piece, key=self._job.id)

    def commit(self, messages: Iterable[Message] = ()) -> None:
        """Store the whole text as the result, write the messages and ack the job, or do none."""
        with self._lock:
            result = self._result()
        self._client.transact([result, *messages], ack=self._job)


class AsyncOutput(_Attempt):
    """Output for asyncio."""

    def __init__(
        self, client: AsyncClient, topic: str, job: Job, lock: AbstractAsyncContextManager[None]
    ) -> None:
        super().__init__(topic, job)
        self._client = client
        self._lock = lock  # fair, so that concurrent writes are stored in call order

    async def _begin(self) -> tuple[datetime, set[int]]:
        """Do what Output._resume does before _replay, and return the start and the partitions."""
        client = self._client
        key = self._job.id
        status = await client.get_job(self._job.queue, key)
        self._check_unfinished(status.state)
        beginning = await client.produce(self._topic, {"attempt": self._id}, key=key)
        start = self._start_time(beginning)
        earlier = await client._run(_calls.look_up_earlier_partitions(self._topic, start))
        for partition in earlier - {beginning.partition}:
            await client.produce(self._topic, self._piece(""), key=key, partition=partition)
        return start, earlier | {beginning.partition}

    async def write(self, text: str) -> None:
        """See Output.write. If it is canceled, its outcome is unknown."""
        async with self._lock:
            with self._appending(text) as piece:
                await self._client.produce(self._topic, piece, key=self._job.id)

    async def commit(self, messages: Iterable[Message] = ()) -> None:
        """See Output.commit."""
        async with self._lock:
            result = self._result()
        await self._client.transact([result, *messages], ack=self._job)
