"""The refusal of writes that a transaction's function would repeat.

If the function writes one of its transaction's names outside that transaction, the write commits at once and makes the
attempt conflict, so every further attempt would write again. One rule prevents that: if an attempt has used a name
through tx and has also written it outside, later attempts may not write it outside again. In doubt, a write is allowed.
"""

import asyncio
import contextlib
import itertools
import threading
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextvars import ContextVar
from typing import Any

from ._pool import Pool
from ._request import Arg, decode, encode

# The commands that have written their first argument unless their reply is nil or an empty array.
_WRITES = {"SET", "KSET", "MSET", "SETEX", "PSETEX", "GETSET", "APPEND", "INCR", "INCRBY", "INCRBYFLOAT", "DECR"}
_WRITES |= {"DECRBY", "HSET", "HMSET", "HINCRBY", "HINCRBYFLOAT", "LPUSH", "RPUSH", "LPOP", "RPOP", "LSET", "LMOVE"}
_WRITES |= {"RPOPLPUSH", "SPOP", "ZINCRBY", "ZPOPMIN", "ZPOPMAX", "XADD", "SEQNEXT"}
# A deletion bars no name. It is refused for a barred one, because "delete, then set" would otherwise lose the key.
_DELETIONS = {"KDEL", "DEL"}

_Name = tuple[str, bytes]  # "key" or "sequence", and the name

_running: ContextVar[tuple[Guard, ...]] = ContextVar("kahuna transactions", default=())


def _caller() -> object:
    """Identify the thread and task. A context alone does not, because new tasks inherit it."""
    try:
        return threading.get_ident(), asyncio.current_task()
    except RuntimeError:
        return threading.get_ident()


def _words(args: Sequence[Arg]) -> list[bytes]:
    return [encode(arg).upper() for arg in args]


def _uses(command: str, args: Sequence[Arg]) -> bool:
    """Report whether a command depends on the present state of a key or sequence."""
    historical = command == "KGET" and b"ASOF" in _words(args[1:])
    return not historical and not command.startswith(("LOCK", "UNLOCK", "LEASE"))


def _writes(command: str, args: Sequence[Arg]) -> bool:
    """Report whether a command is a known write whose repetition would change its name again."""
    if command == "SEQNEXT":
        return b"IDEM" not in _words(args[1:])
    if command in ("SET", "KSET"):
        options = _words(args[2:])
        creates = b"NX" in options or (b"IFREV", b"0") in itertools.pairwise(options)
        hides_failure = b"GET" in options and (b"IFEQ" in options or b"IFNE" in options)
        return not creates and not hides_failure
    return command in _WRITES


class Guard:
    """Records the names of one attempt, and checks its writes against the attempts whose functions have started it."""

    def __init__(self, pool: Pool, previous: Guard | None = None) -> None:
        self._pool = pool
        self._caller: object = None  # None unless the function is running
        self._outer = [guard for guard in _running.get() if guard._pool is pool and guard._caller == _caller()]
        self._used: set[_Name] = set()
        self._uncommitted: set[_Name] = set()
        self._written_outside: set[_Name] = set()
        self._barred: set[_Name] = set()
        if previous is not None:
            self._barred = previous._barred | (previous._used & previous._written_outside)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Mark the time in which the function runs."""
        self._caller = _caller()
        outer = _running.get()
        _running.set((*outer, self))
        try:
            yield
        finally:
            self._caller = None
            _running.set(outer)

    async def send(self, command: str, args: Sequence[Arg], send: Callable[[], Awaitable[Any]]) -> Any:
        """Call send for a command of the attempt, or raise RuntimeError if it would write a barred name."""
        if not args or not _uses(command, args):
            return await send()
        name = ("sequence" if command.startswith("SEQ") else "key", encode(args[0]))
        writes = _writes(command, args)
        barred = any(name in guard._barred for guard in self._outer)
        if barred and (writes or command in _DELETIONS):
            raise RuntimeError(
                f"an earlier attempt of the transaction used {name[0]} {decode(name[1])!r} and also wrote it outside; "
                "that write remains, and this one was refused; write through its tx, or after the transaction"
            )
        self._used.add(name)
        reply = await send()
        if writes and reply not in (None, []):
            self._uncommitted.add(name)
        return reply

    def record_commit(self) -> None:
        """Count the writes of the attempt as outside writes of the surrounding ones."""
        for guard in self._outer:
            guard._written_outside |= self._uncommitted


async def send_guarded(pool: Pool, command: str, args: Sequence[Arg], send: Callable[[], Awaitable[Any]]) -> Any:
    """Call send for a command that belongs to no transaction. It counts as a transaction of its own."""
    if not _running.get():
        return await send()
    guard = Guard(pool)
    reply = await guard.send(command, args, send)
    guard.record_commit()
    return reply
