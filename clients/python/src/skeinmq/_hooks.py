"""Runs a handler inside context managers, in the handler's own thread or task."""

from collections.abc import Callable, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    AsyncExitStack,
    ExitStack,
)

from ._records import Job
from ._runners import Handler, is_pending, needs_loop

Hook = Callable[[Job], AbstractContextManager[object] | AbstractAsyncContextManager[object]]
"""Returns the context in which a job's handler runs. An asynchronous one needs an async handler."""

_SUPPRESSED = "a hook suppressed the job's exception; it must raise that or another"


def with_hooks(handler: Handler[Job], hooks: Sequence[Hook], *, has_loop: bool) -> Handler[Job]:
    """Return a handler that runs where the given one would. The first hook is the outermost."""
    if not isinstance(hooks, Sequence) or not all(map(callable, hooks)):
        raise TypeError("hooks must be a list of functions that take a job")
    if not hooks:
        return handler

    async def run_in_task(job: Job, call: Handler[Job] = handler) -> None:
        async with AsyncExitStack() as stack:
            for hook in hooks:
                context = hook(job)
                if isinstance(context, AbstractAsyncContextManager):
                    await stack.enter_async_context(context)
                else:
                    stack.enter_context(context)
            result = call(job)
            if is_pending(result):
                await result
            return
        raise RuntimeError(_SUPPRESSED)

    def run_in_thread(job: Job) -> object:
        with ExitStack() as stack:
            for hook in hooks:
                context = hook(job)
                if not isinstance(context, AbstractContextManager):
                    raise TypeError(f"the hook {hook!r} must return a synchronous context manager")
                stack.enter_context(context)
            result = handler(job)
            if has_loop and is_pending(result):
                # A context cannot move from a thread to a task, so the task enters its own.
                return run_in_task(job, lambda _: result)
            return result
        raise RuntimeError(_SUPPRESSED)

    return run_in_task if has_loop and needs_loop(handler) else run_in_thread
