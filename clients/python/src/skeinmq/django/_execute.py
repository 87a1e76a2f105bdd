"""Runs a job as a task, with Django's signals."""

from __future__ import annotations

import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import datetime
from typing import Any

from django.core.cache import caches
from django.db import connections
from django.tasks import TaskContext, TaskResult, TaskResultStatus
from django.tasks.base import TaskError
from django.tasks.signals import task_finished, task_started
from django.utils import timezone

from .._errors import DeadLetter, RetryLater
from .._records import Job
from ._backend import SkeinBackend, find_task, new_result


@contextmanager
def closing_connections(job: Job) -> Iterator[None]:
    """Close the connections of a job's thread, whatever CONN_MAX_AGE says: the thread ends."""
    try:
        yield
    finally:
        connections.close_all()
        caches.close_all()


def execute(backend: SkeinBackend, queue: str, job: Job) -> None:
    """Make one attempt at a task. Its exception fails the job."""
    result = _running_result(backend, queue, job)
    args = result.args
    if result.task.takes_context:
        args = [TaskContext(task_result=result), *args]

    task_started.send(type(backend), task_result=result)
    try:
        returned = result.task.call(*args, **result.kwargs)
    except RetryLater:
        _finish(backend, result, TaskResultStatus.READY)
        raise
    except BaseException as error:
        path = f"{type(error).__module__}.{type(error).__qualname__}"
        result.errors.append(TaskError(exception_class_path=path, traceback=traceback.format_exc()))
        _finish(backend, result, TaskResultStatus.FAILED)
        raise
    object.__setattr__(result, "_return_value", returned)
    _finish(backend, result, TaskResultStatus.SUCCESSFUL)


def _running_result(backend: SkeinBackend, queue: str, job: Job) -> TaskResult[Any, Any]:
    try:
        fields = job.value if isinstance(job.value, dict) else {}
    except ValueError:  # it is not JSON
        fields = {}
    path = fields.get("task")
    args = fields.get("args", [])
    kwargs = fields.get("kwargs", {})
    if not isinstance(path, str) or not isinstance(args, list) or not isinstance(kwargs, dict):
        raise DeadLetter('expected {"task": "module.function", "args": [], "kwargs": {}}')

    # A missing task is retried: during a deployment, a newer worker may have it.
    task = find_task(path)
    task = task.using(backend=backend.alias, queue_name=queue, priority=fields.get("priority"))
    now = timezone.now()
    # Django counts the attempts by their workers. A job does not name the earlier ones.
    earlier_workers = [""] * (job.deliveries - 1)
    return replace(
        new_result(task, args, kwargs),
        id=job.id,
        status=TaskResultStatus.RUNNING,
        enqueued_at=datetime.fromtimestamp(job.timestamp / 1000, now.tzinfo),
        started_at=now,
        last_attempted_at=now,
        worker_ids=[*earlier_workers, backend.client._cluster.worker_name()],
    )


def _finish(backend: SkeinBackend, result: TaskResult[Any, Any], status: TaskResultStatus) -> None:
    # A TaskResult is frozen. Django's own backends change it like this.
    object.__setattr__(result, "status", status)
    object.__setattr__(result, "finished_at", timezone.now())
    # The failure of a receiver must not run the task again.
    task_finished.send_robust(type(backend), task_result=result)
