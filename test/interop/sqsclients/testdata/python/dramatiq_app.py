"""A Dramatiq application. Its worker prints what it does; as a program, it sends jobs."""

import dramatiq
from dramatiq.middleware import CurrentMessage
from dramatiq_sqs import SQSBroker
from job_run import produce, report

# With the default timeout, a job whose response a kill has cut off would wait for 12 hours.
broker = SQSBroker(dead_letter=True, visibility_timeout=5)
broker.add_middleware(CurrentMessage())
dramatiq.set_broker(broker)


@dramatiq.actor
def work(queue: str, number: int) -> None:
    report(f"ran {queue} {number}")


@dramatiq.actor(min_backoff=1000, max_backoff=2000)
def flaky() -> None:
    message = CurrentMessage.get_current_message()
    assert message is not None
    retries = message.options.get("retries", 0)
    if retries < 2:
        raise RuntimeError("this job fails twice")
    report(f"retried default {retries} times")


@dramatiq.actor(max_retries=2, min_backoff=1000, max_backoff=2000)
def poison() -> None:
    raise RuntimeError("this job always fails")


if __name__ == "__main__":
    flaky.send()
    poison.send()
    produce(["default"], work.send)
