"""The lifetime of a client, a lease, a hold or a wait."""

import contextlib
import copy
import math
import os
from collections.abc import Callable, Iterator

from . import _clock
from ._runtime import Runtime
from .errors import CancelledError, KahunaError, LostError


class Lifetime:
    """A state that ends once: explicitly, at a deadline, or with its parent.

    It reads the clock whenever it is asked, because a process that resumes after a pause can run
    before its overdue timers. In a forked child, every inherited Lifetime has ended.
    """

    def __init__(self, runtime: Runtime, parent: Lifetime | None = None) -> None:
        self.runtime = runtime
        self.deadline = math.inf  # a time of _clock.now
        self.overdue = ""  # the message of the error at the deadline
        self._parent = parent
        self._callbacks: dict[object, Callable[[KahunaError], object]] = {}
        self._ended = runtime.event()
        self._errors: list[KahunaError] = []  # the first one counts; append is atomic
        self._pid: int = os.getpid() if parent is None else parent._pid
        if parent is not None:
            leave_parent = parent.on_end(self.end)
            self.on_end(lambda _: leave_parent())

    @property
    def inherited(self) -> bool:
        """Whether this process is a forked child of the one that created the lifetime."""
        return os.getpid() != self._pid

    def error(self) -> KahunaError | None:
        """Return why the lifetime has ended, or None."""
        if self.inherited:
            return LostError(f"the lock, lease or wait belongs to process {self._pid}; a forked child needs its own")
        if not self._errors:
            if self._parent is not None and (error := self._parent.error()) is not None:
                self._errors.append(error)
            elif _clock.now() >= self.deadline:
                self._errors.append(LostError(self.overdue))
        return self._errors[0] if self._errors else None

    def check(self) -> None:
        if (error := self.error()) is not None:
            raise copy.copy(error)  # each caller gets its own traceback

    def on_end(self, callback: Callable[[KahunaError], object]) -> Callable[[], object]:
        """Make end call callback once, and return a function that undoes this. callback must not block.

        If the lifetime has ended, the call is immediate. A forked child makes no calls.
        """
        key = object()
        self._callbacks[key] = callback
        if (error := self.error()) is not None:
            self.end(error)
        return lambda: self._callbacks.pop(key, None)

    def end(self, error: KahunaError) -> None:
        """End the lifetime. An earlier reason takes precedence."""
        if self.inherited:
            return
        self._errors.append(self.error() or error)
        del self._errors[1:]
        self._ended.set()
        for key in list(self._callbacks):
            if (callback := self._callbacks.pop(key, None)) is not None:  # pop is atomic
                callback(self._errors[0])

    def _earliest_deadline(self) -> float:
        return self.deadline if self._parent is None else min(self.deadline, self._parent._earliest_deadline())

    async def wait(self, timeout: float = math.inf) -> KahunaError | None:
        """Wait for the end and return its reason, or None after the timeout."""
        until = _clock.now() + timeout
        while (error := self.error()) is None and (now := _clock.now()) < until:
            await self._ended.wait(min(until, self._earliest_deadline()) - now)
        return error


class Cancellation:
    """Ends the waits, campaigns, watches and transactions that get it as their argument cancel."""

    def __init__(self) -> None:
        self._cancelled = False
        self._waits: set[Lifetime] = set()

    def cancel(self) -> None:
        """Make those calls, and later ones, raise kahuna.CancelledError. Holds are not affected.

        Any thread may call it for a kahuna.Client. For asyncio, call it in the event loop.
        """
        self._cancelled = True
        for wait in self._waits.copy():
            wait.end(CancelledError("the wait was cancelled"))


@contextlib.contextmanager
def cancellable(parent: Lifetime, cancel: Cancellation | None) -> Iterator[Lifetime]:
    """Provide the lifetime of a wait, which ends with parent and with cancel."""
    if cancel is None:
        yield parent
        return
    if not isinstance(cancel, Cancellation):
        raise TypeError(f"cancel is a {type(cancel).__name__}; pass a kahuna.Cancellation")
    wait = Lifetime(parent.runtime, parent)
    try:
        cancel._waits.add(wait)
        if cancel._cancelled:
            cancel.cancel()
        yield wait
    finally:
        cancel._waits.discard(wait)
        wait.end(CancelledError("the wait has ended"))
