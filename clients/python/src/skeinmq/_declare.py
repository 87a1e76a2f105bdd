"""Declarations, which create a topic or queue, or apply the given settings to an existing one."""

from collections.abc import Mapping

from . import _calls
from ._calls import Call, Topics, given
from ._errors import SkeinError
from ._session import Session

Settings = Mapping[str, object]
"""None restores a default, which only a PATCH can express."""


def declare_topic(session: Session, name: str, partitions: int | None, config: Settings) -> None:
    status = _status_of(session, _calls.create_topic(name, partitions, given(config)), 409)
    if status == 409 or None in config.values():
        session.run(_calls.change_topic(name, partitions, config))


def declare_queue(session: Session, queue: str, topic: Topics, settings: Settings) -> None:
    topics = _calls.topic_list(topic)
    create = _calls.change_queue("PUT", queue, {**given(settings), "topics": topics})
    status = _send_with_topics(session, create, topics, 409)
    if status is None and None not in settings.values():
        return
    # The list replaces the queue's, and a topic that left it would lose its jobs.
    current = session.run(_calls.look_up_queue(queue)).topics
    missing = [name for name in topics if name not in current]
    if missing:
        settings = {**settings, "topics": current + missing}
    _send_with_topics(session, _calls.change_queue("PATCH", queue, settings), missing)


def _send_with_topics(
    session: Session, call: Call[None], topics: list[str], *expected: int
) -> int | None:
    """Like _status_of, but create the topics if the call fails for lack of one."""
    status = _status_of(session, call, 404, *expected)
    if status != 404:
        return status
    for name in topics:
        _status_of(session, _calls.create_topic(name, None, {}), 409)
    return _status_of(session, call, *expected)


def _status_of(session: Session, call: Call[None], *expected: int) -> int | None:
    """Return the status of an expected rejection, or None after a success."""
    try:
        session.run(call)
    except SkeinError as error:
        if error.status not in expected:
            raise
        return error.status
    return None
