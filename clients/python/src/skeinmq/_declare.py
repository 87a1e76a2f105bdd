"""Declarations, which create a topic or queue, or apply the given settings to an existing one.

Many processes may declare the same object at once, so no request replaces a value that an earlier
one has read.
"""

import json
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from . import _calls
from ._calls import Call, Topics, given
from ._difference import Difference, compare_settings, write_if_different
from ._errors import SkeinError
from ._limits import send_change
from ._session import Session

Settings = Mapping[str, object]
"""None restores a default, which only a PATCH can express."""

_NEVER_RESET = ("paused", "ordering", "delays", "filter")
"""A pause is an operator's decision. The others decide which jobs run, and in which order."""
_DEAD_LETTER_TOPIC = ("dead_letter_topic", "deadLetterTopic")
_UNSET_LIMITS = {"maxPerKey": 0, "maxRate": "none"}
"""Brokers omit these values from the description of a queue."""


def declare_topic(session: Session, name: str, partitions: int | None, config: Settings) -> None:
    change = _calls.declare_topic(name, partitions, config)

    def compare(current: dict[str, Any]) -> Difference:
        if partitions is not None and not 0 < partitions <= current["partitions"]:
            return Difference(found=True)
        if partitions is not None and partitions < current["partitions"]:
            _warn_of_partitions(session, name, partitions)
        return compare_settings(json.loads(change.body)["config"], current["config"])

    def write() -> None:
        status = _status_of(session, _calls.create_topic(name, partitions, given(config)), 409)
        if _needs_change(status, config):
            change_topic = partial(_change_topic, session, name, partitions)
            _apply(session, f"topic {name}", change_topic, config)

    write_if_different(session, change.path, compare, write)


def _warn_of_partitions(session: Session, name: str, declared: int | None) -> None:
    session.cluster.warn_once(f"topic {name}: it has more than the {declared} declared partitions")


def _change_topic(session: Session, name: str, partitions: int | None, config: Settings) -> None:
    """Let the broker decide which values stay, because an operator may raise one at any time."""
    topic = session.run(_calls.declare_topic(name, partitions, config))
    if partitions is not None and partitions < topic["partitions"]:
        _warn_of_partitions(session, name, partitions)
    for setting in topic.get("kept", []):
        value = topic["effectiveConfig"].get(setting, "its default")
        session.cluster.warn_once(
            f"topic {name}: {setting} stays at {value}, because the declared value deletes records"
        )


def declare_queue(session: Session, queue: str, topic: Topics, settings: Settings) -> None:
    topics = _calls.topic_list(topic)
    changes = {
        name: value
        for name, value in settings.items()
        if value is not None or name not in _NEVER_RESET
    }
    # An existing queue keeps its dead-letter topic, which an operator may have added to save jobs.
    no_dead_letters = [name for name in _DEAD_LETTER_TOPIC if changes.get(name) == ""]
    for name in no_dead_letters:
        del changes[name]
    change = _calls.change_queue("PATCH", queue, changes)

    def compare(current: dict[str, Any]) -> Difference:
        if no_dead_letters and current.get("deadLetterTopic"):
            session.cluster.warn_once(
                f"queue {queue}: it keeps its dead-letter topic, although none is declared"
            )
        if not set(topics) <= set(current["topics"]):
            return Difference(found=True)
        return compare_settings(json.loads(change.body), _UNSET_LIMITS | current)

    def write() -> None:
        definition = given({**settings, "topics": topics})
        creation = _calls.change_queue("PUT", queue, definition)
        if not _needs_change(_send_with_topics(session, creation, topics, 409), changes):
            return
        change_queue = partial(_change_queue, session, queue, topics)
        try:
            _apply(session, f"queue {queue}", change_queue, changes)
        except SkeinError as error:
            if error.status != 404:
                raise
            # The conflict had another cause, such as the cluster's feature level. This reports it.
            send_change(session, creation)

    write_if_different(session, change.path, compare, write)


def _change_queue(session: Session, queue: str, topics: list[str], settings: Settings) -> None:
    change = _calls.change_queue("PATCH", queue, {**settings, "add_topics": topics})
    _send_with_topics(session, change, topics)


def _needs_change(status: int, settings: Settings) -> bool:
    """Status 200 says that the object has the settings that were sent, which excludes resets."""
    return None in settings.values() if status == 200 else status == 409


def _apply(
    session: Session, subject: str, change: Callable[[Settings], None], settings: Settings
) -> None:
    """Change an object. A reset that the broker rejects is left out, with a warning."""
    resets = [name for name, value in settings.items() if value is None]
    if resets and _rejection_of(change, settings) is None:
        return
    change(given(settings))
    for name in resets:
        rejection = _rejection_of(change, {name: None})
        if rejection is not None:
            session.cluster.warn_once(f"{subject}: {name} keeps its value: {rejection}")


def _rejection_of(change: Callable[[Settings], None], settings: Settings) -> SkeinError | None:
    try:
        change(settings)
    except SkeinError as error:
        if error.status not in (400, 409):
            raise
        return error
    return None


def _send_with_topics(session: Session, call: Call[Any], topics: list[str], *expected: int) -> int:
    """Like _status_of, but create the topics if the call fails for lack of one."""
    try:
        return _status_of(session, call, *expected)
    except SkeinError as error:
        if error.status != 404 or error.reason == "unknown-queue":
            raise
    denial = None
    for name in topics:
        try:
            _status_of(session, _calls.create_topic(name, None, {}), 409)
        except SkeinError as error:
            if error.status != 403:
                raise
            denial = error  # it does not matter if this topic exists
    try:
        return _status_of(session, call, *expected)
    except SkeinError as error:
        if error.status == 404 and denial is not None:
            raise denial from error
        raise


def _status_of(session: Session, call: Call[Any], *expected: int) -> int:
    """Return the status of a success or of an expected rejection."""
    try:
        return send_change(session, call).status
    except SkeinError as error:
        if error.status is None or error.status not in expected:
            raise
        return error.status
