"""Fails if the package in the second directory breaks the API of the one in the first."""

import sys

import griffe

old, new = (griffe.load("skeinmq", search_paths=[directory]) for directory in sys.argv[1:])
breakages = [
    breakage.explain()
    for breakage in griffe.find_breaking_changes(old, new)
    # This kind reports any change to the expression that initializes an attribute.
    if breakage.kind is not griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE
]
if breakages:
    sys.exit("\n".join(breakages))
