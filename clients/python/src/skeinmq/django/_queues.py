"""Maps Django's queues and priorities to a cluster's queues and topics."""

import re
from collections.abc import Mapping
from datetime import datetime
from http import HTTPStatus
from typing import Any

from django.core.exceptions import ImproperlyConfigured

from .. import _calls
from .._declare import declare_queue
from .._errors import NotWritten, SkeinError
from .._http import DEFAULT_URL
from .._sync import Client

_OPTIONS = ("URL", "CLIENT", "PREFIX", "QUEUE_SETTINGS", "HOOKS")
_TOPIC_NAME = re.compile(r"[A-Za-z0-9._-]{1,249}")


class Queues:
    """The queues of one entry in TASKS. Threads and forked processes share it."""

    def __init__(self, options: Mapping[str, Any]) -> None:
        for name in options:
            if name not in _OPTIONS:
                known = ", ".join(_OPTIONS)
                raise ImproperlyConfigured(f"TASKS has the unknown option {name!r}; use {known}")
        self.options = options
        self.client = Client(options.get("URL", DEFAULT_URL), **options.get("CLIENT", {}))
        self._declared: set[str] = set()

    def name(self, queue: str) -> str:
        """Return the name that one of Django's queues has in the cluster."""
        prefix = self.options.get("PREFIX", "django")
        return f"{prefix}.{queue}"

    def name_problem(self, queue: str) -> str:
        """Return why a cluster rejects the name of one of Django's queues, or an empty string."""
        if all(_TOPIC_NAME.fullmatch(topic) for topic in self.topics(queue)):
            return ""
        return (
            f"The queue {queue!r} cannot be used: its name with PREFIX, {self.name(queue)!r}, "
            "must have at most 242 characters from A-Z a-z 0-9 . _ -"
        )

    def topics(self, queue: str) -> list[str]:
        """Return a queue's topics, highest priority first."""
        return [self._topic(queue, priority) for priority in (1, 0, -1)]

    def _topic(self, queue: str, priority: int) -> str:
        level = "normal"
        if priority > 0:
            level = "high"
        elif priority < 0:
            level = "low"
        return f"{self.name(queue)}.{level}"

    def declare(self, queue: str) -> None:
        """Create a queue with its topics, or apply its QUEUE_SETTINGS."""
        topics = self.topics(queue)
        for topic in topics:
            self._declare_topic(topic)
        settings = self.options.get("QUEUE_SETTINGS", {}).get(queue, {})
        declare_queue(self.client._sessions.get(), self.name(queue), topics, settings)

    def _declare_topic(self, topic: str) -> None:
        """Set retainUnsettled, unless an operator has. A producer may have created the topic."""
        try:
            config = self.client._run(_calls.look_up_topic_config(topic))
        except SkeinError as error:
            if error.status not in (HTTPStatus.NOT_FOUND, HTTPStatus.FORBIDDEN):
                raise
            config = {}
        if "retainUnsettled" not in config:
            self.client.declare_topic(topic, retainUnsettled=True)

    def enqueue(self, queue: str, priority: int, value: object, due: datetime | None) -> str:
        """Store a job, and return its id."""
        topic = self._topic(queue, priority)
        if topic not in self._declared:
            if not _TOPIC_NAME.fullmatch(topic):
                raise NotWritten(self.name_problem(queue), HTTPStatus.BAD_REQUEST)
            self._prepare(topic)
            self._declared.add(topic)
        return self.client.produce(topic, value, deliver_at=due).id

    def _prepare(self, topic: str) -> None:
        """Make a topic keep its jobs and accept long delays, even before any worker has started."""
        try:
            self._declare_topic(topic)
        except SkeinError as error:
            if error.status == HTTPStatus.FORBIDDEN:  # a web server may have only write
                return
            text = f"cannot declare topic {topic}: {error}"
            raise NotWritten(text, error.status, error.reason, error.transient) from error


_by_alias: dict[str, Queues] = {}


def shared_queues(alias: str, options: Mapping[str, Any]) -> Queues:
    """Django creates a backend for each thread or request. These share their connections."""
    queues = _by_alias.get(alias)
    if queues is None or queues.options != options:  # tests override settings
        queues = Queues(options)
        _by_alias[alias] = queues
    return queues
