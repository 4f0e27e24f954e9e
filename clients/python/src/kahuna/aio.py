"""The Kahuna client for asyncio. The errors and the result types are in package kahuna."""

from typing import Any, Self

from ._election import Election, Leadership
from ._keys import Keys
from ._locks import Hold, Lock, RWLock
from ._pool import Pool
from ._renewal import TTL_DEFAULT, Lease, Pending, check_ttl, grant_lease
from ._runtime import AsyncRuntime, Runtime
from ._sequence import Sequence

__all__ = ["Client", "Election", "Hold", "Leadership", "Lease", "Lock", "RWLock", "Sequence"]


class Client(Keys):
    """A client for the tasks of one event loop. It connects on first use and fails over.

    addresses is one address or a list of them. Each is HOST:PORT, a redis:// or rediss:// URL, or a
    redis.asyncio.Redis whose connection settings are copied. options are those of redis-py, such as
    username, password, db and ssl. A request is retried for timeout seconds.
    """

    _runtime: type[Runtime] = AsyncRuntime

    def __init__(self, addresses: Any = "127.0.0.1:6379", *, timeout: float = 10.0, **options: Any) -> None:
        super().__init__(Pool(self._runtime(), addresses, timeout, options))

    def mutex(self, name: str, *, ttl: float = TTL_DEFAULT, lease: Lease | None = None) -> Lock:
        """Return an exclusive lock. A hold outlives its process by ttl seconds, or ends with the lease."""
        return Lock(self._pool, name, ttl, lease)

    def rwlock(self, name: str, *, ttl: float = TTL_DEFAULT, lease: Lease | None = None) -> RWLock:
        """Return a read-write lock."""
        return RWLock(self._pool, name, ttl, lease)

    def semaphore(self, name: str, permits: int, *, ttl: float = TTL_DEFAULT, lease: Lease | None = None) -> Lock:
        """Return a lock for up to permits holders. All its users must pass the same number."""
        if permits < 1:
            raise ValueError(f"semaphore {name!r} has {permits} permits; it needs at least 1")
        return Lock(self._pool, name, ttl, lease, ["PERMITS", permits])

    def lease(self, ttl: float = TTL_DEFAULT) -> Pending[Lease]:
        """Grant a lease that outlives this process by ttl seconds."""
        return Pending(grant_lease(self._pool, check_ttl(ttl)))

    def election(self, name: str, *, ttl: float = TTL_DEFAULT) -> Election:
        """Return an election in which a dead leader stays elected for ttl seconds."""
        return Election(self._pool, name, ttl)

    def sequence(self, name: str) -> Sequence:
        """Return a sequence."""
        return Sequence(self._pool, name)

    async def close(self) -> None:
        """Interrupt all requests and stop all renewals. What was not released expires on the server."""
        await self._pool.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
