"""Starts a new group at a time. A registration cannot, so the member seeks before it."""

from collections.abc import Callable
from typing import Any

from .._errors import SkeinError

Changes = list[dict[str, Any]]
Seek = Callable[[dict[str, bool]], Changes]
"""Seeks to the time in one topic, with the given options."""


def start_if_new(seek: Seek) -> None:
    if not _is_new(seek):
        return
    try:
        seek({})
    except SkeinError as error:
        if error.status != 409:
            raise
        # The group has members. They have just done the same, or they read other topics.
        if _is_new(seek):
            seek({"force": True})


def _is_new(seek: Seek) -> bool:
    """Report whether the group has no offsets, apart from those of a seek that is half done."""
    try:
        changes = seek({"dryRun": True})
    except SkeinError as error:
        if error.status == 404:  # the group will read a future topic from its start
            return False
        raise
    stored = [change for change in changes if change["from"] is not None]
    return len(stored) < len(changes) and all(change["from"] == change["to"] for change in stored)
