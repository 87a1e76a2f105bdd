"""Checks the manual's recipe for OpenTelemetry, which testHosts saves as recipe.py."""

import asyncio
import importlib
import os
import threading

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from skeinmq import AsyncClient, Client, Record

QUEUE = os.environ["QUEUE"]
trace.set_tracer_provider(TracerProvider())
recipe = importlib.import_module("recipe")
client = Client(os.environ["SKEIN_URL"])
stop = threading.Event()
traces: list[int] = []


def handle(record: Record) -> None:
    traces.append(trace.get_current_span().get_span_context().trace_id)
    stop.set()


async def handle_async(record: Record) -> None:
    await asyncio.sleep(0)
    handle(record)


with trace.get_tracer("test").start_as_current_span("request") as span:
    recipe.enqueue(client, QUEUE, 1)
    recipe.enqueue(client, QUEUE, 2)
client.work(QUEUE, QUEUE, handle, hooks=[recipe.span], stop=stop)
stop.clear()
async_client = AsyncClient(os.environ["SKEIN_URL"])
work = async_client.work(QUEUE, QUEUE, handle_async, hooks=[recipe.span], stop=stop)
asyncio.run(asyncio.wait_for(work, 60))
stop.clear()
client.consume(f"{QUEUE}-group", QUEUE, handle, hooks=[recipe.span], stop=stop)
assert span.get_span_context().is_valid
assert traces == [span.get_span_context().trace_id] * 3
