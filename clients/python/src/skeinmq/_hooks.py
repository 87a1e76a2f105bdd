"""Runs a handler inside context managers, in the handler's own thread or task."""

from collections.abc import Callable, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    AsyncExitStack,
    ExitStack,
)

from ._group.buffer import GroupRecord
from ._records import Job
from ._runners import Handler, is_pending, needs_loop

Context = AbstractContextManager[object] | AbstractAsyncContextManager[object]

Hook = Callable[[Job], Context]
"""Returns the context in which a job's handler runs. An asynchronous one needs an async handler."""
RecordHook = Callable[[GroupRecord], Context]
"""The same for consume."""
BatchHook = Callable[[list[GroupRecord]], Context]
"""The same for consume_batches."""

_SUPPRESSED = "a hook suppressed the handler's exception; it must raise that or another"


def with_hooks[Input](
    handler: Handler[Input], hooks: Sequence[Callable[[Input], Context]], *, has_loop: bool
) -> Handler[Input]:
    """Return a handler that runs where the given one would. The first hook is the outermost."""
    if not isinstance(hooks, Sequence) or not all(map(callable, hooks)):
        raise TypeError("hooks must be a list of functions that take the handler's argument")
    if not hooks:
        return handler

    async def run_in_task(argument: Input, call: Handler[Input] = handler) -> None:
        async with AsyncExitStack() as stack:
            for hook in hooks:
                context = hook(argument)
                if isinstance(context, AbstractAsyncContextManager):
                    await stack.enter_async_context(context)
                else:
                    stack.enter_context(context)
            result = call(argument)
            if is_pending(result):
                await result
            return
        raise RuntimeError(_SUPPRESSED)

    def run_in_thread(argument: Input) -> object:
        with ExitStack() as stack:
            for hook in hooks:
                context = hook(argument)
                if not isinstance(context, AbstractContextManager):
                    raise TypeError(f"the hook {hook!r} must return a synchronous context manager")
                stack.enter_context(context)
            result = handler(argument)
            if has_loop and is_pending(result):
                # A context cannot move from a thread to a task, so the task enters its own.
                return run_in_task(argument, lambda _: result)
            return result
        raise RuntimeError(_SUPPRESSED)

    return run_in_task if has_loop and needs_loop(handler) else run_in_thread
