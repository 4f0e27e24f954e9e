"""Connections, failover and retries."""

import contextlib
import enum
import math
import os
import random
import socket
import threading
import time
import urllib.parse
import weakref
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import redis

from ._lifetime import Lifetime
from ._runtime import Connection, Runtime
from .errors import ClosedError, CollectedError, KahunaError, LostError, ServerError, UnavailableError, UncertainError

Arg = str | bytes | int

CALL_TIMEOUT = 6.0  # for one reply; a server replies within 5 s even without a quorum
WAIT_MAX = 12 * 3600.0  # longer waits are split, because servers accept at most a day
_SECONDS_PER_BYTE = 8 / (1 << 20)  # the additional time that a server gives a large request
_PROBE_TIMEOUT = 2.0  # to connect and get the reply to PING, if there is another address to try
_IDLE_TRUSTED = 0.5  # how long after its last reply a connection is used without a PING first
_ALIVE_INTERVAL = 3.0  # between checks of a server at which requests wait
_IDLE_MAX = 64
_RESERVED_MAX = 8
_PAUSE_FIRST = 0.02
_PAUSE_MAX = 1.0
# These end a wait within about 20 s if the server's machine has forgotten the connection.
_KEEPALIVE = {
    getattr(socket, name): value
    for name, value in (("TCP_KEEPIDLE", 5), ("TCP_KEEPINTVL", 5), ("TCP_KEEPCNT", 3))
    if hasattr(socket, name)
}

# redis-py removes the first word from the errors that it has a class for.
_PREFIXES = {
    "TryAgainError": "TRYAGAIN ",
    "ClusterDownError": "CLUSTERDOWN ",
    "MasterDownError": "MASTERDOWN ",
    "BusyLoadingError": "LOADING ",
    "NoPermissionError": "NOPERM ",
    "AuthenticationError": "",
}
_TOO_MANY_CLIENTS = "max number of clients reached"
_TEMPORARY = ("TRYAGAIN", "CLUSTERDOWN", "MASTERDOWN", "LOADING", _TOO_MANY_CLIENTS)
_UNSUPPORTED = ("wrong number of arguments", "syntax error", "requires cluster version")
_UNSUPPORTED_RECHECK = 60.0  # how long an option is left out after a server has refused it


def encode(arg: Arg) -> bytes:
    if isinstance(arg, str):
        return arg.encode(errors="surrogateescape")
    if isinstance(arg, bytes):
        return arg
    if isinstance(arg, int) and not isinstance(arg, bool):
        return b"%d" % arg
    raise TypeError(f"cannot send a value of type {type(arg).__name__}; convert it to str, bytes or int")


def decode(name: bytes) -> str:
    """Decode a name so that encode restores it, even if it is not UTF-8."""
    return name.decode(errors="surrogateescape")


def fields(reply: list[Any]) -> dict[bytes, Any]:
    """Convert a map, which RESP2 sends as a flat array."""
    return dict(zip(reply[::2], reply[1::2], strict=True))


def millis(seconds: float) -> int:
    return math.ceil(seconds * 1000)


def _error_reply(error: Exception) -> str | None:
    """Return the text of an error reply, or None if the connection failed."""
    name = type(error).__name__
    if name in _PREFIXES or isinstance(error, redis.ResponseError) or str(error) == _TOO_MANY_CLIENTS:
        return _PREFIXES.get(name, "") + str(error)
    return None


def _classify(address: str, error: Exception, sent: bool) -> KahunaError:
    """Convert an error of redis-py. sent is whether the request may have reached the server."""
    text = _error_reply(error)
    if text is None:
        return (UncertainError if sent else UnavailableError)(f"{address} did not answer: {error}")
    if text.startswith("UNCERTAIN"):
        return UncertainError(f"{address}: {text}")
    if text.startswith(_TEMPORARY):
        return UnavailableError(f"{address}: {text}")
    if text.startswith("lease ") and " has ended" in text:
        return LostError(text)
    if text.startswith("the ") and "was collected" in text:
        return CollectedError(text)
    return ServerError(text)


@dataclass(eq=False)
class _Link:
    """A connection and what the pool knows about it."""

    connection: Connection
    reusable: bool  # false if its socket timeout is too short for requests other than renewals
    replied: float = -math.inf


@dataclass(eq=False)
class _Server:
    connection_class: Any
    settings: dict[str, Any]
    idle: list[_Link] = field(default_factory=list)
    reserved: list[_Link] = field(default_factory=list)  # for renewals and releases only
    busy: set[_Link] = field(default_factory=set)
    waiting: set[_Link] = field(default_factory=set)  # the busy links whose requests block
    monitored: bool = False

    @property
    def address(self) -> str:
        return f"{self.settings.get('host')}:{self.settings.get('port', 6379)}"


def _server(runtime: Runtime, address: Any, options: dict[str, Any]) -> _Server:
    """Let redis-py interpret an address and its options. This opens no connection."""
    if isinstance(address, str) and "://" in address:
        template = runtime.redis_class.from_url(address, **options)
    elif isinstance(address, str):
        parts = urllib.parse.urlsplit("//" + address)
        if not parts.hostname or not parts.port or "," in address:
            raise ValueError(f"the address {address!r} is neither HOST:PORT nor a URL; pass several as a list")
        template = runtime.redis_class(host=parts.hostname, port=parts.port, **options)
    elif isinstance(address, runtime.redis_class) and not options:
        template = address
    else:
        expected = f"{runtime.redis_class.__module__}.Redis"
        raise TypeError(f"an address must be a str, or a {expected} without further options; got {type(address)}")
    pool = template.connection_pool
    # This package decides about retries, timeouts and the form of replies.
    dropped = ("retry", "health_check", "maint_", "orig_", "oss_cluster_")
    settings = {name: value for name, value in pool.connection_kwargs.items() if not name.startswith(dropped)}
    settings["decode_responses"] = False
    settings["socket_keepalive"] = True
    settings["socket_keepalive_options"] = settings.get("socket_keepalive_options") or _KEEPALIVE
    if redis.VERSION[0] >= 5:
        settings["protocol"] = 2
    pool.connection_class(**settings)  # rejects an unknown option now
    return _Server(pool.connection_class, settings)


class Pool:
    """The connections of a client. Each request in flight has its own.

    Waiters, in this process or in others, can use up the connections that a server accepts. So the
    connection on which a lock or lease was granted is reserved for renewals and releases.
    """

    def __init__(self, runtime: Runtime, addresses: Any, timeout: float, options: dict[str, Any]) -> None:
        addresses = addresses if isinstance(addresses, list | tuple) else [addresses]
        if not addresses:
            raise ValueError("the list of addresses is empty; give at least one HOST:PORT")
        if not timeout > 0:
            raise ValueError(f"the timeout is {timeout}; give a positive number of seconds")
        self.runtime = runtime
        self.timeout = timeout
        self.servers = [_server(runtime, address, options) for address in addresses]
        self.current = 0  # the index of the server that new requests try first
        self.probe_timeout = _PROBE_TIMEOUT if len(addresses) > 1 else CALL_TIMEOUT
        self.refused: dict[Arg, float] = {}  # when a server last refused a command's new options
        self.lifetime = Lifetime(runtime)
        self._closed = False
        # It guards the links of all servers, and is reentrant because a signal handler may call close.
        self._mutex = threading.RLock()
        _pools.add(self)

    def after_fork(self) -> None:
        """Give a forked child its own connections and lifetime."""
        if self._closed:
            return
        self._mutex = threading.RLock()
        self.lifetime = Lifetime(self.runtime)
        inherited = self.servers
        self.servers = [_Server(server.connection_class, server.settings) for server in inherited]
        for server in inherited:
            for link in [*server.idle, *server.reserved, *server.busy]:
                link.connection.close()

    async def close(self) -> None:
        self._closed = True
        self.lifetime.end(ClosedError("the client is closed; its locks and leases are no longer renewed"))
        with self._mutex:
            for server in self.servers:
                for link in server.busy:
                    link.connection.interrupt()
                self._close_all(server.idle)
                self._close_all(server.reserved)
        await self.runtime.join()

    @staticmethod
    def _close_all(links: list[_Link]) -> None:
        while links:
            links.pop().connection.close()

    def take(self, server: _Server, holder: bool, timeout: float) -> _Link:
        """Return a link for one request. A new one is not connected yet."""
        with self._mutex:
            self.lifetime.check()
            if holder and server.reserved:
                link = server.reserved.pop()
            elif server.idle:
                link = server.idle.pop()
            else:
                settings = server.settings | {"socket_timeout": timeout, "socket_connect_timeout": timeout}
                link = _Link(self.runtime.connection(server.connection_class(**settings)), timeout >= _PROBE_TIMEOUT)
            server.busy.add(link)
            return link

    def put(self, server: _Server, link: _Link, reserved_max: int) -> None:
        """Take back a working link. It is reserved if reserved_max, the number to keep, is positive."""
        with self._mutex:
            server.busy.discard(link)
            server.waiting.discard(link)
            spare = [link]
            if reserved_max > 0 and not self._closed:
                server.reserved.append(link)
                spare = server.reserved[:-reserved_max]
                del server.reserved[:-reserved_max]
            for link in spare:
                if link.reusable and len(server.idle) < _IDLE_MAX and not self._closed:
                    server.idle.append(link)
                else:
                    link.connection.close()

    def drop(self, server: _Server, link: _Link, broken: bool) -> None:
        """Close a link. If it broke, the server's idle links have probably done so too."""
        with self._mutex:
            server.busy.discard(link)
            server.waiting.discard(link)
            if broken:
                link.connection.close()
                self._close_all(server.idle)
            else:
                link.connection.abandon()

    def monitor(self, server: _Server, link: _Link) -> None:
        """Interrupt the blocking request of a link if its server stops responding.

        The connection alone does not reveal a frozen server, because its kernel keeps the socket open.
        """
        with self._mutex:
            server.waiting.add(link)
            if not server.monitored:
                server.monitored = True
                self.runtime.spawn(self._monitor(server, self.lifetime))

    async def _monitor(self, server: _Server, lifetime: Lifetime) -> None:
        while await lifetime.wait(_ALIVE_INTERVAL) is None:
            with self._mutex:
                waiting = set(server.waiting)
                if not waiting:
                    server.monitored = False
                    return
            with contextlib.suppress(ClosedError):
                if await self._silent(server):
                    with self._mutex:
                        for link in waiting & server.waiting:
                            link.connection.interrupt()

    async def _silent(self, server: _Server) -> bool:
        """Report whether a server sends no reply to PING. An error reply counts as a reply."""
        deadline = time.monotonic() + CALL_TIMEOUT
        for _ in range(2):  # the first connection may have broken while it was idle
            if (left := deadline - time.monotonic()) <= 0:
                break
            link = self.take(server, False, left)
            try:
                await link.connection.call([b"PING"], left)
            except Exception as error:
                self.drop(server, link, broken=True)
                if _error_reply(error) is not None:
                    return False
            else:
                self.put(server, link, 0)
                return False
        return True


_pools: "weakref.WeakSet[Pool]" = weakref.WeakSet()


def _after_fork() -> None:
    for pool in list(_pools):
        pool.after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)


class Effect(enum.Enum):
    """What a command does, which decides whether it is repeated when its outcome is unknown."""

    READ = enum.auto()
    IDEMPOTENT = enum.auto()
    GRANT = enum.auto()  # idempotent, and its connection is reserved after a reply other than nil
    WRITE = enum.auto()  # never repeated if it may have taken effect


class Request:
    """Sends commands for one caller. After a failure it continues at the next server."""

    def __init__(self, pool: Pool, scope: Lifetime | None = None, *, holder: bool = False) -> None:
        self.pool = pool
        self.scope = scope or pool.lifetime  # no attempt starts after its end
        self.holder = holder  # whether the request may use reserved connections
        self.sent = 0.0  # when the last attempt was sent
        self.unanswered = False  # whether an attempt may still take effect
        self.abandoned: Connection | None = None  # the connection of a cancelled attempt
        self._index = pool.current
        self._reached = False  # whether any server has replied

    async def run(
        self,
        effect: Effect,
        *args: Arg,
        deadline: float | None = None,
        attempt: float = CALL_TIMEOUT,
        wait: tuple[str, float] | None = None,
        new_options: Sequence[Arg] = (),
    ) -> Any:
        """Send a command until it succeeds, must not be repeated, or the deadline has passed.

        wait is the keyword of a blocking option and the time until which to block. new_options are
        left out if the cluster is too old for them.
        """
        command = [encode(arg) for arg in args]
        attempt += sum(map(len, command)) * _SECONDS_PER_BYTE
        patience = time.monotonic() + self.pool.timeout
        deadline = patience if deadline is None else deadline
        pause = _PAUSE_FIRST
        uncertain: KahunaError | None = None
        while True:
            if uncertain is None:
                self.scope.check()
            now = time.monotonic()
            optional = new_options if now - self.pool.refused.get(args[0], -math.inf) > _UNSUPPORTED_RECHECK else ()
            options = list(optional)
            block = min(wait[1] - now, WAIT_MAX) if wait else 0
            if wait and block > 0:
                options += [wait[0], millis(block)]
            timeout = attempt + max(block, 0)
            if effect is not Effect.WRITE:  # giving up early would make a write uncertain
                timeout = min(timeout, max(deadline - now, attempt / 2))
            try:
                return await self._attempt(command + [encode(arg) for arg in options], effect, timeout, block > 0)
            except (ServerError, ClosedError) as error:
                if optional and any(text in str(error) for text in _UNSUPPORTED):
                    self.pool.refused[args[0]] = now
                    continue
                if uncertain is None:
                    raise
                break  # the earlier attempt can still take effect
            except (UnavailableError, UncertainError) as error:
                failure = error
            if isinstance(failure, UncertainError) and effect is not Effect.READ:
                uncertain = failure
            self._fail_over()
            # A long wait must not hide a wrong address.
            left = (deadline if self._reached or not wait else min(deadline, patience)) - time.monotonic()
            if left <= 0 or (uncertain is not None and effect is Effect.WRITE):
                break
            # Jitter keeps the clients of a failed server from reconnecting all at once.
            if await self.scope.wait(min(random.uniform(pause / 2, pause), left)) is not None:
                break
            pause = min(2 * pause, _PAUSE_MAX, attempt / 2)
        what = " ".join(decode(arg[:100]) for arg in command[:2]).encode("unicode_escape").decode()
        if uncertain is not None:
            raise UncertainError(f"{what} may or may not take effect: {uncertain}") from uncertain.__cause__
        self.scope.check()
        raise UnavailableError(f"{what} failed, and nothing was changed: {failure}") from failure.__cause__

    def _fail_over(self) -> None:
        following = (self._index + 1) % len(self.pool.servers)
        if self.pool.current == self._index:
            self.pool.current = following
        self._index = following

    async def _attempt(self, command: list[bytes], effect: Effect, timeout: float, blocks: bool) -> Any:
        pool = self.pool
        server = pool.servers[self._index]
        probe_timeout = min(timeout, pool.probe_timeout)
        link = pool.take(server, self.holder, probe_timeout)
        reserved_max = _RESERVED_MAX if self.holder else 0
        sent = False
        try:
            # PING detects a dead or frozen server before a write is sent to it, whose outcome would
            # be unknown. A user without permission for PING gets a reply too.
            if link.replied == -math.inf or (not self.holder and time.monotonic() - link.replied > _IDLE_TRUSTED):
                try:
                    await link.connection.call([b"PING"], probe_timeout)
                except redis.exceptions.NoPermissionError as error:
                    if "'ping'" not in str(error):
                        raise
            self._reached = True
            if blocks:
                pool.monitor(server, link)
            sent = True
            self.sent = time.monotonic()
            reply = await link.connection.call(command, timeout)
        except Exception as error:
            self._reached = self._reached or _error_reply(error) is not None
            if sent and isinstance(error, redis.ResponseError):
                pool.put(server, link, reserved_max)
            else:
                pool.drop(server, link, broken=True)
            failure = _classify(server.address, error, sent)
            self.unanswered = self.unanswered or isinstance(failure, UncertainError)
            raise failure from error
        except BaseException:  # the task was cancelled, or the thread got KeyboardInterrupt
            self.unanswered = self.unanswered or sent
            self.abandoned = link.connection
            pool.drop(server, link, broken=False)
            raise
        link.replied = time.monotonic()
        # After a grant, its connection replaces the reserved ones, which may have broken while idle.
        pool.put(server, link, 1 if effect is Effect.GRANT and reply is not None else reserved_max)
        return reply
