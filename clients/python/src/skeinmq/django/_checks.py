"""Django's system checks of a backend's names.

They are warnings, because an error would keep a project from starting whose other queues work.
"""

from collections.abc import Iterable

from django.core import checks

from ._queues import Queues

_MAX_RESULT_ID = 63
"""Django promises that the id of a result has fewer than 64 characters."""
_LONG_POSITION = ":99:999999999:1798268895947"
"""What follows the topic in a job's id, until a partition has had a billion jobs."""


def check_names(alias: str, queues: Queues, names: Iterable[str]) -> list[checks.CheckMessage]:
    """Report the queues that cannot be used, and those whose ids can be too long."""
    messages: list[checks.CheckMessage] = []
    setting = f'TASKS["{alias}"]'
    for name in sorted(names):
        problem = queues.name_problem(name)
        if problem:
            hint = "Its tasks cannot be enqueued, and skein_worker skips it."
            messages.append(checks.Warning(problem, hint=hint, obj=setting, id="skeinmq.W001"))
            continue
        length = max(len(topic + _LONG_POSITION) for topic in queues.topics(name))
        if length > _MAX_RESULT_ID:
            text = (
                f"The result ids of queue {name!r} can have {length} characters, "
                f"but Django promises at most {_MAX_RESULT_ID}."
            )
            hint = (
                f"Shorten PREFIX or the queue's name by {length - _MAX_RESULT_ID} once the queue "
                "is empty, or store its ids in wider columns and silence this check."
            )
            messages.append(checks.Warning(text, hint=hint, obj=setting, id="skeinmq.W002"))
    return messages
