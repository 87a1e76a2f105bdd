"""Time since the start of the run, and waiting."""

import time
from collections.abc import Callable

_START = time.monotonic()


def now() -> float:
    return time.monotonic() - _START


def say(text: str) -> None:
    """Prints with the wall-clock time, which the brokers' logs also use."""
    print(f"{time.strftime('%T')} {now():6.1f} {text}", flush=True)


def await_tick(seconds: float) -> None:
    """Sleeps until the next multiple of seconds. Writes at one tick share commits and polls."""
    time.sleep(seconds - now() % seconds)


def eventually(condition: Callable[[], object], seconds: float) -> bool:
    deadline, pause = now() + seconds, 0.3
    while not condition():
        if now() > deadline:
            return False
        time.sleep(pause)
        pause = min(pause * 1.5, 2)  # some conditions read everything
    return True
