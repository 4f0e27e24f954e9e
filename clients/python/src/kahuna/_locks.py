"""Mutexes, read-write locks and semaphores."""

import contextlib
import math
import os
import secrets
import socket
import time
from collections.abc import Callable, Sequence
from typing import TypeVar

from ._keys import Fence, Keys
from ._pool import CALL_TIMEOUT, WAIT_MAX, Arg, Effect, Pool, Request, fields, millis
from ._renewal import RELEASE_MAX, RELEASE_MIN, Lease, Pending, Renewable, check_ttl
from .errors import ConditionError, KahunaError, LockHeldError, LostError, UnavailableError, UncertainError

_WAIT_SLACK = 3.0  # added to a wait, for its final reply


class Claim:
    """The requests of one acquisition.

    No other acquisition ever has the same owner. So each request can be repeated, and one that
    arrives late cannot affect a later hold.
    """

    def __init__(self, lock: "Lock") -> None:
        self.lock = lock
        self.pool = lock._pool
        self.scope = self.pool.lifetime if lock._lease is None else lock._lease._lifetime
        self.owner = f"{socket.gethostname()}:{os.getpid()}:{secrets.token_hex(8)}"
        self.token: int | None = None
        self.request = Request(self.pool, self.scope)

    async def ask(self, until: float | None) -> None:
        """Send LOCK, which waits until the given time, and record the token of a grant."""
        lock = self.lock
        duration: list[Arg] = [millis(lock.ttl)] if lock._lease is None else [0, "LEASE", lock._lease.id]
        args = ("LOCK", lock.name, self.owner, *duration, *lock._mode)
        if until is None:
            self.token = await self.request.run(Effect.GRANT, *args)
        else:
            self.token = await self.request.run(Effect.GRANT, *args, deadline=until + _WAIT_SLACK, wait=("WAIT", until))

    async def release(self, timeout: float) -> bool:
        """Release the lock, and go on in the background if it can still be held or granted."""
        again = self.request.unanswered
        try:
            return await self._unlock(timeout, self.token)
        except (UnavailableError, UncertainError):
            again = True
            raise
        finally:
            if again:
                self.pool.runtime.spawn(self._release_late())

    async def _unlock(self, timeout: float, token: int | None) -> bool:
        request = Request(self.pool, holder=self.token is not None)
        reply = await request.run(
            Effect.IDEMPOTENT,
            *("UNLOCK", self.lock.name, self.owner),
            deadline=time.monotonic() + timeout,
            attempt=timeout / 2,
            new_options=[] if token is None else ["TOKEN", token],
        )
        return bool(reply) or request.unanswered

    async def _release_late(self) -> None:
        """Repeat the release until one succeeds after the server's request timeout.

        It names no token, because a late grant has a new one. It gives up when the lock has expired.
        """
        if self.request.abandoned is not None:
            await self.request.abandoned.wait_abandoned(WAIT_MAX)
        timed_out = time.monotonic() + CALL_TIMEOUT
        expired = timed_out + self.lock.ttl if self.lock._lease is None else math.inf
        pause = RELEASE_MIN
        while await self.scope.wait(pause) is None and (now := time.monotonic()) < expired:
            with contextlib.suppress(KahunaError):
                await self._unlock(RELEASE_MAX, None)
                if now >= timed_out:
                    return
            pause = min(2 * pause, CALL_TIMEOUT)


class Hold(Renewable):
    """The possession of a lock. It is renewed until its release."""

    def __init__(self, claim: Claim, token: int) -> None:
        super().__init__(claim.pool, claim.scope, f"lock {claim.lock.name!r}", claim.lock.ttl)
        self._claim = claim
        self.name = claim.lock.name
        self.owner = claim.owner
        self.token = token
        """The fencing token. Every later grant of the lock has a larger one."""
        self.fence = Fence(self.name, token)

    def _taken(self) -> LostError:
        error = LostError(f"lock {self.name!r} is no longer held with token {self.token}")
        self._lifetime.end(error)
        return error

    async def _confirm(self, request: Request, deadline: float | None = None, attempt: float = CALL_TIMEOUT) -> None:
        """Raise LostError unless the server lists this hold."""
        reply = await request.run(Effect.READ, "LOCKINFO", self.name, deadline=deadline, attempt=attempt)
        if reply is None or all(fields(holder)[b"token"] != self.token for holder in fields(reply)[b"holders"]):
            raise self._taken()

    async def _renew(self, request: Request, deadline: float, attempt: float) -> None:
        if self._claim.lock._lease is not None:  # LOCKEXTEND would detach the hold from its lease
            await self._confirm(request, deadline, attempt)
            return
        args = ("LOCKEXTEND", self.name, self.owner, millis(self.ttl))
        options = ("TOKEN", self.token)
        token = await request.run(Effect.IDEMPOTENT, *args, deadline=deadline, attempt=attempt, new_options=options)
        if token != self.token:
            raise self._taken()

    async def _free(self, timeout: float) -> bool:
        return await self._claim.release(timeout)

    async def set(self, key: str, value: Arg, *, if_revision: int | None = None) -> int:
        """Write a key only while this hold has the lock, and return its revision.

        After LostError and ConditionError, nothing was changed.
        """
        self.check()
        try:
            return await Keys(self._pool).set(key, value, if_revision=if_revision, if_held=self.fence)
        except ConditionError:
            if if_revision is None:
                raise self._taken() from None
            await self._confirm(Request(self._pool))
            raise

    async def delete(self, key: str, *, if_revision: int | None = None) -> bool:
        """Delete a key only while this hold has the lock, or raise LostError.

        Return False if the key does not exist or has another revision.
        """
        self.check()
        deleted = await Keys(self._pool).delete(key, if_revision=if_revision, if_held=self.fence)
        if not deleted:
            await self._confirm(Request(self._pool))
        return deleted


H = TypeVar("H", bound=Hold)


class Lock:
    """A lock with a fair queue. It is not reentrant: each acquisition is a separate owner."""

    def __init__(self, pool: Pool, name: str, ttl: float, lease: Lease | None, mode: Sequence[Arg] = ()) -> None:
        self.name = name
        self.ttl = check_ttl(ttl) if lease is None else lease.ttl
        self._pool = pool
        self._lease = lease
        self._mode = mode

    def acquire(self, timeout: float | None = None) -> Pending[Hold]:
        """Wait for the lock, or raise LockHeldError after timeout seconds. 0 tries once.

        After an error or a cancellation, whatever may have been granted is released.
        """
        return Pending(self._acquire(deadline_after(timeout), Hold))

    async def _acquire(self, until: float | None, make_hold: Callable[[Claim, int], H]) -> H:
        claim = Claim(self)
        try:
            while True:
                await claim.ask(until)
                if claim.token is not None:
                    with contextlib.suppress(LostError):  # the hold has expired since its grant
                        hold = make_hold(claim, claim.token)
                        await hold._start(claim.request.sent)
                        return hold
                if until is None or time.monotonic() >= until:
                    raise LockHeldError(f"lock {self.name!r} is held by another owner; it was not acquired")
        except BaseException as error:
            if claim.token is not None or claim.request.unanswered:
                with contextlib.suppress(KahunaError):
                    await self._pool.runtime.shield(claim.release(RELEASE_MAX))
            if isinstance(error, KahunaError):
                claim.scope.check()  # a closed client or a lost lease is the cause of any other error
            raise


def deadline_after(timeout: float | None) -> float | None:
    """Return the end of a wait, or None for a single try."""
    if timeout is None:
        return math.inf
    if not timeout >= 0:
        raise ValueError(f"the timeout is {timeout}; give seconds that are not negative, or None to wait forever")
    return time.monotonic() + timeout if timeout > 0 else None


class RWLock:
    """A lock for one writer or any number of readers, who are served in arrival order."""

    def __init__(self, pool: Pool, name: str, ttl: float, lease: Lease | None) -> None:
        self.read = Lock(pool, name, ttl, lease, ["SHARED"])
        self.write = Lock(pool, name, ttl, lease)
