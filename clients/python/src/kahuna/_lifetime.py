"""The lifetime of a client, a lease or a hold."""

import copy
import math
import os
import time

from ._runtime import Runtime
from .errors import KahunaError, LostError

# Longer sleeps are split, because a thread cannot wait for an arbitrary time.
_SLEEP_MAX = 3600.0


class Lifetime:
    """A state that ends once: explicitly, at a deadline, or with its parent.

    It reads the clock whenever it is asked, because a process that resumes after a pause can run
    before its overdue timers. In a forked child, every inherited Lifetime has ended.
    """

    def __init__(self, runtime: Runtime, parent: "Lifetime | None" = None) -> None:
        self.deadline = math.inf  # on the monotonic clock
        self.overdue = ""  # the message of the error at the deadline
        self._parent = parent
        self._children: set[Lifetime] = set()
        self._ended = runtime.event()
        self._errors: list[KahunaError] = []  # the first one counts; append is atomic
        self._pid = os.getpid()
        if parent is not None:
            parent._children.add(self)

    @property
    def inherited(self) -> bool:
        """Whether this process is a forked child of the one that created the lifetime."""
        return os.getpid() != self._pid

    def error(self) -> KahunaError | None:
        """Return why the lifetime has ended, or None."""
        if self.inherited:
            return LostError(f"the lock or lease belongs to process {self._pid}; a forked child must acquire its own")
        if not self._errors:
            if self._parent is not None and (error := self._parent.error()) is not None:
                self._errors.append(error)
            elif time.monotonic() >= self.deadline:
                self._errors.append(LostError(self.overdue))
        return self._errors[0] if self._errors else None

    def check(self) -> None:
        if (error := self.error()) is not None:
            raise copy.copy(error)  # each caller gets its own traceback

    def end(self, error: KahunaError) -> None:
        """End the lifetime. An earlier reason takes precedence."""
        if self.inherited:
            return
        reason = self.error() or error
        self._errors.append(reason)
        self._ended.set()
        for child in self._children.copy():
            child.end(reason)
        if self._parent is not None:
            self._parent._children.discard(self)

    def _earliest_deadline(self) -> float:
        return self.deadline if self._parent is None else min(self.deadline, self._parent._earliest_deadline())

    async def wait(self, timeout: float = math.inf) -> KahunaError | None:
        """Wait for the end and return its reason, or None after the timeout."""
        until = time.monotonic() + timeout
        while (error := self.error()) is None and (now := time.monotonic()) < until:
            await self._ended.wait(min(until - now, self._earliest_deadline() - now, _SLEEP_MAX))
        return error
