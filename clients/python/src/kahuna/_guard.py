"""The refusal of writes that a transaction's function would repeat.

If the function writes one of its transaction's keys outside that transaction, the write commits at once and makes the
attempt conflict. Each further attempt would do the same.
"""

import asyncio
import contextlib
import inspect
import itertools
import signal
import sys
import threading
from collections.abc import Iterator, Sequence
from contextvars import ContextVar
from types import FrameType

from ._pool import Pool
from ._request import Arg, Effect, Request, decode, encode
from .errors import ServerError

_Command = tuple[bytes, ...]

_running: ContextVar[tuple["Guard", ...]] = ContextVar("kahuna transactions", default=())


def _caller() -> object:
    """Identify the thread and task. A context alone does not, because new tasks inherit it."""
    try:
        return threading.get_ident(), asyncio.current_task()
    except RuntimeError:
        return threading.get_ident()


def _in_signal_handler() -> bool:
    """Report whether a function on the stack is a signal handler.

    A handler can be wrapped, or can have uninstalled itself. It then still has its caller's frame as an argument.
    """
    handlers = {getattr(signal.getsignal(number), "__code__", None) for number in signal.valid_signals()}
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and frame.f_back is not None:
        names, rest, _, values = inspect.getargvalues(frame)
        arguments = [values.get(name) for name in names]
        if rest is not None and isinstance(values.get(rest), tuple):
            arguments += values[rest]
        if frame.f_code in handlers or id(frame.f_back) in map(id, arguments):
            return True
        frame = frame.f_back
    return False


def _concerns_locks(command: _Command) -> bool:
    return command[0].startswith((b"LOCK", b"UNLOCK", b"LEASE"))


def _concerns_sequence(command: _Command) -> bool:
    return command[0].startswith(b"SEQ")


def _has_option(command: _Command, option: bytes, first: int) -> bool:
    return any(arg.upper() == option for arg in command[first:])


def _takes_effect_once(command: _Command) -> bool:
    if command[0] in (b"SET", b"KSET"):
        options = [arg.upper() for arg in command[3:]]
        return b"NX" in options or (b"IFREV", b"0") in itertools.pairwise(options)
    if command[0] == b"SEQNEXT":
        return _has_option(command, b"IDEM", 2)
    if command[0] == b"GETEX":
        return not command[2:]
    return command[0] in (b"SETNX", b"MSETNX", b"HSETNX", b"SEQCREATE")


def _always_changes(command: _Command) -> bool:
    if command[0] in (b"SET", b"KSET"):
        return not any(_has_option(command, option, 3) for option in (b"IFEQ", b"IFNE", b"IFREV", b"IFTS"))
    return command[0].startswith((b"INCR", b"DECR", b"HINCR", b"MSET", b"LPUSH", b"RPUSH", b"XADD", b"SEQNEXT"))


async def _keys_of(pool: Pool, command: _Command) -> list[tuple[bytes, bool]]:
    """Return the keys of a command, and whether it may write each."""
    if command[0] not in (b"KGET", b"KSET", b"KDEL"):
        try:
            keys = await Request(pool).run(Effect.READ, "COMMAND", "GETKEYSANDFLAGS", *command)
            return [(key, b"RO" not in flags) for key, flags in keys]
        except ServerError as error:
            if "no permission" not in str(error):  # the command has no keys
                return []
    return [(command[1], command[0] in (b"KSET", b"KDEL"))]


class _Usage:
    """The commands of one attempt. It asks for the keys of a command only if an argument recurs."""

    def __init__(self, pool: Pool) -> None:
        self.pool = pool
        self.unindexed: list[_Command] = []
        # For each argument, one command for each name and position with which it has occurred.
        self._by_argument: dict[bytes, dict[tuple[bytes, int], _Command]] = {}
        self._keys: dict[int, dict[bytes, bool]] = {}  # by the id of such a command

    async def written_by(self, command: _Command) -> list[bytes]:
        """Return the used keys or sequences that another command may write."""
        while self.unindexed:
            used = self.unindexed.pop()
            for position, arg in enumerate(used[1:]):
                self._by_argument.setdefault(arg, {}).setdefault((used[0], position), used)
        if self._by_argument.keys().isdisjoint(command[1:]):
            return []
        keys = await _keys_of(self.pool, command)
        return [name for name, written in keys if written and await self._has(name, _concerns_sequence(command))]

    async def _has(self, name: bytes, sequence: bool) -> bool:
        for used in list(self._by_argument.get(name, {}).values()):
            if id(used) not in self._keys:
                self._keys[id(used)] = dict(await _keys_of(self.pool, used))
            if _concerns_sequence(used) == sequence and name in self._keys[id(used)]:
                return True
        return False


class Guard:
    """Compares the attempts of one transaction with the commands that its function sends around it."""

    def __init__(self, pool: Pool) -> None:
        self.outer = _enclosing(pool)
        self._pool = pool
        self._caller: object = None  # None unless the function is running
        self._start = 0
        self._usage = _Usage(pool)
        self._outside: list[_Command] = []  # this attempt's certain writes outside the transaction

    @contextlib.contextmanager
    def attempt(self, start: int) -> Iterator[None]:
        """Mark the time in which the function runs."""
        self._start = start
        self._caller = _caller()
        outer = _running.get()
        _running.set((*outer, self))
        try:
            yield
        finally:
            self._caller = None
            _running.set(outer)

    def record(self, args: Sequence[Arg]) -> None:
        """Note a command of the transaction."""
        command = tuple(map(encode, args))
        historical = command[0] == b"KGET" and _has_option(command, b"ASOF", 2)
        if not historical and not _concerns_locks(command):
            self._usage.unindexed.append(command)

    def close(self) -> None:
        """Forget the commands. A task that the function has started keeps the guard in its context."""
        self._usage = _Usage(self._pool)
        self._outside = []

    async def prepare_retry(self, optimistic_conflict: bool) -> None:
        """Find the writes that preceded their key's first use, and make the next attempt refuse them."""
        usage, outside = self._usage, self._outside if optimistic_conflict else []
        self.close()
        for command in outside:
            for name in await self._existing(usage, command):
                self.record(("SEQGET" if _concerns_sequence(command) else "KGET", name))

    async def _existing(self, usage: _Usage, command: _Command) -> list[bytes]:
        """Return the result of written_by, without the keys that were missing when the attempt began."""
        names = await usage.written_by(command)
        return [name for name in names if _concerns_sequence(command) or await self._existed(name)]

    async def _existed(self, key: bytes) -> bool:
        try:
            return await Request(self._pool).run(Effect.READ, "KGET", key, "META", "ASOF", self._start) is not None
        except ServerError:
            return True

    async def _conflicts(self, command: _Command) -> list[bytes]:
        if self._caller is None or _concerns_locks(command) or _takes_effect_once(command):
            return []
        if _always_changes(command):
            self._outside.append(command)
        return await self._existing(self._usage, command)


def _enclosing(pool: Pool) -> list[Guard]:
    return [guard for guard in _running.get() if guard._pool is pool and guard._caller == _caller()]


async def conflicting_keys(guards: list[Guard], args: Sequence[Arg]) -> list[bytes]:
    """Return the keys that a command must not write, because the transactions around it have used them."""
    keys = [key for guard in guards for key in await guard._conflicts(tuple(map(encode, args)))]
    # A signal handler runs in the function's thread, but no attempt repeats it.
    return [] if keys and _in_signal_handler() else keys


def refusal(key: bytes) -> RuntimeError:
    return RuntimeError(
        f"the surrounding transaction uses {decode(key)!r}, so this write could conflict with each of its attempts; "
        "use its tx instead, or write after it has ended"
    )


async def check_write(pool: Pool, *args: Arg) -> None:
    """Raise the refusal of a command that belongs to no transaction, if it has one."""
    if keys := await conflicting_keys(_enclosing(pool), args):
        raise refusal(keys[0])
