"""The tasks of a Django project, and the functions with which the tests enqueue them."""

from __future__ import annotations

import importlib
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from typing import Any
from unittest import TestCase

from asgiref.sync import async_to_sync, sync_to_async
from django.db import connection, transaction
from django.tasks import TaskContext, task, task_backends
from django.utils import timezone
from skeinmq import DeadLetter, Job
from skeinmq.django import SkeinBackend

TOPIC = "django.default.normal"


@task
def record(name: str, seconds: float = 0) -> None:
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO done (name) SELECT %s FROM pg_sleep(%s)", (name, seconds))


@task
async def record_async(name: str) -> None:
    await sync_to_async(record.call)(name)


@task(takes_context=True, queue_name="mail")
def fail_once(context: TaskContext[Any, Any]) -> None:
    if context.attempt == 1:
        raise KeyError("email")
    record.call(f"attempt-{context.attempt}")


@task
def record_if_due(due: float) -> None:
    record.call("due" if timezone.now().timestamp() >= due else "early")


@task
def give_up() -> None:
    raise DeadLetter("corrupt")


@contextmanager
def announce(job: Job) -> Iterator[None]:
    print("starting", job.value, flush=True)
    yield


def skein() -> SkeinBackend:
    backend = task_backends["default"]
    assert isinstance(backend, SkeinBackend)
    return backend


def enqueue_priorities() -> None:
    record.using(priority=-5).enqueue("low")
    record.enqueue("normal")
    record.using(priority=100).enqueue(name="high")
    # This delay exceeds the default retention, and no worker has declared the topic yet.
    record.using(run_after=timezone.now() + timedelta(days=400)).enqueue("next-year")


def enqueue_features() -> None:
    due = timezone.now() + timedelta(seconds=2)
    record_if_due.using(run_after=due).enqueue(due.timestamp())
    async_to_sync(record_async.aenqueue)("async")
    fail_once.enqueue()
    give_up.enqueue()

    client = skein().client
    client.produce(TOPIC, {"task": "shop_tasks.record", "args": ["produced"]})
    client.produce(TOPIC, "not a task")
    client.produce("django.mail.normal", {"task": "shop_tasks.enqueue_priorities"})

    reminder = record.using(run_after=due + timedelta(days=1)).enqueue("reminder")
    assert client.cancel_job("django.default", reminder.id).state == "canceled"
    TestCase().assertRaises(NotImplementedError, reminder.refresh)
    TestCase().assertRaises(TypeError, record.enqueue, object())


def enqueue_range(start: int, end: int) -> None:
    for n in range(start, end):
        record.enqueue(str(n), 0.1)


def fill_outbox(start: int, end: int) -> None:
    """Commit the even numbers, and roll back the odd ones."""
    outbox = importlib.import_module("outbox")
    for n in range(start, end):
        with transaction.atomic(), connection.cursor() as cursor:
            outbox.enqueue(cursor, TOPIC, {"task": record.module_path, "args": [str(n)]})
            transaction.set_rollback(n % 2 == 1)
