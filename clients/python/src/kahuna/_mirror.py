"""A local copy of the keys with a prefix."""

import contextlib
import inspect
import math
import random
from collections.abc import Awaitable, Callable
from typing import Self

from . import _clock
from ._keys import Commit, Entry, Keys, list_keys
from ._lifetime import Cancellation, Lifetime
from ._pool import Pool
from ._renewal import log
from ._request import Effect, Request, encode
from .errors import ClosedError, KahunaError, LostError, UnavailableError

# The longest time between two questions whether the copy is current. The reply to an idle watch does not answer that,
# because it involves no other node.
_CONFIRM_INTERVAL = 3.0
# The longest pause before another listing.
_LIST_PAUSE = 1.0


def _jittered(pause: float) -> float:
    return random.uniform(pause / 2, pause)


class Mirror:
    """A local copy of the keys with a prefix, which changes one whole commit at a time.

    Reads never wait for a server. The mirror lists the keys again whenever it cannot follow their changes: after it has
    fallen behind the history, and after the cluster was restored, recreated or replaced.
    """

    def __init__(self, keys: Keys, pool: Pool, prefix: str, on_change: Callable[[Mirror], object] | None) -> None:
        self._keys = keys
        self._pool = pool
        self._prefix = prefix
        self._on_change = on_change
        self._scope = Lifetime(pool.runtime, pool.lifetime)
        self._cluster = pool.cluster.lifetime  # that of the last listing
        # Readers need no mutex, because update and copy are atomic. None is a deletion by the last commit.
        self._entries: dict[str, Entry | None] = {}
        self._applied = 0  # the timestamp of the last listing or commit
        self._unchanged = (0, 0)  # two timestamps between which the keys have not changed
        self._goal = (math.inf, 0.0)  # a timestamp, and when it was requested; a later commit confirms that time
        self._followed = self._confirmed = -math.inf  # the last times at which each task has found the copy current
        self._failure: tuple[float, KahunaError | None] = (-math.inf, None)

    def get(self, key: str) -> Entry | None:
        """Return a key as snapshot does, or None if it does not exist."""
        return self._own_entries().get(key)

    def entries(self) -> list[Entry]:
        """Return all keys in order. Unlike several calls of get, it never mixes two commits."""
        present = [entry for entry in self._own_entries().copy().values() if entry is not None]
        return sorted(present, key=lambda entry: encode(entry.key))

    @property
    def age(self) -> float:
        """The seconds since a server last confirmed that the copy is current. The copy has every older change."""
        return _clock.now() - max(self._followed, self._confirmed)

    @property
    def error(self) -> KahunaError | None:
        """The last error since that confirmation, or None."""
        at, error = self._failure
        return error if at > max(self._followed, self._confirmed) else None

    def close(self) -> None:
        """Stop following the keys. The copy stays readable."""
        self._scope.end(ClosedError("the mirror is closed"))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def _own_entries(self) -> dict[str, Entry | None]:
        if self._scope.inherited:  # the copy would never change
            raise LostError(f"the mirror of {self._prefix!r} belongs to the parent process; open one after the fork")
        return self._entries

    async def _open(self) -> Self:
        try:
            await self._list()
            await self._confirm()  # the user may lack the permission for the feed
            self._changed()
            if not all(self._pool.runtime.spawn(work) for work in (self._follow, self._keep_confirming)):
                raise UnavailableError(f"cannot start a thread for the mirror of {self._prefix!r}")
        except BaseException:
            self.close()
            raise
        return self

    async def _list(self) -> None:
        began = _clock.now()
        snapshot, cluster = await list_keys(self._pool, self._scope, self._prefix)
        self._entries = {entry.key: entry for entry in snapshot.entries}
        self._applied, self._goal, self._followed = snapshot.timestamp, (math.inf, 0.0), began
        self._cluster = cluster

    async def _follow(self) -> None:
        listed = True
        while True:
            try:
                if not listed:
                    await self._list()
                    self._changed()
                await self._watch()
            except KahunaError as error:
                self._fail(error)
            listed = False
            if await self._scope.wait(_jittered(_LIST_PAUSE)) is not None:
                return

    async def _watch(self) -> None:
        """Apply commits until one lacks a value, as that of a NOREV key does that has been replaced since."""
        cancel = Cancellation()
        watch = self._keys.watch(self._prefix, since=self._applied, cancel=cancel)
        async with contextlib.aclosing(watch) as commits, contextlib.AsyncExitStack() as stack:
            for lifetime in self._scope, self._cluster:
                stack.callback(lifetime.on_end(lambda _: cancel.cancel()))
            async for commit in commits:
                self._cluster.check()
                valueless = [change.key for change in commit.changes if change.value is None and not change.deleted]
                if not all(map(self._is_collection, valueless)):
                    return
                self._apply(commit)
                self._changed()

    def _is_collection(self, key: str) -> bool:
        entry = self._entries.get(key)
        return entry is not None and entry.value is None

    def _apply(self, commit: Commit) -> None:
        changes = {c.key: None if c.deleted else Entry(c.key, c.value, c.revision) for c in commit.changes}
        self._entries.update(changes)
        for key, entry in changes.items():
            if entry is None:
                del self._entries[key]
        self._applied = commit.timestamp
        goal, requested = self._goal
        if commit.timestamp > goal:
            self._followed = max(self._followed, requested)

    async def _keep_confirming(self) -> None:
        began = _clock.now()
        while await self._scope.wait(began + _jittered(_CONFIRM_INTERVAL) - _clock.now()) is None:
            began = _clock.now()
            try:
                await self._confirm()
            except KahunaError as error:
                self._fail(error)

    async def _confirm(self) -> None:
        """Ask whether the copy lacks a change. Under steady writes it always does, and a goal is set instead."""
        began, cluster, applied = _clock.now(), self._cluster, self._applied
        since = self._unchanged[1] if self._unchanged[0] == applied else applied
        query = ("KCHANGES", self._prefix, "SINCE", since, "COUNT", "1", "KEYSONLY")
        position, page = await Request(self._pool, self._scope).run(Effect.READ, *query)
        cluster.check()
        if page:
            self._goal = (await Request(self._pool, self._scope).run(Effect.READ, "TIMESTAMP"), began)
        else:
            self._unchanged = (applied, position)  # an idle position would fall behind the history
            self._confirmed = began

    def _fail(self, error: KahunaError) -> None:
        if self._scope.error() is None:
            self._failure = (_clock.now(), error)

    def _changed(self) -> None:
        if self._on_change is None:
            return
        try:
            result = self._on_change(self)
            if inspect.isawaitable(result):
                self._pool.runtime.run_callback(self._await_callback(result))
        except Exception:
            log.exception("the on_change callback of the mirror of %r failed", self._prefix)

    async def _await_callback(self, result: Awaitable[object]) -> None:
        try:
            await result
        except Exception:
            log.exception("the on_change callback of the mirror of %r failed", self._prefix)
