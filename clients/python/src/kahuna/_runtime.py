"""The two ways to run the package's logic: in threads and on asyncio.

The logic is written once, as coroutines that wait only through a Runtime. The methods of
ThreadRuntime block instead of suspending, so run_blocking completes such a coroutine in the calling
thread, without an event loop.
"""

import asyncio
import os
import threading
from collections.abc import Awaitable, Coroutine, Hashable
from typing import Any, Protocol, TypeVar, cast

import redis
import redis.asyncio

from ._connection import AsyncConnection, Connection, Endpoint, ThreadConnection

T = TypeVar("T")

# The longest single wait. A thread cannot wait for an arbitrary time.
_WAIT_MAX = 3600.0


class Event(Protocol):
    def set(self) -> None: ...

    async def wait(self, timeout: float) -> bool:
        """Wait until the event is set, for an hour at most, and return whether it is."""


class Runtime(Protocol):
    redis_class: Any

    def event(self) -> Event: ...

    def connection(self, endpoint: Endpoint, timeout: float) -> Connection: ...

    def caller(self) -> Hashable:
        """Identify the current thread or task."""

    def attach(self) -> bool:
        """Prepare a request. Return False if the existing connections can no longer be used."""

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        """Run work in the background."""

    async def shield(self, work: Coroutine[Any, Any, T]) -> T:
        """Run work to its end, even if the calling task is cancelled."""

    async def join(self) -> None:
        """Wait for the background work that must end before the program does."""


def run_blocking(work: Awaitable[T]) -> T:
    """Run a coroutine that waits only through a ThreadRuntime."""
    try:
        next(work.__await__())
    except StopIteration as stop:
        return cast(T, stop.value)
    raise RuntimeError("a blocking call was suspended")


class _ThreadEvent:
    def __init__(self) -> None:
        self._event = threading.Event()

    def set(self) -> None:
        self._event.set()

    async def wait(self, timeout: float) -> bool:
        return self._event.wait(min(timeout, _WAIT_MAX))


class ThreadRuntime:
    redis_class: Any = redis.Redis

    def event(self) -> Event:
        return _ThreadEvent()

    def connection(self, endpoint: Endpoint, timeout: float) -> Connection:
        return ThreadConnection(endpoint, timeout)

    def caller(self) -> Hashable:
        return threading.get_ident()

    def attach(self) -> bool:
        return True

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        threading.Thread(target=run_blocking, args=(work,), name="kahuna", daemon=True).start()

    async def shield(self, work: Coroutine[Any, Any, T]) -> T:
        return await work

    async def join(self) -> None:
        pass


class _AsyncEvent:
    """An event that, unlike asyncio.Event, is not bound to the first loop that waits for it."""

    def __init__(self) -> None:
        self._set = False
        self._waiters: set[asyncio.Future[None]] = set()

    def set(self) -> None:
        self._set = True
        while self._waiters:
            self._waiters.pop().set_result(None)

    async def wait(self, timeout: float) -> bool:
        if not self._set:
            waiter = asyncio.get_running_loop().create_future()
            self._waiters.add(waiter)
            try:
                await asyncio.wait([waiter], timeout=min(timeout, _WAIT_MAX))
            finally:
                self._waiters.discard(waiter)
        return self._set


class AsyncRuntime:
    redis_class: Any = redis.asyncio.Redis

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[Any]] = set()
        self._loop: asyncio.AbstractEventLoop | None = None  # the loop of the last request
        self._pid = os.getpid()  # the process of that loop

    def event(self) -> Event:
        return _AsyncEvent()

    def connection(self, endpoint: Endpoint, timeout: float) -> Connection:
        return AsyncConnection(endpoint, timeout, self._start)

    def caller(self) -> Hashable:
        return asyncio.current_task()

    def attach(self) -> bool:
        loop = asyncio.get_running_loop()
        if loop is self._loop:
            return True
        if self._loop is not None and not self._loop.is_closed() and self._pid == os.getpid():
            raise RuntimeError("this client is in use by another event loop; create one client for each loop")
        self._loop = loop
        self._pid = os.getpid()
        return False

    def _start(self, work: Coroutine[Any, Any, T]) -> "asyncio.Task[T]":
        """Start a task whose error matters only if somebody waits for it."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        return task

    def _forget(self, task: "asyncio.Task[Any]") -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        self._start(work)

    async def shield(self, work: Coroutine[Any, Any, T]) -> T:
        return await asyncio.shield(self._start(work))

    async def join(self) -> None:
        while tasks := [task for task in self._tasks if task.get_loop() is asyncio.get_running_loop()]:
            await asyncio.wait(tasks)
