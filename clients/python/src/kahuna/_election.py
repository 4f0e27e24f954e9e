"""Leader election."""

import contextlib
from collections.abc import AsyncGenerator, Callable
from typing import cast

from . import _clock
from ._keys import Entry, Keys
from ._lifetime import Cancellation, Lifetime, cancellable
from ._locks import Claim, Hold, Lock, _holders, check_label, deadline_after
from ._release import RELEASE_MAX, release_briefly
from ._renewal import Lease, Pending, check_ttl, grant_lease, log
from ._renewer import Check, RenewingPool
from ._request import Arg, Command, Dialogue, Effect, Request, encode, fields
from .errors import CollectedError, KahunaError, LostError, ServerError, UnavailableError, UncertainError

_KEY_CHECK_INTERVAL = 1.0  # the longest interval at which a leader checks its lock and key
_REJOIN_PAUSE = 0.1


class Leadership(Hold):
    """The time for which one candidate leads. Its release elects the next candidate."""

    def __init__(self, claim: Claim, token: int, lease: Lease, value: bytes) -> None:
        super().__init__(claim, token)
        self._lease = lease
        self._value = value
        self._check = cast(Check, self._renewal)
        self._check.interval = min(self.ttl / 6, _KEY_CHECK_INTERVAL)
        self._check.needs_replies = True

    def _must_renew_first(self, sent: float) -> bool:
        return True  # the first check publishes the value

    async def _start(self, sent: float, scope: Lifetime) -> None:
        await super()._start(sent, scope)
        # After a loss, the lease expires. To revoke it would leave the leader's work no time to stop.
        self._lifetime.on_end(self._lease._lifetime.end)

    def _renew(self) -> Dialogue:
        yield from self._confirm()
        yield from self._publish(always=False, missing=self._check.doubt)

    def _publish(self, always: bool, missing: Callable[[], None] = lambda: None) -> Dialogue:
        """Write the leader's value unless the key has it already. Call missing if the lease lacks the key.

        The write names the version that it replaces, so a late one cannot undo a later proclaim.
        """
        while True:
            reply = yield Command(Effect.READ, ("KGET", self.name, "META"))
            key = fields(reply or [])
            if key.get(b"lease") != self._lease.id:
                missing()
            elif not always and key.get(b"value") == self._value:
                return
            condition: list[Arg] = ["IFTS", key[b"timestamp"]] if key else ["NX"]
            args: list[Arg] = ["KSET", self.name, self._value, *condition]
            args += ["LEASE", self._lease.id, "IFHELD", self.name, self.token]
            if (yield Command(Effect.IDEMPOTENT, args)) is not None:
                return
            yield from self._confirm()
            always = False

    async def _free(self, timeout: float) -> bool:
        await self._lease._release(brief=False)
        return not self._lease._ended_early

    def _released_parts(self) -> str:
        return f"{self._what} or the leader's key"

    async def proclaim(self, value: Arg) -> None:
        """Publish a new value. After UncertainError, the leader goes on trying in the background."""
        previous, self._value = self._value, encode(value)
        try:
            await Request(self._pool, self._lifetime).follow(self._publish(always=True))
        except ServerError:
            self._value = previous
            raise
        except UnavailableError as error:
            raise UncertainError(f"the new value of election {self.name!r} is not confirmed yet") from error


class _LeadershipOnLease(Leadership):
    """A leadership on the caller's lease, which outlasts it."""

    async def _start(self, sent: float, scope: Lifetime) -> None:
        try:
            await Hold._start(self, sent, scope)
        except BaseException:
            self._pool.runtime.spawn(self._withdraw)  # the key may have been written
            raise

    async def _free(self, timeout: float) -> bool:
        async def withdraw(_: float) -> bool:
            await self._withdraw()
            return True

        try:
            held = await self._claim.release(timeout)
        except BaseException:
            self._pool.runtime.spawn(self._withdraw)
            raise
        with contextlib.suppress(UncertainError):
            await release_briefly(self._pool.runtime, withdraw, RELEASE_MAX)
        return held

    async def _withdraw(self) -> None:
        """Delete the key from the lease. A later leader on the same lease keeps the key.

        This waits for the release of the lock, after which no late write of this leader can restore the key.
        """
        scope = self._lease._lifetime
        while scope.error() is None:
            try:
                info = await Request(self._pool, scope).run(Effect.READ, "LOCKINFO", self.name)
                tokens = [holder.token for holder in _holders(info) if holder.lease == self._lease.id]
                if not tokens:
                    await Request(self._pool, scope).follow(self._delete_key())
                if self.token not in tokens:
                    return
            except UnavailableError, UncertainError:
                pass
            except KahunaError as error:
                if scope.error() is None:
                    log.warning("the key of election %r remains until its lease ends: %s", self.name, error)
                return
            await scope.wait(_KEY_CHECK_INTERVAL)

    def _delete_key(self) -> Dialogue:
        key = fields((yield Command(Effect.READ, ("KGET", self.name, "META"))) or [])
        if key.get(b"lease") == self._lease.id:
            yield Command(Effect.IDEMPOTENT, ("KDEL", self.name, "IFTS", key[b"timestamp"]))


class Election:
    """An election of one leader among its candidates, in arrival order.

    The leader holds the lock with the election's name and publishes its value in the key with that
    name. Both are attached to one lease, so they disappear together. Each campaign grants that lease,
    unless the election has the caller's. A leadership on such a lease must be released even after its loss.
    """

    def __init__(self, pool: RenewingPool, name: str, ttl: float, lease: Lease | None, label: str | None) -> None:
        self.name = name
        self.ttl = check_ttl(ttl) if lease is None else lease.ttl
        self._pool = pool
        self._lease = lease
        self._label = check_label(label)

    def campaign(
        self, value: Arg, timeout: float | None = None, *, cancel: Cancellation | None = None
    ) -> Pending[Leadership]:
        """Wait until this candidate leads, and publish value. Raise LockHeldError after the timeout."""
        return Pending(self._campaign(encode(value), deadline_after(timeout), cancel))

    async def _campaign(self, value: bytes, until: float | None, cancel: Cancellation | None) -> Leadership:
        if self._lease is not None:
            given = self._lease
            lock = Lock(self._pool, self.name, self.ttl, given, self._label)
            return await lock._acquire(until, cancel, lambda c, token: _LeadershipOnLease(c, token, given, value))
        with self._pool.acquisition(), cancellable(self._pool.lifetime, cancel) as wait:
            joined = False
            while True:
                try:
                    lease = await grant_lease(self._pool, self.ttl, wait, near=self.name)
                    joined = True
                    return await self._stand(lease, value, until, cancel)
                except LostError, UnavailableError, UncertainError:
                    wait.check()
                    if not joined or until is None or _clock.now() >= until:
                        raise
                # A candidate whose lease has ended joins the queue again, however long the outage is.
                await wait.wait(_REJOIN_PAUSE)

    async def _stand(self, lease: Lease, value: bytes, until: float | None, cancel: Cancellation | None) -> Leadership:
        try:
            lock = Lock(self._pool, self.name, self.ttl, lease, self._label)
            return await lock._acquire(until, cancel, lambda claim, token: Leadership(claim, token, lease, value))
        except BaseException:
            await lease._release_quietly(brief=True)
            raise

    async def leader(self) -> Entry | None:
        """Return the key that the leader has published, or None while there is no leader."""
        return await Keys(self._pool).get(self.name)

    async def observe(self, *, cancel: Cancellation | None = None) -> AsyncGenerator[Entry | None]:
        """Yield the current leader and then every change.

        An observer that falls behind the retained history continues with the current leader.
        """
        keys = Keys(self._pool)
        while True:
            with contextlib.suppress(CollectedError):
                at = await keys.timestamp()
                yield await keys.get(self.name, at=at)
                async with contextlib.aclosing(keys.watch(self.name, since=at, exact=True, cancel=cancel)) as commits:
                    async for commit in commits:
                        for change in commit.changes:
                            yield None if change.deleted else change
