"""How long a release runs, and how long its caller waits for it."""

import contextlib
from collections.abc import Awaitable, Callable, Iterator

from . import _clock
from ._lifetime import Lifetime
from ._pool import Pool
from ._runtime import Runtime
from .errors import UnavailableError, UncertainError

# The bounds of the time that a release has to find a server. In between, the remaining lease applies.
RELEASE_MAX = 2.0
RELEASE_MIN = 0.2


@contextlib.contextmanager
def release_scope(pool: Pool, process: Lifetime, timeout: float) -> Iterator[Lifetime]:
    """Provide the lifetime of a release. It ends when the client is closed, but not before the timeout."""
    scope = Lifetime(pool.runtime, process)
    earliest = _clock.now() + timeout
    ended = UnavailableError(f"the client is closed, and no server accepted the release within {timeout:.1f} s")

    async def expire() -> None:
        await scope.wait(earliest - _clock.now())
        scope.end(ended)

    unwatch = pool.lifetime.on_end(lambda _: pool.runtime.spawn(expire))
    try:
        yield scope
    finally:
        unwatch()
        scope.end(ended)


async def release_briefly(runtime: Runtime, release: Callable[[float], Awaitable[bool]], timeout: float) -> bool:
    """Return release(timeout). After the timeout, raise UncertainError and let it go on in the background."""
    result: bool | Exception = UncertainError(
        f"the release is not confirmed after {timeout:.1f} s, and may still take effect"
    )
    ended = runtime.event()

    async def run() -> None:
        nonlocal result
        try:
            result = await release(timeout)
        except Exception as error:
            result = error
        ended.set()

    if not runtime.spawn(run):
        return await release(timeout)
    await ended.wait(timeout)
    if isinstance(result, Exception):
        raise result
    return result
