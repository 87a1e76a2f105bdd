"""Enqueues Django's tasks as jobs."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from django.apps import apps
from django.core.checks import CheckMessage
from django.core.exceptions import ImproperlyConfigured
from django.tasks import DEFAULT_TASK_QUEUE_NAME, Task, TaskResult, TaskResultStatus
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.exceptions import InvalidTask
from django.tasks.signals import task_enqueued
from django.utils import timezone
from django.utils.module_loading import import_string

from ._checks import check_names
from ._queues import shared_queues


class SkeinBackend(BaseTaskBackend):
    """Stores each task as a job, whose id is that of the TaskResult."""

    supports_defer = True
    supports_async_task = True
    supports_priority = True  # in three levels: above 0, 0, and below 0
    supports_get_result = False  # a cluster stores no return values

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        for queue, settings in self.options.get("QUEUE_SETTINGS", {}).items():
            is_known = not self.queues or queue in self.queues
            if not is_known or not isinstance(settings, dict):
                text = f"QUEUE_SETTINGS must map names in QUEUES to settings, but has {queue!r}"
                raise ImproperlyConfigured(text)
        self._queues = shared_queues(alias, self.options)
        self.client = self._queues.client
        """For the calls that Django's API lacks, such as cancel_job and put_schedule."""

    def check(self, **kwargs: object) -> list[CheckMessage]:
        """Run with Django's system checks. Without QUEUES, only the default queue is known."""
        return check_names(self.alias, self._queues, self.queues or [DEFAULT_TASK_QUEUE_NAME])

    def enqueue(
        self, task: Task[Any, Any], args: Sequence[Any], kwargs: dict[str, Any]
    ) -> TaskResult[Any, Any]:
        """Return when a quorum has the job, or raise NotWritten or OutcomeUnknown."""
        self.validate_task(task)
        find_task(task.module_path)  # fail here if every worker would
        result = new_result(task, args, kwargs)
        value = {
            "task": task.module_path,
            "args": result.args,
            "kwargs": result.kwargs,
            "priority": task.priority,
        }
        due = task.run_after
        if due is not None and timezone.is_naive(due):  # USE_TZ is off
            due = timezone.make_aware(due, timezone.get_default_timezone())

        job_id = self._queues.enqueue(task.queue_name, task.priority, value, due)
        result = replace(result, id=job_id, enqueued_at=timezone.now())
        task_enqueued.send(type(self), task_result=result)
        return result


def find_task(path: str) -> Task[Any, Any]:
    """Return a task. A job can call no other function, and import only from installed apps."""
    if "__main__" in path.split("."):
        raise InvalidTask(f"a worker cannot import {path}; move it to a module")
    module, _, name = path.rpartition(".")
    if apps.apps_ready and apps.get_containing_app_config(module):  # a producer needs no setup()
        task = import_string(path)
    elif module in sys.modules:
        task = vars(sys.modules[module]).get(name)  # getattr could run a lazy import
    else:
        raise InvalidTask(
            f"a worker does not import {path}, which is outside the installed apps; add its "
            "package to INSTALLED_APPS, or import its module in the ready() of an AppConfig"
        )
    if not isinstance(task, Task):
        raise InvalidTask(f"{path} is not a task; make @task its outermost decorator")
    return task


def new_result(
    task: Task[Any, Any], args: Sequence[Any], kwargs: dict[str, Any]
) -> TaskResult[Any, Any]:
    """Return a result without an id. It raises TypeError unless the arguments are JSON."""
    return TaskResult(
        task=task,
        id="",
        status=TaskResultStatus.READY,
        enqueued_at=None,
        started_at=None,
        finished_at=None,
        last_attempted_at=None,
        args=list(args),
        kwargs=kwargs,
        backend=task.backend,
        errors=[],
        worker_ids=[],
    )
