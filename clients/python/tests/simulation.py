"""A fake clock and a scripted server, for tests that need neither a network nor real time."""

import asyncio
import collections
import dataclasses
import functools
import math
import selectors
import socket
import time
from collections.abc import Awaitable, Callable
from typing import Any
from unittest import mock

import kahuna
from kahuna._connection import BrokenError, Commands, Endpoint, OverdueError, ReplyError
from kahuna._resolver import Resolver
from kahuna._runtime import AsyncRuntime

SILENCE = object()  # as a reply: this command, and those behind it on the connection, get none


class _SkippingSelector(selectors.DefaultSelector):
    """Advances the clock instead of sleeping."""

    now = 1000.0

    def select(self, timeout: float | None = None) -> list[Any]:
        assert timeout is not None, "all tasks wait forever"
        self.now += timeout + 1e-9
        assert self.now < 100_000, "the test does not end"
        return []


@dataclasses.dataclass
class Call:
    """Commands that were sent together."""

    at: float
    connection: FakeConnection
    commands: list[list[str]]


class FakeConnection:
    def __init__(self, server: Server, address: str, peer: str) -> None:
        self.server = server
        self.address = address
        self.peer = peer
        self.open = True
        self.silent = False
        self.received = float("-inf")
        self._exchange: asyncio.Task[None] | None = None
        self.watches: dict[str, str] = {}  # the prefix of each tag
        self.events: list[list[Any]] = []  # for the next KWATCH READ
        self._input: collections.deque[list[str]] = collections.deque()  # the commands of send without a reply
        self._began = 0.0  # when the server began the first of them
        self._woken = AsyncRuntime().event()

    def _record(self, commands: Commands) -> Call:
        call = Call(time.monotonic(), self, [[arg.decode() for arg in command] for command in commands])
        self.server.calls.append(call)
        return call

    async def call(self, commands: Commands, timeout: float, replies: list[Any]) -> None:
        if not self.open:
            raise BrokenError("the request was interrupted")
        call = self._record(commands)
        self._exchange = asyncio.create_task(self._answer(call, replies, self._exchange))
        await asyncio.sleep(0)  # a pause of the client can come here, before the timeout begins
        await self.resume(timeout)

    async def resume(self, timeout: float) -> None:
        await asyncio.wait([self._exchange], timeout=timeout)
        if not self._exchange.done():
            raise OverdueError("no reply")
        if self._exchange.cancelled():
            raise BrokenError("no reply")
        self._exchange.result()

    def can_resume(self) -> bool:
        return self._exchange.done()

    async def _answer(self, call: Call, replies: list[Any], last: asyncio.Task[None] | None) -> None:
        if last is not None:
            await last
        self.server.answering = self
        answers = [SILENCE if self.silent else self.server.answer(command) for command in call.commands]
        if SILENCE in answers:  # a server may hold back the earlier replies too
            await asyncio.Event().wait()
        first = call.commands[0]
        blocked = int(first[first.index("WAIT") + 1]) / 1000 if "WAIT" in first and answers[0] is None else 0
        await asyncio.sleep(blocked + self.server.delays.get(" ".join(first[:2]), self.server.delay))
        replies += answers

    def send(self, commands: Commands) -> None:
        if not self._input:
            self._began = time.monotonic()
        self._input += self._record(commands).commands

    async def receive(self, timeout: float) -> list[Any]:
        if not self.open:
            raise BrokenError("the connection is closed")
        left = math.inf if self.silent or not self._input else self._due() - time.monotonic()
        if left > 0:
            self._woken = AsyncRuntime().event()
            await self._woken.wait(min(timeout, left))
            return []
        self._began = time.monotonic()
        return [self._answer_watch(self._input.popleft())]

    def _due(self) -> float:
        """Return the time of the next reply."""
        command = self._input[0]
        blocks = command[1] == "READ" and len(self._input) == 1 and not self.events
        blocked = int(command[2]) / 1000 if blocks else 0
        return self._began + self.server.delays.get(" ".join(command[:2]), 0) + blocked

    def _answer_watch(self, command: list[str]) -> Any:
        self.server.answering = self
        reply = self.server.answer(command)
        if isinstance(reply, ReplyError):
            return reply
        if command[1] == "ADD":
            self.watches[command[2]] = command[3]
            return int(command[-1]) if "SINCE" in command else Server.PRESENT
        if command[1] == "CANCEL":
            return int(self.watches.pop(command[2], None) is not None)
        events = self.events
        self.events = []
        return events

    def open_wakeup(self) -> bool:
        return True

    def close_wakeup(self) -> None:
        pass

    def wake(self) -> None:
        self._woken.set()

    def closed_by_server(self) -> bool:
        return False

    def interrupt(self) -> None:
        self.open = False
        self.wake()
        if self._exchange is not None:
            self._exchange.cancel()

    close = interrupt


class Server:
    """Grants and renews everything, unless script returns something else than NotImplemented."""

    TOKEN = 7
    LEASE = 42
    PRESENT = 100  # the position of a watch without SINCE

    def __init__(self, clock: _SkippingSelector) -> None:
        self.script: Callable[[list[str]], Any] = lambda _: NotImplemented
        self.delay = 0.001  # of each reply
        self.delays: dict[str, float] = {}  # replaces delay, by the first two words of a command
        self.calls: list[Call] = []
        self.connections: list[FakeConnection] = []
        self.names = {"all": ["10.0.0.1", "10.0.0.2", "10.0.0.3"], "second": ["10.0.0.2"]}  # others have the first
        self.lookups_hang = False
        self.answering: Any = None  # the connection of the command that script gets
        self.suspended = 0.0  # how long the client's machine has slept, with its timers stopped
        self._clock = clock

    def answer(self, command: list[str]) -> Any:
        if (reply := self.script(command)) is not NotImplemented:
            return ReplyError(reply) if isinstance(reply, str) else reply
        holder = [b"owner", b"app@host:1:ab", b"token", self.TOKEN, b"ttl-ms", 1500]
        replies = {
            "LOCK": self.TOKEN,
            "LOCKEXTEND": self.TOKEN,
            "LOCKINFO": [b"holders", [holder]],
            "LEASE GRANT": self.LEASE,
            "LEASE ADOPT": [b"holder", 9, b"ttl-ms", 6000],
            "LEASE REVOKE": 2,  # the lock and the key of a leader
            "KGET": None,
            "UNLOCK": int("TOKEN" in command),  # an unanswered LOCK is not granted
        }
        return replies.get(" ".join(command[:2]), replies.get(command[0], 1))

    def on(self, prefix: str, reply: Any, times: float = math.inf) -> None:
        """Answer the next commands that begin with some words. A str is an error reply."""
        words, previous = prefix.split(), self.script

        def script(command: list[str]) -> Any:
            nonlocal times
            if command[: len(words)] != words or times <= 0:
                return previous(command)
            times -= 1
            return reply

        self.script = script

    def received(self, prefix: str) -> list[list[str]]:
        words = prefix.split()
        return [command for call in self.calls for command in call.commands if command[: len(words)] == words]

    def notify(self, prefix: str, position: int, *, changed: bool = True, error: bytes | None = None) -> None:
        """Give the watches of a prefix an event. An error ends them."""
        page = [[position, prefix.encode(), 1, b"value"]] if changed and error is None else []
        for connection in self.connections:
            for tag in [tag for tag, watched in connection.watches.items() if watched == prefix]:
                connection.events.append([tag.encode(), position, page, error])
                connection.wake()
                if error:
                    del connection.watches[tag]

    def drop_connections(self) -> None:
        """Make the open connections silent, as a load balancer does that has forgotten them."""
        for connection in self.connections:
            connection.silent = True

    def pause_client(self, seconds: float) -> None:
        """Let time pass without running any task."""
        self._clock.now += seconds

    def fail_at(self, peers: list[str], reply: Any) -> None:
        """Give all commands at some IP addresses one reply."""
        self.script = lambda _: reply if self.answering.peer in peers else NotImplemented

    def connect(self, endpoint: Endpoint, resolver: Resolver, _: float) -> FakeConnection:
        self.connections.append(FakeConnection(self, endpoint.address, resolver.addresses[0]))
        return self.connections[-1]

    def getaddrinfo(self, host: str, *_: object) -> list[Any]:
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (ip, 0)) for ip in self.names.get(host, ["10.0.0.1"])]

    def offload(self, function: Callable[[], None]) -> Callable[[float], Awaitable[bool]]:
        ended = AsyncRuntime().event()
        if not self.lookups_hang:
            function()
            ended.set()
        return ended.wait


def simulated(test: Callable[[Any, kahuna.aio.Client, Server], Awaitable[None]]) -> Callable[[Any], None]:
    """Run a test method with a client of a scripted server, in virtual time."""

    async def run(case: Any, server: Server) -> None:
        async with kahuna.aio.Client(["first:1", "second:1"]) as client:
            await test(case, client, server)

    @functools.wraps(test, assigned=("__name__", "__doc__"))
    def wrapper(case: Any) -> None:
        clock = _SkippingSelector()
        server = Server(clock)
        with (
            mock.patch("time.monotonic", lambda: clock.now),
            mock.patch("kahuna._clock.now", lambda: clock.now + server.suspended),
            mock.patch("kahuna._grid.time_ns", lambda: int((clock.now + server.suspended) * 1e9)),
            mock.patch("socket.getaddrinfo", server.getaddrinfo),
            mock.patch.object(AsyncRuntime, "offload", server.offload),
            mock.patch.object(AsyncRuntime, "connection", server.connect),
            asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(clock)) as runner,
        ):
            runner.run(run(case, server))

    del wrapper.__wrapped__  # unittest must not take it for a coroutine function
    return wrapper
