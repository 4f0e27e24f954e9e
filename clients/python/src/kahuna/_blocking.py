"""The client for threads. Each class runs its counterpart in kahuna.aio on a ThreadRuntime."""

import functools
import inspect
import sys
from collections.abc import AsyncGenerator, Callable, Iterator
from typing import Any, Self

from . import aio
from ._blocks import deferred_error, finished, is_generator_function
from ._keys import Commit, Entry, Fence, Snapshot
from ._lifetime import Cancellation
from ._owners import Holder, Waiter
from ._renewal import TTL_DEFAULT, Renewable
from ._request import Arg
from ._runtime import ThreadRuntime, run_blocking
from .errors import KahunaError


def _iterate[T](items: AsyncGenerator[T]) -> Iterator[T]:
    try:
        while True:
            yield run_blocking(items.__anext__())
    except StopAsyncIteration:
        return
    finally:
        run_blocking(items.aclose())


class _Renewable[R: Renewable]:
    """A with block releases it at the end, and raises LostError if it was lost meanwhile."""

    def __init__(self, core: R) -> None:
        self._core = core

    @property
    def valid(self) -> bool:
        """Whether it has been renewed in time and is not known to have ended."""
        return self._core.valid

    def check(self) -> None:
        """Raise LostError, or ClosedError, unless it is valid."""
        self._core.check()

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until it is lost or released. Return False if it is still valid after the timeout."""
        return run_blocking(self._core.wait(timeout))

    def on_lost(self, callback: Callable[[KahunaError], object]) -> None:
        """Call callback once, in another thread, if it ends for any other reason than its release.

        If callback returns a coroutine, that thread runs it in an event loop of its own.
        """
        self._core.on_lost(callback)

    def release(self) -> None:
        """Stop renewing and release it. After an error it ends with its TTL at the latest.

        It raises LostError if it was still valid here, but had ended on the server.
        """
        run_blocking(self._core.release())

    def __enter__(self) -> Self:
        run_blocking(self._core._enter())
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        run_blocking(self._core._exit(failed=kind is not None))


class Lease(_Renewable[aio.Lease]):
    """A lease, which keeps keys and locks alive. Its end or release removes them at one timestamp."""

    def __init__(self, core: aio.Lease) -> None:
        super().__init__(core)
        self.id = core.id
        self.ttl = core.ttl


class Hold(_Renewable[aio.Hold]):
    """The possession of a lock. It is renewed in the background until its release."""

    def __init__(self, core: aio.Hold) -> None:
        super().__init__(core)
        self.name = core.name
        self.owner = core.owner
        self.token = core.token
        """The fencing token. Every later grant of the lock has a larger one."""
        self.fence = core.fence

    def set(self, key: str, value: Arg, *, if_revision: int | None = None) -> int:
        """Write a key only while this hold has the lock, or raise LostError. Return its revision."""
        return run_blocking(self._core.set(key, value, if_revision=if_revision))

    def delete(self, key: str, *, if_revision: int | None = None) -> bool:
        """Delete a key only while this hold has the lock, or raise LostError. Return whether it did."""
        return run_blocking(self._core.delete(key, if_revision=if_revision))


class Lock:
    """A lock with a fair queue. It is not reentrant: each acquisition is a separate owner.

    with, or the lock as a decorator, is short for with lock.acquire(). Threads can share the object.
    """

    def __init__(self, core: aio.Lock) -> None:
        self._core = core

    def acquire(self, timeout: float | None = None, *, cancel: Cancellation | None = None) -> Hold:
        """Wait for the lock, or raise LockHeldError after timeout seconds. 0 tries once.

        After any exception, whatever may have been granted is released.
        """
        return Hold(run_blocking(self._core.acquire(timeout, cancel=cancel)))

    def holders(self) -> list[Holder]:
        """Return the owners that hold the lock, in any mode."""
        return run_blocking(self._core.holders())

    def waiters(self) -> list[Waiter]:
        """Return the first 1,000 owners that wait for the lock, in the order of the queue."""
        return run_blocking(self._core.waiters())

    def __enter__(self) -> Hold:
        hold = self.acquire().__enter__()
        run_blocking(self._core._open_block(sys._getframe(1), hold._core))
        return hold

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        run_blocking(self._core._blocks.close(sys._getframe(1))._exit(failed=kind is not None))

    def __call__[**P, T](self, function: Callable[P, T]) -> Callable[P, T]:
        if inspect.iscoroutinefunction(function) or is_generator_function(function):
            raise deferred_error(function)

        @functools.wraps(function)
        def locked(*args: P.args, **kwargs: P.kwargs) -> T:
            with self.acquire():
                return finished(function, function(*args, **kwargs))

        return locked


class RWLock:
    """A lock for one writer or any number of readers, who are served in arrival order."""

    def __init__(self, core: aio.RWLock) -> None:
        self.read = Lock(core.read)
        self.write = Lock(core.write)


class Leadership(Hold):
    """The time for which one candidate leads. Its release elects the next candidate."""

    _core: aio.Leadership

    def proclaim(self, value: Arg) -> None:
        """Publish a new value. After UncertainError, the leader goes on trying in the background."""
        run_blocking(self._core.proclaim(value))


class Election:
    """An election of one leader among its candidates, in arrival order."""

    def __init__(self, core: aio.Election) -> None:
        self._core = core

    def campaign(self, value: Arg, timeout: float | None = None, *, cancel: Cancellation | None = None) -> Leadership:
        """Wait until this candidate leads, and publish value. Raise LockHeldError after the timeout."""
        return Leadership(run_blocking(self._core.campaign(value, timeout, cancel=cancel)))

    def leader(self) -> Entry | None:
        """Return the key that the leader has published, or None while there is no leader."""
        return run_blocking(self._core.leader())

    def observe(self, *, cancel: Cancellation | None = None) -> Iterator[Entry | None]:
        """Yield the current leader and then every change."""
        return _iterate(self._core.observe(cancel=cancel))


class Sequence:
    """A sequence of 64-bit integers. A retry after a lost reply skips no number."""

    def __init__(self, core: aio.Sequence) -> None:
        self._core = core

    def next(self, *, key: str | None = None) -> int:
        """Return the next number, or the one that an earlier call got for the same key."""
        return run_blocking(self._core.next(key=key))

    def reserve(self, count: int, *, key: str | None = None) -> range:
        """Return the next count numbers, or those that an earlier call got for the same key."""
        return run_blocking(self._core.reserve(count, key=key))

    def create(
        self,
        *,
        start: int | None = None,
        step: int | None = None,
        minimum: int | None = None,
        maximum: int | None = None,
        cycle: bool = False,
    ) -> None:
        """Create the sequence. This also succeeds if it exists with the same settings."""
        run_blocking(self._core.create(start=start, step=step, minimum=minimum, maximum=maximum, cycle=cycle))

    def alter(
        self,
        *,
        step: int | None = None,
        minimum: int | None = None,
        maximum: int | None = None,
        cycle: bool | None = None,
    ) -> None:
        """Change the given settings and keep the last number."""
        run_blocking(self._core.alter(step=step, minimum=minimum, maximum=maximum, cycle=cycle))


class Transaction:
    """One attempt of a transaction. It reads one snapshot plus its own writes.

    After a call has raised an error, the attempt cannot commit.
    """

    def __init__(self, core: aio.Transaction) -> None:
        self._core = core
        self.start = core.start
        """The timestamp at which the attempt began."""

    def get(self, key: str, *, at: int | None = None) -> Entry | None:
        """Return a key, or None. A read at a timestamp takes no lock and causes no conflict."""
        return run_blocking(self._core.get(key, at=at))

    def set(
        self,
        key: str,
        value: Arg,
        *,
        if_revision: int | None = None,
        if_held: Fence | None = None,
        lease: Lease | None = None,
        ttl: float | None = None,
    ) -> int:
        """Write a key and return its revision, or raise ConditionError. The options are those of Client.set."""
        write = self._core.set(key, value, if_revision=if_revision, if_held=if_held, lease=_core_of(lease), ttl=ttl)
        return run_blocking(write)

    def delete(self, key: str, *, if_revision: int | None = None, if_held: Fence | None = None) -> bool:
        """Delete a key, and return whether it existed. With if_revision, an absent key is a ConditionError too."""
        return run_blocking(self._core.delete(key, if_revision=if_revision, if_held=if_held))

    def assert_held(self, fence: Fence) -> None:
        """Make the transaction commit only while a hold has its lock. This call or the commit raises LostError."""
        run_blocking(self._core.assert_held(fence))

    def call(self, command: str, *args: Arg) -> Any:
        """Run any command on keys, locks or sequences. The reply is bytes, an int, None or a list."""
        return run_blocking(self._core.call(command, *args))


class Mirror:
    """A local copy of the keys with a prefix, which changes one whole commit at a time.

    Reads never wait for a server. The mirror lists the keys again whenever it cannot follow their changes: after it has
    fallen behind the history, and after the cluster was restored or recreated.
    """

    def __init__(self, core: aio.Mirror) -> None:
        self._core = core

    def get(self, key: str) -> Entry | None:
        """Return a key as snapshot does, or None if it does not exist."""
        return self._core.get(key)

    def entries(self) -> list[Entry]:
        """Return all keys in order. Unlike several calls of get, it never mixes two commits."""
        return self._core.entries()

    @property
    def age(self) -> float:
        """The seconds since a server last confirmed that the copy is current. The copy has every older change."""
        return self._core.age

    @property
    def error(self) -> KahunaError | None:
        """The last error since that confirmation, or None."""
        return self._core.error

    def close(self) -> None:
        """Stop following the keys. The copy stays readable."""
        self._core.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class _ThreadClient(aio.Client):
    _runtime = ThreadRuntime


def _core_of(lease: Lease | None) -> aio.Lease | None:
    return None if lease is None else lease._core


class Client:
    """A client that any number of threads can share. It connects on first use and fails over.

    addresses is one address or a list of them. Each is HOST:PORT, a redis:// or rediss:// URL, or a
    redis.Redis whose connection settings are copied. options are those of redis-py, such as
    username, password, db and ssl. password can be a function, which each new connection calls. A
    request is retried for timeout seconds, by default 10. label names this client in the owners of its locks, unless
    a lock or election has its own.

    With spread, the client tries the addresses and a host name's IP addresses in a random order.
    """

    def __init__(
        self,
        addresses: Any = "127.0.0.1:6379",
        *,
        timeout: float | None = None,
        label: str | None = None,
        spread: bool = False,
        **options: Any,
    ) -> None:
        self._core = _ThreadClient(addresses, timeout=timeout, label=label, spread=spread, **options)

    def mutex(
        self, name: str, *, ttl: float = TTL_DEFAULT, lease: Lease | None = None, label: str | None = None
    ) -> Lock:
        """Return an exclusive lock. A hold outlives its process by ttl seconds, or ends with the lease."""
        return Lock(self._core.mutex(name, ttl=ttl, lease=_core_of(lease), label=label))

    def rwlock(
        self, name: str, *, ttl: float = TTL_DEFAULT, lease: Lease | None = None, label: str | None = None
    ) -> RWLock:
        """Return a read-write lock."""
        return RWLock(self._core.rwlock(name, ttl=ttl, lease=_core_of(lease), label=label))

    def semaphore(
        self, name: str, permits: int, *, ttl: float = TTL_DEFAULT, lease: Lease | None = None, label: str | None = None
    ) -> Lock:
        """Return a lock for up to permits holders. All its users must pass the same number."""
        return Lock(self._core.semaphore(name, permits, ttl=ttl, lease=_core_of(lease), label=label))

    def lease(self, ttl: float = TTL_DEFAULT) -> Lease:
        """Grant a lease that outlives this process by ttl seconds."""
        return Lease(run_blocking(self._core.lease(ttl)))

    def adopt(self, lease_id: int) -> Lease:
        """Continue a lease, or raise LostError. Its previous holder loses it at its next renewal."""
        return Lease(run_blocking(self._core.adopt(lease_id)))

    def election(
        self, name: str, *, ttl: float = TTL_DEFAULT, lease: Lease | None = None, label: str | None = None
    ) -> Election:
        """Return an election in which a dead leader stays elected for ttl seconds, or until the lease ends."""
        return Election(self._core.election(name, ttl=ttl, lease=_core_of(lease), label=label))

    def sequence(self, name: str) -> Sequence:
        """Return a sequence."""
        return Sequence(self._core.sequence(name))

    def get(self, key: str, *, at: int | None = None) -> Entry | None:
        """Return a key, now or at a timestamp, or None if it does not exist."""
        return run_blocking(self._core.get(key, at=at))

    def set(
        self,
        key: str,
        value: Arg,
        *,
        if_revision: int | None = None,
        if_held: Fence | None = None,
        lease: Lease | None = None,
        ttl: float | None = None,
    ) -> int:
        """Write a key and return its revision, or raise ConditionError.

        if_revision=0 requires that the key does not exist. The key is deleted when the lease ends,
        or after ttl seconds. A write that may have taken effect raises UncertainError.
        """
        write = self._core.set(key, value, if_revision=if_revision, if_held=if_held, lease=_core_of(lease), ttl=ttl)
        return run_blocking(write)

    def delete(self, key: str, *, if_revision: int | None = None, if_held: Fence | None = None) -> bool:
        """Delete a key. Return False if it does not exist or a condition failed."""
        return run_blocking(self._core.delete(key, if_revision=if_revision, if_held=if_held))

    def timestamp(self) -> int:
        """Return a unique timestamp that is larger than that of every earlier commit."""
        return run_blocking(self._core.timestamp())

    def snapshot(self, prefix: str) -> Snapshot:
        """Return all keys with a prefix, in order, as of one timestamp."""
        return run_blocking(self._core.snapshot(prefix))

    def watch(
        self,
        prefix: str,
        *,
        since: int | None = None,
        exact: bool = False,
        keys_only: bool = False,
        meta: bool = False,
        cancel: Cancellation | None = None,
    ) -> Iterator[Commit]:
        """Yield each commit that changes keys with a prefix, exactly once and in order.

        The watch starts after the timestamp since, or else when the iteration does. It raises
        CollectedError if the history is no longer retained. With exact, the prefix is one key.
        keys_only leaves out the values. meta adds each change's event and previous value.
        """
        return _iterate(
            self._core.watch(prefix, since=since, exact=exact, keys_only=keys_only, meta=meta, cancel=cancel)
        )

    def mirror(self, prefix: str, *, on_change: Callable[[Mirror], object] | None = None) -> Mirror:
        """Return a local copy of the keys with a prefix, once it has listed them.

        on_change is called with the mirror after each listing and each commit. The first call precedes the return, and
        the others come from another thread. The copy does not change during a call.
        """
        callback = None if on_change is None else lambda core: on_change(Mirror(core))
        return Mirror(run_blocking(self._core.mirror(prefix, on_change=callback)))

    def transaction[T](
        self,
        function: Callable[[Transaction], T],
        *,
        pessimistic: bool = False,
        timeout: float | None = None,
        total_timeout: float | None = None,
        cancel: Cancellation | None = None,
    ) -> T:
        """Call function in a serializable transaction, commit it at most once, and return the result.

        An exception rolls back. After a conflict or a server failure, function runs again, so it must have no
        other effects. A pessimistic transaction locks each key at its first use, so that other writers wait.
        The server aborts an attempt that lasts longer than timeout, by default its own timeout for transactions.
        No attempt starts after total_timeout, which defaults to timeout, or else to the client's timeout.
        """

        async def attempt(core: aio.Transaction) -> T:
            return function(Transaction(core))

        return run_blocking(
            self._core.transaction(
                attempt, pessimistic=pessimistic, timeout=timeout, total_timeout=total_timeout, cancel=cancel
            )
        )

    def close(self) -> None:
        """End all waits and other requests, and stop all renewals. What is not released expires on the server."""
        run_blocking(self._core.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
