"""The refusal of writes that a transaction's function would repeat.

If the function writes one of its transaction's keys outside that transaction, the write commits at once and makes the
attempt conflict. Later attempts must not change that key in this way again. In doubt, the guard allows a write.
"""

import asyncio
import contextlib
import inspect
import signal
import sys
import threading
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextvars import ContextVar
from types import FrameType
from typing import Any, NamedTuple

from ._pool import Pool
from ._request import Arg, Effect, Request, decode, encode, fields
from .errors import KahunaError

_QUOTED_BYTES = 128  # how much of a name an error reply shows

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


class _Name(NamedTuple):
    kind: str  # "key" or "sequence"
    text: bytes

    def is_named_by(self, error: str) -> bool:
        quoted = self.text[:_QUOTED_BYTES].decode(errors="replace").replace("\r", " ").replace("\n", " ")
        return error.startswith(f"CONFLICT {self.kind} '{quoted}' ")

    def refusal(self) -> RuntimeError:
        return RuntimeError(
            f"an earlier attempt wrote {self.kind} {decode(self.text)!r} outside its transaction and then conflicted; "
            "that write remains, and this repetition was refused; use its tx instead, or write after it has ended"
        )


def _candidates(commands: Sequence[Sequence[Arg]]) -> set[_Name]:
    """Return the names that commands may write each time that they run. Any argument may be a key."""
    names = set()
    for command, *args in commands:
        if command in ("SETNX", "MSETNX", "HSETNX"):
            continue
        if command != "SEQNEXT":
            names |= {_Name("key", encode(arg)) for arg in args}
        elif all(encode(option).upper() != b"IDEM" for option in args[1:]):
            names.add(_Name("sequence", encode(args[0])))
    return names


def _always_changes(command: Sequence[Arg]) -> bool:
    """Report whether a command is known to change its key each time that it runs."""
    if command[0] in ("SET", "KSET"):
        conditions = b"NX", b"IFEQ", b"IFNE", b"IFREV", b"IFTS"
        return not any(encode(option).upper() in conditions for option in command[3:])
    name = str(command[0])
    return name == "MSET" or name.startswith(("INCR", "DECR", "HINCR", "LPUSH", "RPUSH", "XADD", "SEQNEXT"))


def _kind_used_by(command: Sequence[Arg]) -> str | None:
    """Return the kind of the names whose present state a command may use."""
    name = str(command[0])
    historical = name == "KGET" and any(encode(option).upper() == b"ASOF" for option in command[2:])
    if historical or name.startswith(("LOCK", "UNLOCK", "LEASE")):
        return None
    return "sequence" if name.startswith("SEQ") else "key"


class _Write(NamedTuple):
    """A successful request outside the transaction."""

    names: set[_Name]
    position: int  # the number of the attempt's commands before it
    always_changes: bool
    commit: int | None = None  # the timestamp of a nested transaction, which may only have read its keys


class Guard:
    """Finds the outside writes that have made the attempts of one transaction conflict."""

    def __init__(self, pool: Pool) -> None:
        self.commands: list[Sequence[Arg]] = []  # those of the attempt
        self._outer = _enclosing(pool)
        self._pool = pool
        self._caller: object = None  # None unless the function is running
        self._start = 0
        self._writes: list[_Write] = []  # those of the attempt
        self._causes: set[_Name] = set()  # the names whose outside writes have caused a conflict
        self._early: set[_Name] = set()  # the causes that preceded their first use; they last for one attempt

    @contextlib.contextmanager
    def attempt(self, start: int) -> Iterator[None]:
        """Mark the time in which the function runs."""
        self.close()
        self._start = start
        self._caller = _caller()
        outer = _running.get()
        _running.set((*outer, self))
        try:
            yield
        finally:
            self._caller = None
            _running.set(outer)

    def close(self) -> None:
        """Forget the attempt. A task that the function has started keeps the guard in its context."""
        self.commands = []
        self._writes = []

    async def find_cause(self, error: str, pessimistic: bool) -> None:
        """Note the name in the attempt's error, if an outside write of it has caused that error."""
        self._causes -= self._early
        self._early = set()
        for write in self._writes:
            for name in write.names - self._causes:
                if name.is_named_by(error) and await self._invalidated(write, name, pessimistic):
                    self._causes.add(name)
                    if not await self._uses(self.commands[: write.position], name):
                        self._early.add(name)

    async def _invalidated(self, write: _Write, name: _Name, pessimistic: bool) -> bool:
        """Report whether a write has changed a name on which the attempt depends."""
        # A pessimistic attempt sees the writes that precede its lock. An early write with a condition may be a
        # repair that is safe to repeat, such as the refill of a bucket.
        counts_later_uses = write.always_changes and not pessimistic
        if not await self._uses(self.commands if counts_later_uses else self.commands[: write.position], name):
            return False
        if name.kind == "key" and not await self._version(name, self._start):
            return False
        if write.commit is None or name.kind == "sequence":
            return True
        return (await self._version(name, write.commit)).get(b"timestamp") == write.commit

    async def _uses(self, commands: Sequence[Sequence[Arg]], name: _Name) -> bool:
        """Report whether a name is a key of some command. It asks the server once for each command and position."""
        places = {
            (command[0], position): command
            for command in commands
            for position, arg in enumerate(command[1:])
            if encode(arg) == name.text and _kind_used_by(command) == name.kind
        }
        for (_, position), command in places.items():
            try:
                keys = await Request(self._pool).run(Effect.READ, "COMMAND", "GETKEYSANDFLAGS", *command)
                used = any(key == name.text for key, _ in keys)
            except KahunaError as error:
                used = position == 0 and str(error).startswith("NOPERM")
            if used:
                return True
        return False

    async def _version(self, key: _Name, at: int) -> dict[bytes, Any]:
        """Return the metadata of a key at a timestamp, or nothing if the key is missing or unreadable."""
        try:
            return fields(await Request(self._pool).run(Effect.READ, "KGET", key.text, "META", "ASOF", at) or [])
        except KahunaError:
            return {}

    async def _repeats(self, name: _Name, if_revision: Arg | None = None) -> bool:
        """Report whether a write would repeat a cause. One that creates its key or fails its condition does not."""
        if name not in self._causes:
            return False
        if name.kind == "sequence":
            return True
        version = await self._version(name, self._start)
        return bool(version) and if_revision in (None, version[b"revision"])

    async def check_commit(self, has_written: Callable[[bytes], Awaitable[bool]]) -> None:
        """Raise a refusal if the commit would repeat a write that has made a surrounding transaction conflict."""
        for guard in self._outer:
            for name in guard._causes & _candidates(self.commands):
                if await guard._repeats(name) and (name.kind == "sequence" or await has_written(name.text)):
                    raise name.refusal()

    def record_commit(self, timestamp: int) -> None:
        """Tell the surrounding transactions of the commit."""
        for guard in self._outer:
            changing = list(filter(_always_changes, self.commands))
            for commands, always_changes in (changing, True), (self.commands, False):
                guard._writes.append(_Write(_candidates(commands), len(guard.commands), always_changes, timestamp))


def _enclosing(pool: Pool) -> list[Guard]:
    guards = [guard for guard in _running.get() if guard._pool is pool and guard._caller == _caller()]
    # A signal handler runs in the function's thread, but no attempt repeats it.
    return [] if guards and _in_signal_handler() else guards


async def send_guarded(pool: Pool, effect: Effect, *args: Arg, request: Request | None = None) -> Any:
    """Send a KSET, KDEL or SEQNEXT that belongs to no transaction, or raise its refusal.

    IFREV must be the first option. A deletion is never a cause, but must not precede a write that will be refused.
    """
    guards = _enclosing(pool)
    name = _Name("sequence" if args[0] == "SEQNEXT" else "key", encode(args[1]))
    options = args[3:] if args[0] == "KSET" else args[2:]
    for guard in guards:
        if await guard._repeats(name, options[1] if options[:1] == ("IFREV",) else None):
            raise name.refusal()
    reply = await (request or Request(pool)).run(effect, *args)
    if reply is not None and args[0] != "KDEL":
        for guard in guards:
            guard._writes.append(_Write({name}, len(guard.commands), _always_changes(args)))
    return reply
