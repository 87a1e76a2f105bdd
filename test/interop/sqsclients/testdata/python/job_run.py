"""What the Celery and Dramatiq applications share. jobRun in Go reads the lines that they print."""

import itertools
import os
import select
import sys
from collections.abc import Callable


def report(line: str) -> None:
    # One write, so that the lines of several processes do not mix.
    os.write(1, f"{line}\n".encode())


def produce(queues: list[str], send: Callable[[str, int], object]) -> None:
    """Sends numbered jobs until standard input ends. An error ends the program."""
    for number in itertools.count():
        for queue in queues:
            send(queue, number)
            report(f"sent {queue} {number}")
        has_ended, _, _ = select.select([sys.stdin], [], [], 0.5)
        if has_ended:
            report("finished")
            return
