"""A job's output: a text that grows in a topic, under the job's id as its key.

The records are the job's checkpoints too. Their values are:

    {"attempt": ID}                   An attempt begins, and continues the text so far
    {"attempt": ID, "text": PIECE}    It appends a piece
    {"end": STATE}                    The job has ended. Whoever waits for it may write this
    {"end": "acked", "result": TEXT}  The whole text, which is committed with the job's ack

Readers ignore a piece unless the last attempt wrote it, and no end lies between. The order of the
log thus decides, so all readers agree even if a replaced worker still writes. TypeScript's
output.ts has the same rules.
"""

import os
from collections.abc import Iterable
from contextlib import aclosing, closing
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from ._errors import LeaseLost
from ._records import Job, Message, Position, Record
from ._waiting import FINISHED

if TYPE_CHECKING:
    from ._async import AsyncClient
    from ._sync import Client

_CLOCK_SKEW_MS = 60_000


class _Attempt:
    def __init__(self, topic: str, job: Job) -> None:
        self.text = ""
        """What this attempt and the earlier ones have written."""
        self._topic = topic
        self._job = job
        self._id = os.urandom(8).hex()
        self._replayed_attempt: str | None = None

    def _check_unfinished(self, state: str) -> None:
        """Keep the attempt from beginning after the job's end, which that would undo."""
        if state in FINISHED:
            raise LeaseLost(f"job {self._job.id} is already {state}")

    def _start_time(self, beginning: Position) -> datetime:
        """Return a time before the first record. A job's own timestamp may be in the future."""
        now = int(beginning.id.rpartition(":")[2])
        start = max(min(self._job.timestamp, now) - _CLOCK_SKEW_MS, 0)
        return datetime.fromtimestamp(start / 1000, UTC)

    def _replay(self, record: Record) -> bool:
        """Apply a record, and report whether it is the beginning of this attempt."""
        value = record.value
        if "text" not in value:
            self._replayed_attempt = value.get("attempt")
        elif value["attempt"] == self._replayed_attempt:
            self.text += value["text"]
        return self._replayed_attempt == self._id

    def _append(self, text: str) -> dict[str, str]:
        if self._job.lease_lost:
            raise LeaseLost(f"job {self._job.id} was canceled, or is no longer with this worker")
        self.text += text
        return {"attempt": self._id, "text": text}

    def _result(self) -> Message:
        return Message({"end": "acked", "result": self.text}, topic=self._topic, key=self._job.id)


class Output(_Attempt):
    """The output of a running job. See Client.open_output."""

    def __init__(self, client: Client, topic: str, job: Job) -> None:
        super().__init__(topic, job)
        self._client = client

    def _resume(self) -> None:
        key = self._job.id
        self._check_unfinished(self._client.get_job(self._job.queue, key).state)
        beginning = self._client.produce(self._topic, {"attempt": self._id}, key=key)
        stream = self._client.stream(self._topic, key=key, from_=self._start_time(beginning))
        with closing(stream):
            for record in stream:
                if self._replay(record):
                    return

    def write(self, text: str) -> None:
        """Append to the text, and return when it is stored. Raises LeaseLost after a cancel."""
        self._client.produce(self._topic, self._append(text), key=self._job.id)

    def commit(self, messages: Iterable[Message] = ()) -> None:
        """Store the whole text as the result, write the messages and ack the job, or do none."""
        self._client.transact([self._result(), *messages], ack=self._job)


class AsyncOutput(_Attempt):
    """Output for asyncio."""

    def __init__(self, client: AsyncClient, topic: str, job: Job) -> None:
        super().__init__(topic, job)
        self._client = client

    async def _resume(self) -> None:
        key = self._job.id
        status = await self._client.get_job(self._job.queue, key)
        self._check_unfinished(status.state)
        beginning = await self._client.produce(self._topic, {"attempt": self._id}, key=key)
        stream = self._client.stream(self._topic, key=key, from_=self._start_time(beginning))
        async with aclosing(stream):
            async for record in stream:
                if self._replay(record):
                    return

    async def write(self, text: str) -> None:
        """See Output.write."""
        await self._client.produce(self._topic, self._append(text), key=self._job.id)

    async def commit(self, messages: Iterable[Message] = ()) -> None:
        """See Output.commit."""
        await self._client.transact([self._result(), *messages], ack=self._job)
