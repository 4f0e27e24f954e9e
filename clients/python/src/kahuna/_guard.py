"""The refusal of writes that a transaction's function would repeat.

If the function writes one of its transaction's keys outside that transaction, the write commits at once and makes the
attempt conflict. Each further attempt would do the same.
"""

import asyncio
import contextlib
import itertools
import threading
from collections.abc import Iterator, Sequence
from contextvars import ContextVar

from ._pool import Pool
from ._request import Arg, Effect, Request, decode, encode
from .errors import ServerError

_Command = list[bytes]

_running: ContextVar[tuple["Guard", ...]] = ContextVar("kahuna transactions", default=())


def _caller() -> object:
    """Identify the thread and task. A context alone does not, because new tasks inherit it."""
    try:
        return threading.get_ident(), asyncio.current_task()
    except RuntimeError:
        return threading.get_ident()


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
    return command[0] in (b"SETNX", b"MSETNX", b"HSETNX", b"SEQCREATE")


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


class Guard:
    """What the attempts of one transaction have used. It asks for the keys of a command only if an argument recurs."""

    def __init__(self, pool: Pool) -> None:
        self._pool = pool
        self._caller: object = None  # None unless the function is running
        self._start = 0
        self._bypassed = False  # whether this attempt's function has sent a command around the transaction
        # For each argument, one command for each name and position with which it has occurred.
        self._commands: dict[bytes, dict[tuple[bytes, int], _Command]] = {}

    @contextlib.contextmanager
    def attempt(self, start: int, pessimistic: bool) -> Iterator[None]:
        """Mark the time in which the function runs."""
        # A write before the key's first use makes an optimistic attempt conflict too. Only the next one can refuse it.
        if pessimistic or not self._bypassed:
            self._commands = {}
        self._bypassed = False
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
        command = [encode(arg) for arg in args]
        historical = command[0] == b"KGET" and _has_option(command, b"ASOF", 2)
        if not historical and not _concerns_locks(command):
            for position, arg in enumerate(command[1:]):
                self._commands.setdefault(arg, {})[command[0], position] = command

    async def _has_used(self, name: bytes, sequence: bool) -> bool:
        for command in list(self._commands.get(name, {}).values()):
            if _concerns_sequence(command) == sequence and name in dict(await _keys_of(self._pool, command)):
                return True
        return False

    async def _was_missing(self, key: bytes) -> bool:
        try:
            return await Request(self._pool).run(Effect.READ, "KGET", key, "META", "ASOF", self._start) is None
        except ServerError:
            return False

    async def _conflicts(self, command: _Command) -> list[bytes]:
        self._bypassed = True
        if _concerns_locks(command) or _takes_effect_once(command) or self._commands.keys().isdisjoint(command[1:]):
            return []
        sequence = _concerns_sequence(command)
        return [
            name
            for name, written in await _keys_of(self._pool, command)
            if written and await self._has_used(name, sequence) and (sequence or not await self._was_missing(name))
        ]


async def conflicting_keys(pool: Pool, args: Sequence[Arg], own: Guard | None = None) -> list[bytes]:
    """Return the keys that a command must not write, because a transaction around it, or around own, has used them."""
    keys: list[bytes] = []
    for guard in _running.get():
        if guard is own:
            break
        if guard._pool is pool and guard._caller == _caller():
            keys += await guard._conflicts([encode(arg) for arg in args])
    return keys


def refusal(key: bytes) -> RuntimeError:
    return RuntimeError(
        f"the surrounding transaction uses {decode(key)!r}, so each of its attempts would repeat this write; "
        "use its tx instead"
    )


async def check_write(pool: Pool, *args: Arg) -> None:
    """Raise the refusal of a command that belongs to no transaction, if it has one."""
    if keys := await conflicting_keys(pool, args):
        raise refusal(keys[0])
