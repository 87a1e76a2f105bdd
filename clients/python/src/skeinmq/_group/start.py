"""Starts a new group at a time. A registration cannot, so the member seeks before it."""

import time
from collections.abc import Callable
from typing import Any

from .._errors import SkeinError

Changes = list[dict[str, Any]]
Seek = Callable[[dict[str, bool]], Changes]
"""Seeks to the time in one topic, with the given options."""

_OTHER_SEEK_SECONDS = 1
"""The time that another member's seek gets to finish, before a registration stores offsets."""


class TimedStart:
    """The seek in one topic, which can take several attempts."""

    def __init__(self, seek: Seek) -> None:
        self._seek = seek
        self._has_begun = False

    def apply(self) -> None:
        """Seek if the group is new to the topic."""
        if not self._is_new():
            return
        self._has_begun = True
        try:
            self._seek({})
        except SkeinError as error:
            if error.status != 409:
                raise
            # The group has members. They have just done the same, or they read other topics.
            if self._is_new():
                self._seek({"force": True})

    def _is_new(self) -> bool:
        """Report whether the group has no offsets, apart from those of this member's seek."""
        try:
            changes = self._seek({"dryRun": True})
        except SkeinError as error:
            if error.status == 404:  # the group will read a future topic from its start
                return False
            raise
        stored = [change for change in changes if change["from"] is not None]
        has_moved = any(change["from"] != change["to"] for change in stored)
        if has_moved or len(stored) == len(changes):
            return False
        if not stored or self._has_begun:
            return True
        # Another member is seeking, or the topic has gained partitions, which a seek would skip.
        time.sleep(_OTHER_SEEK_SECONDS)
        return False
