"""Where a handler has failed, as a nack reports it."""

import linecache
import os
import traceback
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import PurePath
from types import FrameType

from ._errors import causes_of

_MAX_FRAMES = 8
_LIBRARY_FRAMES = 2
"""How many of the innermost frames are kept although they belong to libraries."""
_MAX_SOURCE_CHARS = 120

_OWN_DIRECTORY = os.path.dirname(__file__) + os.sep
_STANDARD_LIBRARY = os.path.dirname(traceback.__file__) + os.sep


@dataclass
class _Frame:
    path: str
    line: int
    function: str

    def is_library(self) -> bool:
        is_installed = "site-packages" in self.path or "dist-packages" in self.path
        return is_installed or self.path.startswith((_STANDARD_LIBRARY, "<frozen "))

    def location(self) -> str:
        """Omit the start of the path, which can differ between hosts."""
        path = "/".join(PurePath(self.path).parts[-2:]).lstrip("/")
        return f"{path}:{self.line} in {self.function}"

    def format(self) -> str:
        source = linecache.getline(self.path, self.line).strip()[:_MAX_SOURCE_CHARS]
        return f"{self.path}:{self.line} in {self.function}\n    {source}".rstrip()


def _foreign(stack: Iterable[tuple[FrameType, int]]) -> list[_Frame]:
    """Return the frames that are not this package's."""
    return [
        _Frame(frame.f_code.co_filename, line or 0, frame.f_code.co_name)
        for frame, line in stack
        if not frame.f_code.co_filename.startswith(_OWN_DIRECTORY)
    ]


def _culprit(frames: list[_Frame]) -> _Frame:
    return next((frame for frame in frames if not frame.is_library()), frames[0])


def _printable(text: str) -> str:
    """A path can have surrogates, which UTF-8 cannot encode."""
    return text.encode(errors="replace").decode()


def current_location(stack: Iterable[FrameType]) -> str | None:
    """Return the line of the application at which a stack, innermost first, is now."""
    frames = _foreign((frame, frame.f_lineno) for frame in stack)
    return _printable(_culprit(frames).location()) if frames else None


def _frames_of(error: BaseException) -> list[_Frame]:
    """Return the innermost frames, innermost first. A deep library leaves room for its callers."""
    frames = _foreign(traceback.walk_tb(error.__traceback__))
    frames.reverse()
    if not all(frame.is_library() for frame in frames):
        frames[_LIBRARY_FRAMES:] = [f for f in frames[_LIBRARY_FRAMES:] if not f.is_library()]
    return frames[:_MAX_FRAMES]


def trace_fields(failure: BaseException) -> dict[str, str]:
    """Return the location and the trace for a nack. Both start at the root cause."""
    lines: list[str] = []
    frames: list[_Frame] = []
    for error in reversed(causes_of(failure)):
        if lines:
            lines.append(f"which caused {type(error).__name__}:")
        for frame in _frames_of(error):
            frames.append(frame)
            lines.append(frame.format())
    if not frames:
        return {}
    fields = {"location": _culprit(frames).location(), "trace": "\n".join(lines)}
    return {name: _printable(text) for name, text in fields.items()}
