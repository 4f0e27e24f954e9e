"""The two ways to run the package's logic: in threads and on asyncio.

The logic is written once, as coroutines that wait only through a Runtime. The methods of
ThreadRuntime block instead of suspending, so run_blocking completes such a coroutine in the calling
thread, without an event loop.
"""

import _thread
import asyncio
import contextlib
import inspect
import os
import socket
import threading
from collections.abc import Awaitable, Callable, Coroutine, Hashable
from typing import Any, Protocol, cast

import redis
import redis.asyncio

from . import _clock
from ._connection import AsyncConnection, Connection, Endpoint, ThreadConnection, wake_waiter
from ._resolver import Resolver

# The longest single wait.
_WAIT_MAX = 3600.0
# How often a waiting thread runs. Only then does it get an exception that no signal announces, as from interrupt_main.
_THREAD_WAKE_INTERVAL = 3.0
# The first such interval of a wait. Python handles a signal that arrives just before a thread blocks only after the
# wait. That is likeliest when the thread has just woken another one, which can preempt it there.
_THREAD_FIRST_WAKE = 0.05


class Event(Protocol):
    def set(self) -> None: ...

    async def wait(self, timeout: float) -> bool:
        """Wait until the event is set, for an hour at most, and return whether it is."""


class Runtime(Protocol):
    redis_class: Any

    def event(self) -> Event: ...

    def connection(self, endpoint: Endpoint, resolver: Resolver | None, timeout: float) -> Connection: ...

    def caller(self) -> Hashable:
        """Identify the current thread or task."""

    def attach(self) -> bool:
        """Prepare a request. Return False if the existing connections can no longer be used."""

    def spawn(self, work: Callable[[], Coroutine[Any, Any, None]], then: Callable[[], object] = lambda: None) -> bool:
        """Run work in the background. Return False if no thread can start.

        then is called after the work, however that ends, even if the program cancels its task before it has begun.
        """

    def spawn_atomically(self, work: Callable[[], Coroutine[Any, Any, None]], then: Callable[[], object]) -> bool:
        """Like spawn, for work that starts so often that a signal or a cancellation is likely to interrupt a start."""

    def offload(self, function: Callable[[], None]) -> Callable[[float], Awaitable[bool]] | None:
        """Call a blocking function in a new thread. Return a wait for its end, or None if no thread can start.

        The executor of an event loop does not serve here, because the program can fill it.
        """

    def run_callback(self, callback: Coroutine[Any, Any, None]) -> None:
        """Run a coroutine of the program on an event loop. join does not wait for it, so it may close the client."""

    async def shield[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run work to its end, even if the calling task is cancelled."""

    async def join(self) -> None:
        """Wait for the background work that must end before the program does."""


def _is_patched() -> bool:
    """Report whether a library such as gevent has replaced sockets or threads.

    Sockets and locks can then belong to one native thread, so no thread can read for another.
    """
    native_sockets = socket.socket.__module__ == "socket"
    native_threads = inspect.isbuiltin(_thread.start_new_thread)
    return not (native_sockets and native_threads)


def run_blocking[T](work: Awaitable[T]) -> T:
    """Run a coroutine that waits only through a ThreadRuntime."""
    try:
        next(work.__await__())
    except StopIteration as stop:
        return cast(T, stop.value)
    raise RuntimeError("a blocking call was suspended")


def _start_thread(
    function: Callable[[], object], then: Callable[[], object] = lambda: None, *, atomic: bool = False
) -> bool:
    """Call function and then in a new thread. Return False if none can start, as at a limit on processes.

    An exception of a signal handler in Thread.start can get lost or block the new thread forever. An atomic start
    avoids that, but the module threading does not list its thread.
    """

    def run() -> None:
        try:
            function()
        finally:
            then()

    try:
        if atomic:
            _thread.start_new_thread(run, ())
        else:
            threading.Thread(target=run, name="kahuna", daemon=True).start()
    except MemoryError:
        return False
    except RuntimeError as error:
        if "thread" not in str(error):  # a signal handler has raised it
            raise
        return False
    return True


class _ThreadEvent:
    """An event whose set never blocks.

    threading.Event has a mutex, which a waiter can hold while a signal handler runs or after it has raised.
    """

    def __init__(self) -> None:
        self._set = False
        self._waiters: dict[threading.Lock, bool] = {}

    def set(self) -> None:
        self._set = True
        for waiter in self._waiters.copy():
            if self._waiters.pop(waiter, False):  # pop is atomic
                waiter.release()

    async def wait(self, timeout: float) -> bool:
        left = min(timeout, _WAIT_MAX)
        deadline = _clock.now() + left
        waiter = threading.Lock()
        waiter.acquire()
        interval = _THREAD_FIRST_WAKE
        try:
            self._waiters[waiter] = True
            while not self._set and left > 0:
                waiter.acquire(timeout=min(left, interval))
                # The clock covers a paused process. Counting covers a clock that a program's tests have frozen.
                left = min(left - interval, deadline - _clock.now())
                interval = _THREAD_WAKE_INTERVAL
        finally:
            self._waiters.pop(waiter, False)
        return self._set


class ThreadRuntime:
    redis_class: Any = redis.Redis

    def event(self) -> Event:
        return _ThreadEvent()

    def connection(self, endpoint: Endpoint, resolver: Resolver | None, timeout: float) -> Connection:
        return ThreadConnection(endpoint, resolver, timeout)

    def caller(self) -> Hashable:
        return threading.get_ident()

    def attach(self) -> bool:
        return True

    def spawn(self, work: Callable[[], Coroutine[Any, Any, None]], then: Callable[[], object] = lambda: None) -> bool:
        return _start_thread(lambda: run_blocking(work()), then)

    def spawn_atomically(self, work: Callable[[], Coroutine[Any, Any, None]], then: Callable[[], object]) -> bool:
        if _is_patched():
            return False
        return _start_thread(lambda: run_blocking(work()), then, atomic=True)

    def offload(self, function: Callable[[], None]) -> Callable[[float], Awaitable[bool]] | None:
        ended = _ThreadEvent()
        return ended.wait if _start_thread(function, ended.set) else None

    def run_callback(self, callback: Coroutine[Any, Any, None]) -> None:
        asyncio.run(callback)

    async def shield[T](self, work: Coroutine[Any, Any, T]) -> T:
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
            wake_waiter(self._waiters.pop())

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
        self._callbacks: set[asyncio.Task[None]] = set()  # the loop has only weak references to them
        self._loop: asyncio.AbstractEventLoop | None = None  # the loop of the last request
        self._pid = os.getpid()  # the process of that loop

    def event(self) -> Event:
        return _AsyncEvent()

    def connection(self, endpoint: Endpoint, resolver: Resolver | None, timeout: float) -> Connection:
        return AsyncConnection(endpoint, resolver, timeout, self._start)

    def caller(self) -> Hashable:
        return asyncio.current_task()

    def attach(self) -> bool:
        loop = asyncio.get_running_loop()
        if loop is self._loop:
            return True
        if self._loop is not None and not self._loop.is_closed() and self._pid == os.getpid():
            raise RuntimeError("this client is in use by another event loop; create one client for each loop")
        for task in [task for task in self._tasks if task.get_loop().is_closed()]:  # it may still own a connection
            self._tasks.discard(task)
            with contextlib.suppress(RuntimeError):  # its cleanup may need that loop
                cast(Coroutine[Any, Any, Any], task.get_coro()).close()
        self._loop = loop
        self._pid = os.getpid()
        return False

    def _start[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Start a task whose error matters only if somebody waits for it.

        The callers rely on the task starting after they return. The loop's task factory could start it at once, as
        asyncio.eager_task_factory does, and need not accept the option eager_start. So it is not used.
        """
        task = asyncio.Task(work, loop=asyncio.get_running_loop())
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        return task

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()

    def spawn(self, work: Callable[[], Coroutine[Any, Any, None]], then: Callable[[], object] = lambda: None) -> bool:
        self._start(work()).add_done_callback(lambda _: then())
        return True

    def spawn_atomically(self, work: Callable[[], Coroutine[Any, Any, None]], then: Callable[[], object]) -> bool:
        return self.spawn(work, then)

    def offload(self, function: Callable[[], None]) -> Callable[[float], Awaitable[bool]] | None:
        loop = asyncio.get_running_loop()
        ended = _AsyncEvent()

        def report() -> None:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(ended.set)

        return ended.wait if _start_thread(function, report) else None

    def run_callback(self, callback: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(callback)
        self._callbacks.add(task)
        task.add_done_callback(self._callbacks.discard)

    async def shield[T](self, work: Coroutine[Any, Any, T]) -> T:
        return await asyncio.shield(self._start(work))

    async def join(self) -> None:
        while tasks := [task for task in self._tasks if task.get_loop() is asyncio.get_running_loop()]:
            await asyncio.wait(tasks)
