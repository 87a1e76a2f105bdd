"""Makes a declaration write only if its topic or queue differs.

A program then needs no permission to change what an operator has already set up.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from ._calls import Call, parse_duration
from ._cluster import ATTEMPT_TIMEOUT
from ._errors import SkeinError
from ._http import Response
from ._session import Session

_DURATION = re.compile(r"(\d+(\.\d+)?(ms|s|m|h|d))+")
_DURATION_SETTING = re.compile(r"lease|retryDelay.*|.*Ms")


@dataclass
class Difference:
    """What a declaration would have to change."""

    found: bool = False
    resets: list[str] = field(default_factory=list)
    """Only brokers know whether these settings have their defaults."""


Compare = Callable[[dict[str, Any]], Difference]
"""Takes the description of the topic or queue."""


def write_if_different(
    session: Session, path: str, compare: Compare, write: Callable[[], None]
) -> None:
    def read(single_attempt: float | None) -> Difference:
        def parse(response: Response) -> Difference:
            return compare(dict(response.json()))

        try:
            return session.run(Call("GET", path, parse, single_attempt=single_attempt))
        except SkeinError:  # the write reports whatever is wrong
            return Difference(found=True)

    # The first read gets one attempt, because a queue cannot be read while a leader is missing.
    if read(ATTEMPT_TIMEOUT) == Difference():
        return
    try:
        write()
    except SkeinError as error:
        if error.status != 403:
            raise
        difference = read(None)
        if difference.found:
            raise
        if difference.resets:
            names = ", ".join(difference.resets)
            session.cluster.warn_once(f"the declaration cannot restore {names}: {error}")


def compare_settings(declared: Mapping[str, object], current: Mapping[str, object]) -> Difference:
    """Both have the names and types of the HTTP API."""
    difference = Difference()
    for name, value in declared.items():
        if value is None:
            difference.resets.append(name)
        elif _normal(name, value) != _normal(name, current.get(name)):
            difference.found = True
    return difference


def _normal(name: str, value: object) -> object:
    """Give all spellings of a duration or a rate the same value."""
    if not isinstance(value, str):
        return value
    if name == "maxRate":
        count, _, period = value.partition("/")
        return count, _milliseconds("1" + period if period.isalpha() else period)
    return _milliseconds(value) if _DURATION_SETTING.fullmatch(name) else value


def _milliseconds(text: str) -> int | str:
    return round(parse_duration(text) * 1000) if _DURATION.fullmatch(text) else text
