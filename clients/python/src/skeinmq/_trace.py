"""Where a handler has failed, as a nack reports it."""

import os
import traceback
from collections.abc import Iterable
from pathlib import PurePath
from traceback import FrameSummary
from types import FrameType

from ._errors import causes_of

_MAX_FRAMES = 8
_LIBRARY_FRAMES = 2
"""How many of the innermost frames are kept although they belong to libraries."""
_MAX_SOURCE_CHARS = 120

_OWN_DIRECTORY = os.path.dirname(__file__) + os.sep
_STANDARD_LIBRARY = os.path.dirname(traceback.__file__) + os.sep


def _is_library(frame: FrameSummary) -> bool:
    is_installed = "site-packages" in frame.filename or "dist-packages" in frame.filename
    return is_installed or frame.filename.startswith((_STANDARD_LIBRARY, "<frozen "))


def _location(frame: FrameSummary) -> str:
    """Omit the start of the path, which can differ between hosts."""
    path = "/".join(PurePath(frame.filename).parts[-2:]).lstrip("/")
    return f"{path}:{frame.lineno} in {frame.name}"


def _format(frame: FrameSummary) -> str:
    source = (frame.line or "")[:_MAX_SOURCE_CHARS]
    return f"{frame.filename}:{frame.lineno} in {frame.name}\n    {source}".rstrip()


def _foreign(stack: Iterable[tuple[FrameType, int]]) -> list[FrameSummary]:
    """Return the frames that are not this package's."""
    return [
        FrameSummary(frame.f_code.co_filename, line or 0, frame.f_code.co_name, lookup_line=False)
        for frame, line in stack
        if not frame.f_code.co_filename.startswith(_OWN_DIRECTORY)
    ]


def _culprit(frames: list[FrameSummary]) -> FrameSummary:
    return next((frame for frame in frames if not _is_library(frame)), frames[0])


def _printable(text: str) -> str:
    """A path can have surrogates, which UTF-8 cannot encode."""
    return text.encode(errors="replace").decode()


def current_location(stack: Iterable[FrameType]) -> str | None:
    """Return the line of the application at which a stack, innermost first, is now."""
    frames = _foreign((frame, frame.f_lineno) for frame in stack)
    return _printable(_location(_culprit(frames))) if frames else None


def _frames_of(error: BaseException) -> list[FrameSummary]:
    """Return the innermost frames, innermost first. A deep library leaves room for its callers."""
    frames = _foreign(traceback.walk_tb(error.__traceback__))
    frames.reverse()
    if not all(map(_is_library, frames)):
        frames[_LIBRARY_FRAMES:] = [f for f in frames[_LIBRARY_FRAMES:] if not _is_library(f)]
    return frames[:_MAX_FRAMES]


def trace_fields(failure: BaseException) -> dict[str, str]:
    """Return the location and the trace for a nack. Both start at the root cause."""
    lines: list[str] = []
    frames: list[FrameSummary] = []
    for error in reversed(causes_of(failure)):
        if lines:
            lines.append(f"which caused {type(error).__name__}:")
        for frame in _frames_of(error):
            frames.append(frame)
            lines.append(_format(frame))
    if not frames:
        return {}
    fields = {"location": _location(_culprit(frames)), "trace": "\n".join(lines)}
    return {name: _printable(text) for name, text in fields.items()}
