"""A Celery application. Its worker prints what it does; as a program, it sends tasks.

CELERY_BROKER_URL and TRANSPORT_OPTIONS are all that it knows about the broker.
"""

import json
import os
import sys

from celery import Celery, Task
from job_run import produce, report

app = Celery("celery_app")
app.conf.update(
    broker_transport_options=json.loads(os.environ.get("TRANSPORT_OPTIONS", "{}")),
    # Celery otherwise deletes a message before its task runs, or when the task fails.
    task_acks_late=True,
    task_acks_on_failure_or_timeout=False,
)


@app.task(name="work")
def work(queue: str, number: int) -> None:
    report(f"ran {queue} {number}")


@app.task(name="flaky", bind=True)
def flaky(task: Task, queue: str) -> None:
    if task.request.retries < 2:
        raise task.retry(countdown=1)
    report(f"retried {queue} {task.request.retries} times")


@app.task(name="poison")
def poison() -> None:
    raise RuntimeError("this task always fails")


if __name__ == "__main__":
    queues = sys.argv[1:]
    flaky.apply_async([queues[0]], queue=queues[0])
    poison.apply_async(queue=queues[0])
    produce(queues, lambda queue, number: work.apply_async([queue, number], queue=queue))
