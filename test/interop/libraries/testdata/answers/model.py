"""The Python worker's model. See answerApp."""

import os
import time
from collections.abc import Iterator

from skeinmq import DeadLetter


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())  # one write, so that the lines of threads do not mix


def generate(question: str, text: str) -> Iterator[str]:
    say(f"begin {question}")
    try:
        count = len(text.split())
        while count < 5 or not os.path.exists(f"{os.environ['GATES']}/{question}"):
            time.sleep(0.2)
            count += 1
            yield f"{count}🧶{os.getpid()} "
        if question == "doomed":
            raise DeadLetter("the model refuses")
    finally:
        say(f"end {question}")
