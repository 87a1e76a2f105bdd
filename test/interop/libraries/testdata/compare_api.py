"""Fails if the package in the second directory breaks the API of the one in the first."""

import re
import sys

import griffe

# The lease of work defaults to that of the queue, which is the former 30 seconds unless it is set.
INTENDED = "work(lease): Parameter default was changed: 30 -> None"

old, new = (griffe.load("skeinmq", search_paths=[directory]) for directory in sys.argv[1:])
breakages = [
    re.sub(r"\x1b\[\d+m", "", breakage.explain())  # without colors
    for breakage in griffe.find_breaking_changes(old, new)
    # This kind reports any change to the expression that initializes an attribute.
    if breakage.kind is not griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE
]
unintended = [text for text in breakages if INTENDED not in text]
if unintended:
    sys.exit("\n".join(unintended))
