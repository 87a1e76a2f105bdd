"""Checks the README's recipe for OpenTelemetry, which testHosts saves as recipe.py."""

import importlib
import os
import threading

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from skeinmq import Client, Job

QUEUE = os.environ["QUEUE"]
trace.set_tracer_provider(TracerProvider())
recipe = importlib.import_module("recipe")
client = Client(os.environ["SKEIN_URL"])
stop = threading.Event()
traces: list[int] = []


def handle(job: Job) -> None:
    traces.append(trace.get_current_span().get_span_context().trace_id)
    stop.set()


with trace.get_tracer("test").start_as_current_span("request") as span:
    recipe.enqueue(client, QUEUE, 1)
client.work(QUEUE, QUEUE, recipe.traced(handle), stop=stop)
assert span.get_span_context().is_valid
assert traces == [span.get_span_context().trace_id]
