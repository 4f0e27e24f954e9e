"""The two ways to run the package's logic: in threads and on asyncio.

The logic is written once, as coroutines that wait only through a Runtime. The methods of
ThreadRuntime block instead of suspending, so run_blocking completes such a coroutine in the calling
thread, without an event loop.
"""

import asyncio
import contextlib
import os
import threading
import time
from collections.abc import Awaitable, Coroutine, Sequence
from typing import Any, Protocol, TypeVar, cast

import redis
import redis.asyncio

T = TypeVar("T")

# How often a thread that waits for a reply checks whether it was interrupted.
_INTERRUPT_INTERVAL = 0.5
# The socket timeout applies to each write, so a large value is sent in parts of this size.
_CHUNK_BYTES = 64 << 10


class Event(Protocol):
    def set(self) -> None: ...

    async def wait(self, timeout: float) -> None: ...


class Connection(Protocol):
    """A connection with one request at a time. It connects on first use and raises redis-py's errors."""

    async def call(self, args: Sequence[bytes], timeout: float) -> Any: ...

    def interrupt(self) -> None:
        """Make the current call fail. Unlike the other methods, any thread or task may call it."""

    def close(self) -> None: ...

    def abandon(self) -> None:
        """Close the connection after its caller was cancelled."""

    async def wait_abandoned(self, timeout: float) -> None:
        """Wait until the server has seen the end of an abandoned call, or has answered it."""


class Runtime(Protocol):
    redis_class: Any

    def event(self) -> Event: ...

    def connection(self, redis_connection: Any) -> Connection: ...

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

    async def wait(self, timeout: float) -> None:
        self._event.wait(timeout)


class _ThreadConnection:
    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._interrupted = False

    async def call(self, args: Sequence[bytes], timeout: float) -> Any:
        deadline = time.monotonic() + timeout
        packed = memoryview(b"".join(self._connection.pack_command(*args)))
        chunks = [packed[i : i + _CHUNK_BYTES] for i in range(0, len(packed), _CHUNK_BYTES)]
        self._connection.send_packed_command(chunks, check_health=False)
        while not self._connection.can_read(max(0, min(deadline - time.monotonic(), _INTERRUPT_INTERVAL))):
            if self._interrupted:
                raise ConnectionError("the request was interrupted")
            if time.monotonic() >= deadline:
                raise TimeoutError(f"no reply within {timeout:.1f} s")
        return self._connection.read_response()

    def interrupt(self) -> None:
        self._interrupted = True

    def close(self) -> None:
        # In a forked child, redis-py closes the descriptor and leaves the parent's socket open.
        self._connection.disconnect()

    def abandon(self) -> None:
        self.close()

    async def wait_abandoned(self, timeout: float) -> None:
        pass


class ThreadRuntime:
    redis_class: Any = redis.Redis

    def event(self) -> Event:
        return _ThreadEvent()

    def connection(self, redis_connection: Any) -> Connection:
        return _ThreadConnection(redis_connection)

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        threading.Thread(target=run_blocking, args=(work,), name="kahuna", daemon=True).start()

    async def shield(self, work: Coroutine[Any, Any, T]) -> T:
        return await work

    async def join(self) -> None:
        pass


class _AsyncEvent:
    def __init__(self) -> None:
        self._event = asyncio.Event()

    def set(self) -> None:
        self._event.set()

    async def wait(self, timeout: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                await self._event.wait()


class _AsyncConnection:
    forks = 0  # the number of times that this process has forked

    def __init__(self, runtime: "AsyncRuntime", connection: Any) -> None:
        self._runtime = runtime
        self._connection = connection
        self._exchange: asyncio.Task[Any] | None = None
        self._interrupted = False
        self._pid = os.getpid()
        self._forks_before = self.forks

    async def call(self, args: Sequence[bytes], timeout: float) -> Any:
        if self._interrupted:
            raise ConnectionError("the request was interrupted")
        # A cancelled redis-py call first waits for its socket to close, and can then raise another
        # error than CancelledError. A separate task keeps both from the caller.
        self._exchange = self._runtime.start(self._send_and_read(args))
        await asyncio.wait([self._exchange], timeout=timeout)
        if not self._exchange.done():
            raise TimeoutError(f"no reply within {timeout:.1f} s")
        if self._exchange.cancelled():
            raise ConnectionError("the request was interrupted")
        return self._exchange.result()

    async def _send_and_read(self, args: Sequence[bytes]) -> Any:
        await self._connection.send_command(*args, check_health=False)
        return await self._connection.read_response()

    def interrupt(self) -> None:
        self._interrupted = True
        if self._exchange is not None:
            self._exchange.cancel()

    def close(self) -> None:
        if os.getpid() != self._pid:
            # The event loop's selector is shared with the parent, so the child must not touch it.
            self._runtime.inherited.append(self)
            return
        self.interrupt()
        self._runtime.lingering.discard(self)
        self._runtime.start(self._disconnect())

    async def _disconnect(self) -> None:
        if self._exchange is not None:
            await asyncio.wait([self._exchange])
        await self._connection.disconnect()

    def abandon(self) -> None:
        if self._exchange is None or self.forks == self._forks_before:
            self.close()
        else:
            # A forked child keeps the socket open, so closing it would not end a wait on the server.
            self._runtime.lingering.add(self)
            self._exchange.add_done_callback(lambda _: self.close())

    async def wait_abandoned(self, timeout: float) -> None:
        if self._exchange is not None:
            await asyncio.wait([self._exchange], timeout=timeout)
            self.interrupt()


def _count_fork() -> None:
    _AsyncConnection.forks += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_count_fork)


class AsyncRuntime:
    redis_class: Any = redis.asyncio.Redis

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[Any]] = set()
        self.lingering: set[Connection] = set()  # abandoned connections that still wait for a reply
        self.inherited: list[Connection] = []  # the parent's connections, kept from their finalizers

    def event(self) -> Event:
        return _AsyncEvent()

    def connection(self, redis_connection: Any) -> Connection:
        redis_connection.socket_timeout = None  # call bounds the whole exchange
        return _AsyncConnection(self, redis_connection)

    def start(self, work: Coroutine[Any, Any, T]) -> "asyncio.Task[T]":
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
        self.start(work)

    async def shield(self, work: Coroutine[Any, Any, T]) -> T:
        return await asyncio.shield(self.start(work))

    async def join(self) -> None:
        for connection in self.lingering:
            connection.interrupt()
        while tasks := [task for task in self._tasks if task.get_loop() is asyncio.get_running_loop()]:
            await asyncio.wait(tasks)
