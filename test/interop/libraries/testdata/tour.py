"""The tour of the Python clients. See wantTour."""

import asyncio
import inspect
import os
import time
from collections.abc import AsyncIterator, Callable
from datetime import UTC, datetime, timedelta
from typing import Any, cast

import skeinmq
from skeinmq import AsyncClient, Client, Job, Position

URL, Q = os.environ["SKEIN_URL"], os.environ["QUEUE"]
FAILURES = {
    skeinmq.UnknownJob: "unknown-job",
    skeinmq.JobRunning: "job-running",
    skeinmq.JobFinished: "job-finished",
    skeinmq.UnknownSchedule: "unknown-schedule",
    skeinmq.OutcomeUnknown: "outcome unknown",
}


class Blocking:
    """Makes an AsyncClient look like a Client."""

    def __init__(self, client: AsyncClient) -> None:
        self._client = client
        self._loop = asyncio.new_event_loop()

    def __getattr__(self, name: str) -> Callable[..., object]:
        def call(*args: object, **options: object) -> object:
            result = getattr(self._client, name)(*args, **options)
            if inspect.isasyncgen(result):
                result = collect(result)
            return self._loop.run_until_complete(result)

        return call


async def collect(items: AsyncIterator[object]) -> list[object]:
    return [item async for item in items]


def failure(call: Callable[[], object]) -> str:
    try:
        return f"no failure: {call()}"
    except skeinmq.SkeinError as error:
        return FAILURES.get(type(error), repr(error))


def flag(value: object) -> str:
    return "true" if value else "false"


def enqueue(n: int, delay: float | None = None) -> str:
    position = client.produce(Q, f"job {n}", delay=delay, idempotency_key=f"job {n}")
    assert position == Position(Q, 0, n)
    return position.id


def receive(queue: str) -> Job:
    return client.receive(queue, queue, wait=25, lease=3600)[0]


def jobs() -> None:
    ids = [enqueue(0), enqueue(1), enqueue(2), enqueue(3, delay=3600)]
    print("same id for a repeated key:", flag(enqueue(0) == ids[0]))
    job = receive(Q)
    print("same id in the worker:", flag(job.id == ids[0]))
    status = client.get_job(Q, job.id)
    assert status.record and status.record.id == status.id == job.id
    assert status.due and status.due > datetime.now(UTC)
    value = status.record.value
    print(f"get: {status.state}, delivery {status.deliveries}, {status.worker}, {value}")
    print("workers:", ", ".join(f"{w.name} has {w.leased}" for w in client.list_workers(Q)))

    print("cancel a running job:", failure(lambda: client.cancel_job(Q, ids[0])))
    client.ack(job)
    print("cancel a finished job:", failure(lambda: client.cancel_job(Q, ids[0], force=True)))
    print("get a missing job:", failure(lambda: client.get_job(Q, f"{Q}:0:99")))
    print("cancel:", client.cancel_job(Q, ids[1]).state)
    print("retry in an hour:", client.retry_job(Q, ids[1], delay=timedelta(hours=1)).state)
    past = datetime.now(UTC) - timedelta(minutes=1)
    print("retry at a past time:", client.retry_job(Q, ids[3], deliver_at=past).state)
    print("retry with a lost response:", failure(lambda: client.retry_job(Q, ids[2])))
    listed = client.list_jobs(Q, records=True)
    print("list:", ", ".join(f"{j.state} {j.record and j.record.value}" for j in listed))
    print("list acked:", len(list(client.list_jobs(Q, state="acked", topic=Q))))

    client.pause_queue(Q)
    c = client.describe_queue(Q)
    totals = f"acked {c.acked}, canceled {c.canceled}"
    print(f"counts: paused {flag(c.paused)}, backlog {c.backlog}, delayed {c.delayed}, {totals}")
    client.resume_queue(Q)
    purge = client.purge_queue(Q, dry_run=True)
    print(f"dry purge: {purge.purged} purged, {purge.retrying} retrying")
    purge = client.purge_queue(Q, topic=Q, scheduled=True, retrying=True)
    print(f"purge: {purge.purged} purged, {purge.scheduled} scheduled")


def dead_letters() -> None:
    for n, reason in enumerate(["boom 4", "boom 5", "corrupt"], 4):
        job_id = enqueue(n)
        client.nack(receive(Q), dead=True, reason=reason)
    while len(letters := list(client.list_dead_letters(Q))) < 3:
        time.sleep(0.05)
    assert [letter.id for letter in client.list_dead_letters(Q, ids=[job_id])] == [job_id]
    print("dead letters:", ", ".join(sorted(f"{j.value} {j.error}" for j in letters)))
    print("groups:", ", ".join(f"{g.count} {g.error}" for g in client.group_dead_letters(Q)))

    result = client.discard_dead_letters(Q, ids=[job_id])
    print(f"discard one: {result.matched} matched, {result.discarded} discarded")
    result = client.retry_dead_letters(Q, error="boom 4")
    print(f"retry a group: {result.matched} matched, {result.retried} retried")
    midway = failure(lambda: client.retry_dead_letters(Q, ids=["malformed"]))
    print("retry that fails midway:", midway)
    print("dead letters left:", len(list(client.list_dead_letters(Q))))


def schedules() -> None:
    topic, first, second = f"{Q}.ticks", f"{Q} 1", f"{Q} 2"
    two_days = timedelta(days=2)
    s = client.put_schedule(first, topic, {"n": 1}, every=two_days, key="k", headers={"h": "v"})
    assert s.every
    print(
        f"schedule: every {s.every.total_seconds():.0f} s, key {s.key!s}, "
        f"header {s.headers['h']!s}, paused {flag(s.paused)}, next run {flag(s.next_run)}"
    )
    zone = "Europe/Berlin"
    client.put_schedule(second, topic, b"\xff", cron="0 3 * * *", time_zone=zone, paused=True)
    s = client.get_schedule(second)
    print(f"schedule: {s.cron} {s.time_zone}, paused {flag(s.paused)}, next run {flag(s.next_run)}")
    values = [s.raw for s in client.list_schedules(topic=topic)]
    intact = values == [b'{"n":1}', b"\xff"]
    print(f"schedules: {len(values)}, with their values: {flag(intact)}")
    client.delete_schedule(second)
    print("get a deleted schedule:", failure(lambda: client.get_schedule(second)))

    value: dict[str, Any] = {"$base64": "<ä>", "day": two_days.days, "at": datetime(2020, 1, 1)}
    s = client.put_schedule(first, topic, value, every=1)
    produced = client.get_job(Q, client.produce(Q, value).id).record
    assert produced and s.value == produced.value
    print("scheduled value is the produced one:", flag(receive(topic).raw == produced.raw))
    client.delete_schedule(first)


if os.environ.get("ASYNC"):
    client = cast(Client, Blocking(AsyncClient(URL, worker_name="bäcker 1%")))
else:
    client = Client(URL, worker_name="bäcker 1%")
client.declare_queue(Q, Q, max_per_key=2, max_rate="1000/s")
jobs()
dead_letters()
schedules()
