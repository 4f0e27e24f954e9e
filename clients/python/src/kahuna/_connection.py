"""Addresses and single connections. Only this module uses redis-py."""

import asyncio
import contextlib
import inspect
import os
import re
import select
import socket
import ssl
import sys
import threading
import urllib.parse
import weakref
from collections.abc import Callable, Coroutine, Iterator, Sequence
from typing import Any, Protocol

import redis
import redis.asyncio

from . import _clock
from ._resolver import Resolver, is_name

Commands = Sequence[Sequence[bytes]]

TOO_MANY_CLIENTS = "max number of clients reached"
# The socket timeout applies to each write, so a large value is sent in parts of this size.
_CHUNK_BYTES = 64 << 10
# Each wake-up needs two descriptors, so a process with hundreds of clients cannot give one to each.
_WAKEUPS_MAX = 16
# redis-py removes the first word from the errors that it has a class for.
_PREFIXES = {
    "TryAgainError": "TRYAGAIN ",
    "ClusterDownError": "CLUSTERDOWN ",
    "MasterDownError": "MASTERDOWN ",
    "BusyLoadingError": "LOADING ",
    "NoPermissionError": "NOPERM ",
    "AuthenticationError": "",
}
# This name tells the server that the client never resends a write after a timeout.
_SET_NAME = (b"CLIENT", b"SETINFO", b"LIB-NAME", b"redis-py(kahuna)")
_TLS_FILES = ("ssl_certfile", "ssl_keyfile", "ssl_ca_certs", "ssl_ca_path")


class BrokenError(Exception):
    """A connection failed or gave no reply in time."""


class OverdueError(BrokenError):
    """A reply is late. The connection still works, and its next call discards that reply."""


class ReplyError(Exception):
    """An error reply."""


def _reply_error(error: Exception) -> ReplyError:
    return ReplyError(_PREFIXES.get(type(error).__name__, "") + str(error))


@contextlib.contextmanager
def _converting_errors() -> Iterator[None]:
    """Convert the errors of redis-py. Any other exception, such as that of a signal handler, passes."""
    try:
        yield
    except (redis.RedisError, OSError) as error:
        if (
            isinstance(error, redis.ResponseError)
            or type(error).__name__ in _PREFIXES
            or str(error) == TOO_MANY_CLIENTS
        ):
            raise _reply_error(error) from error
        raise BrokenError(str(error)) from error


class Connection(Protocol):
    """A connection with one call at a time. It connects on first use."""

    received: float  # when the last byte arrived, if a call can be overdue in the middle of a reply

    @property
    def peer(self) -> str | None:
        """The address of the resolver that it has tried last."""

    async def call(self, commands: Commands, timeout: float, replies: list[Any]) -> None:
        """Send commands together, and append each reply or ReplyError to replies as it arrives.

        After any exception but OverdueError, the caller must close the connection. ReplyError is raised
        only if the server has refused the connection itself.
        """

    async def resume(self, timeout: float) -> None:
        """Go on with the call that has just raised OverdueError."""

    def can_resume(self) -> bool:
        """Report whether resume would make progress without waiting. It does not block."""

    def send(self, commands: Commands) -> None:
        """Queue commands whose replies receive returns. It does not block, and earlier replies may be outstanding.

        The connection must have completed two calls. Another call may follow once all replies are received.
        """

    async def receive(self, timeout: float) -> list[Any]:
        """Return the next replies to send. It returns none after the timeout or wake, and may do so earlier."""

    def open_wakeup(self) -> bool:
        """Prepare for receive and wake. Return False if the process has no descriptors to spare."""

    def close_wakeup(self) -> None:
        """Free what open_wakeup has taken."""

    def wake(self) -> None:
        """Make receive return. Any thread may call it, but not during or after close."""

    def closed_by_server(self) -> bool:
        """Report without blocking whether input has arrived that no call awaits, or the cluster has been replaced."""

    def interrupt(self) -> None:
        """Make the current and all later calls fail. Any thread may call it.

        The server sees the end of the connection even if a forked child has a copy of the socket.
        """

    def close(self) -> None: ...


class ClusterIdentity(Protocol):
    """The part of a Cluster that connections use."""

    id: bytes | None

    def note(self, cluster_id: bytes) -> None: ...


class Endpoint:
    """An address with its settings, as redis-py interprets them."""

    cluster: ClusterIdentity  # the pool sets it

    def __init__(self, redis_class: Any, address: Any, options: dict[str, Any], label: str | None = None) -> None:
        pool = _template(redis_class, address, options).connection_pool
        # This package decides about retries, timeouts and the form of replies.
        dropped = ("retry", "health_check", "maint_", "orig_", "oss_cluster_")
        self.settings = {name: value for name, value in pool.connection_kwargs.items() if not name.startswith(dropped)}
        self.settings["decode_responses"] = False
        self.settings["socket_keepalive"] = True
        self.settings["protocol"] = 2
        self.connection_class = pool.connection_class
        if issubclass(self.connection_class, redis.SSLConnection | redis.asyncio.SSLConnection):
            self.settings["ssl_check_hostname"] = _checks_hostname(self.settings)
        password = options.get("password", self.settings.get("password"))
        self._get_password = password if callable(password) else None
        callbacks = (
            self._get_password,
            self.settings.get("credential_provider"),
            self.settings.get("redis_connect_func"),
        )
        self.has_login_callback = any(callbacks)
        if self._get_password is not None:
            self.settings["password"] = None
        host = self.settings.get("host", "localhost")
        # The name that this package resolves. A connection class of the program resolves its own.
        self.name: str | None = host if self.connection_class in _CLASSES and is_name(host) else None
        sample = self.connection_class(**self.settings)  # rejects an unknown option now
        name = self.settings.get("client_name") or _connection_name(label)
        hello = (b"HELLO", b"2", b"SETNAME", name.encode(), b"REPLYTIME")
        # These commands follow those of a connection's first call, and its second call reads their replies. They
        # cannot come first, because the first reply may be the server's reason for refusing the connection.
        self.naming: Commands = [_SET_NAME, hello] if _has_default_name(sample, options) else [hello]
        self.address = f"{self.settings.get('host')}:{self.settings.get('port', 6379)}"
        self._tls: tuple[list[int], Any] = ([], None)  # the process and the times of the files, and the context

    def new_connection(self, resolver: Resolver | None, socket_timeout: float | None, connect_timeout: float) -> Any:
        """Return a connection of redis-py that is not connected yet."""
        settings = self.settings | {"socket_timeout": socket_timeout, "socket_connect_timeout": connect_timeout}
        if self.connection_class not in _CLASSES:
            return self.connection_class(**settings)
        connection = _CLASSES[self.connection_class](**settings)
        connection.endpoint = self
        connection.resolver = resolver
        return connection

    async def set_password(self, connection: Any, *, can_await: bool) -> None:
        """Give a connection of redis-py the current password, if the program has a function for it."""
        if self._get_password is None:
            return
        try:
            password = self._get_password()
            if can_await and inspect.isawaitable(password):
                password = await password
        except Exception as error:
            raise BrokenError(f"the password function failed: {error!r}") from error
        if not isinstance(password, str | bytes):
            raise BrokenError(f"the password function returned a {type(password).__name__}; return a str")
        connection.password = password

    def tls_context(self, create: Callable[[], Any]) -> Any:
        """Return the TLS context that the connections share until a certificate file changes.

        redis-py creates one for each connection, which takes up to 0.1 s of CPU time. A forked child
        gets its own, because gevent may have replaced the module ssl there.
        """
        version = [os.getpid()]
        for name in _TLS_FILES:
            with contextlib.suppress(OSError):
                version.append(os.stat(self.settings.get(name) or "").st_mtime_ns)
        if self._tls[1] is None or self._tls[0] != version:
            self._tls = (version, create())
        return self._tls[1]


def _connection_name(label: str | None) -> str:
    """Return the name for CLIENT LIST, which allows only printable ASCII without spaces."""
    program = os.path.basename(sys.argv[0]) if sys.argv else ""
    return re.sub("[^!-~]", "_", label or f"{program or 'python'}@{socket.gethostname()}")


class _Greeting:
    """Finds the reply to HELLO among those of a connection, and keeps the connection from a previous cluster."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self._cluster_id: bytes | None = None
        self._until_hello: int | None = None  # the replies up to that one; None before the first call

    def follow(self, commands: Commands) -> Commands:
        """Return the commands that must follow those of a call."""
        self.check()
        if self._until_hello is not None:
            return []
        self._until_hello = len(commands) + len(self._endpoint.naming)
        return self._endpoint.naming

    def note(self, reply: Any) -> Any:
        """Look at the next reply of the connection, and return it."""
        if self._until_hello:
            self._until_hello -= 1
            if self._until_hello == 0 and isinstance(reply, list) and b"cluster-id" in reply:
                cluster_id = self._cluster_id = reply[reply.index(b"cluster-id") + 1]
                self._endpoint.cluster.note(cluster_id)
        return reply

    @property
    def outdated(self) -> bool:
        return self._cluster_id is not None and self._cluster_id != self._endpoint.cluster.id

    def check(self) -> None:
        if self.outdated:
            raise BrokenError("the connection leads to a cluster that another one has replaced")


def _template(redis_class: Any, address: Any, options: dict[str, Any]) -> Any:
    """Return a client of redis-py for an address. This opens no connection."""
    if isinstance(address, str) and "://" in address:
        options = dict(options)
        tls = options.pop("ssl", None)  # from_url does not accept it
        if tls:
            address = address.replace("redis://", "rediss://", 1)
        elif tls is not None and address.startswith("rediss://"):
            raise ValueError("a rediss:// URL contradicts ssl=False; remove the option or use redis://")
        return redis_class.from_url(address, **options)
    if isinstance(address, str):
        parts = urllib.parse.urlsplit("//" + address)
        if not parts.hostname or not parts.port or "," in address:
            raise ValueError(f"the address {address!r} is neither HOST:PORT nor a URL; pass several as a list")
        return redis_class(host=parts.hostname, port=parts.port, **options)
    if isinstance(address, redis_class) and not options:
        return address
    expected = f"{redis_class.__module__}.Redis"
    raise TypeError(f"an address must be a str, or a {expected} without further options; got {type(address)}")


def _has_default_name(connection: Any, options: dict[str, Any]) -> bool:
    """Report whether the program has left the library's name to redis-py."""
    if hasattr(connection, "driver_info"):
        name = connection.driver_info and connection.driver_info.formatted_name
    else:
        name = connection.lib_name
    return name == "redis-py" and "lib_name" not in options


def _checks_hostname(settings: dict[str, Any]) -> bool:
    """Report whether the server's certificate must be for its host. Only the program can turn that off."""
    if settings.get("ssl_cert_reqs", "required") in (None, "none", ssl.CERT_NONE):
        return False
    return bool(settings.get("ssl_check_hostname", True))


class _Resolving:
    """The part of a connection of redis-py that takes its addresses from a Resolver.

    The connection passes over an address that refuses it. One that is silent takes the whole timeout,
    and the request then demotes it.
    """

    host: str  # stays the name, for which the server's certificate must be
    endpoint: Endpoint
    resolver: Resolver | None
    peer: str | None = None

    def _addresses(self) -> list[str]:
        return [self.host] if self.resolver is None else self.resolver.addresses

    def _pass_over(self, error: OSError, addresses: list[str]) -> None:
        if self.resolver is None or self.peer == addresses[-1] or isinstance(error, TimeoutError | ssl.SSLError):
            raise error
        self.resolver.demote(self.peer)


class _TCPConnection(_Resolving, redis.Connection):  # type: ignore[misc]
    def _connect(self) -> Any:
        name, addresses = self.host, self._addresses()
        for address in addresses:
            self.host = self.peer = address
            try:
                return super()._connect()
            except OSError as error:
                self._pass_over(error, addresses)
            finally:
                self.host = name


class _TLSConnection(redis.SSLConnection, _TCPConnection):  # type: ignore[misc]
    """A blocking TLS connection that takes its context from an Endpoint."""

    def _connect(self) -> Any:
        if self.ssl_validate_ocsp or self.ssl_validate_ocsp_stapled:  # redis-py checks these while it creates a context
            return super()._connect()
        first: list[Any] = []

        def create() -> Any:
            first.append(redis.SSLConnection._connect(self))
            return first[0].context

        context = self.endpoint.tls_context(create)
        if first:
            return first[0]
        with _TCPConnection._connect(self) as plain:  # wrap_socket takes over the descriptor
            return context.wrap_socket(plain, server_hostname=self.host)


class _AsyncTCPConnection(_Resolving, redis.asyncio.Connection):  # type: ignore[misc]
    def _tls_arguments(self) -> dict[str, Any]:
        return {}

    async def _connect(self) -> None:
        addresses = self._addresses()
        for address in addresses:
            self.peer = address
            try:
                self._reader, self._writer = await asyncio.open_connection(address, self.port, **self._tls_arguments())
                break
            except OSError as error:
                self._pass_over(error, addresses)
        sock = self._writer.get_extra_info("socket")
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in self.socket_keepalive_options.items():
            sock.setsockopt(socket.IPPROTO_TCP, option, value)


class _AsyncTLSConnection(_AsyncTCPConnection, redis.asyncio.SSLConnection):  # type: ignore[misc]
    def _tls_arguments(self) -> dict[str, Any]:
        return {"ssl": self.endpoint.tls_context(self.ssl_context.get), "server_hostname": self.host}


# The classes that replace those of redis-py.
_CLASSES: dict[Any, Any] = {
    redis.Connection: _TCPConnection,
    redis.SSLConnection: _TLSConnection,
    redis.asyncio.Connection: _AsyncTCPConnection,
    redis.asyncio.SSLConnection: _AsyncTLSConnection,
}


def _pack(connection: Any, commands: Commands) -> bytes:
    return b"".join(part for args in commands for part in connection.pack_command(*args))


_wakeable: weakref.WeakSet[ThreadConnection] = weakref.WeakSet()


class ThreadConnection:
    received = float("-inf")  # it stays, because a read lasts until the end of any reply that has begun

    def __init__(self, endpoint: Endpoint, resolver: Resolver | None, timeout: float) -> None:
        self._endpoint = endpoint
        self._greeting = _Greeting(endpoint)
        self._connection = endpoint.new_connection(resolver, timeout, timeout)
        self._socket: socket.socket | None = None
        self._unread = 0  # replies to the commands that were sent
        self._expected = 0  # how many of them the last call has sent
        self._naming: Commands = []  # the end of the last call, whose replies it does not await
        self._replies: list[Any] = []  # those of the last call
        self._output = bytearray()  # what send has queued and the socket has not accepted yet
        self._wakeup: tuple[socket.socket, ...] = ()  # receive waits for the first, and wake writes to the second
        self._wakeup_mutex = threading.RLock()  # keeps wake from writing to a descriptor that is closed and reused
        self._woken = False  # whether a byte for receive is on its way
        self._interrupted = False
        self._pid = os.getpid()

    @property
    def peer(self) -> str | None:
        return getattr(self._connection, "peer", None)

    async def call(self, commands: Commands, timeout: float, replies: list[Any]) -> None:
        deadline = _clock.now() + timeout
        self._naming = self._greeting.follow(commands)
        commands = [*commands, *self._naming]
        packed = memoryview(_pack(self._connection, commands))
        chunks = [packed[i : i + _CHUNK_BYTES] for i in range(0, len(packed), _CHUNK_BYTES)]
        with _converting_errors():
            if self._socket is None:
                self._check()
                await self._endpoint.set_password(self._connection, can_await=False)
                self._connection.connect()
                self._socket = self._connection._sock
            self._check()
            self._connection.send_packed_command(chunks, check_health=False)
        self._unread += len(commands)
        self._expected = len(commands)
        self._replies = replies
        await self.resume(max(0, deadline - _clock.now()))

    async def resume(self, timeout: float) -> None:
        deadline = _clock.now() + timeout
        while self._unread > len(self._naming):
            while not self._read(self._replies if self._unread <= self._expected else []):
                if _clock.now() >= deadline:
                    raise OverdueError(f"no reply within {timeout:.1f} s")
                # This waits outside redis-py, which would swallow the TimeoutError of a signal handler.
                _await_readable(self._socket, max(0, deadline - _clock.now()))
            self._unread -= 1
        self._replies = []  # an idle connection must not keep a large reply alive

    def can_resume(self) -> bool:
        return _await_readable(self._socket, 0)

    def open_wakeup(self) -> bool:
        if len(_wakeable) >= _WAKEUPS_MAX:
            return False
        _wakeable.add(self)
        try:
            self._wakeup = socket.socketpair()
        except OSError:
            self.close_wakeup()
            return False
        for end in self._wakeup:
            end.setblocking(False)
        self._woken = False
        return True

    def close_wakeup(self) -> None:
        _wakeable.discard(self)
        if os.getpid() != self._pid:  # a fork can leave the mutex locked
            self._wakeup_mutex = threading.RLock()
        with self._wakeup_mutex:
            for end in self._wakeup:
                end.close()

    def send(self, commands: Commands) -> None:
        self._greeting.check()
        self._output += _pack(self._connection, commands)
        self._unread += len(commands)

    async def receive(self, timeout: float) -> list[Any]:
        assert self._socket is not None
        replies: list[Any] = []
        if self._output:
            self._write()
        ready = _await_ready([self._socket, self._wakeup[0]], timeout, write=bool(self._output))
        self._check()
        if self._wakeup[0].fileno() in ready:
            self._wakeup[0].recv(_CHUNK_BYTES)
        self._woken = False
        if self._socket.fileno() in ready:  # _read_all leaves nothing in the buffers of TLS or redis-py
            self._read_all(replies)
        return replies

    def _read_all(self, replies: list[Any]) -> None:
        """Read the replies that have begun to arrive. The caller would otherwise send a small batch after each.

        It does not look for more after the last one, because each system call may have to wait for the GIL.
        """
        while self._unread and self._read(replies):
            self._unread -= 1

    def _write(self) -> None:
        """Write as much as the socket accepts at once. A server that is sending a large reply may not read."""
        self._check()
        assert self._socket is not None
        timeout = self._socket.gettimeout()
        with _converting_errors():
            self._socket.settimeout(0)
            with contextlib.suppress(BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
                written = self._socket.send(self._output[:_CHUNK_BYTES])
                del self._output[:written]
            self._socket.settimeout(timeout)

    def wake(self) -> None:
        if self._woken or not self._wakeup or os.getpid() != self._pid:
            return
        try:
            self._woken = True
            with self._wakeup_mutex, contextlib.suppress(BlockingIOError):
                if self._wakeup[1].fileno() >= 0:
                    self._wakeup[1].send(b"\0")
        except BaseException:  # a signal handler has raised it, perhaps before the write
            self._woken = False
            raise

    def closed_by_server(self) -> bool:
        idle = self._socket is not None and not self._unread
        return self._greeting.outdated or (idle and _await_readable(self._socket, 0))

    def _check(self) -> None:
        if self._interrupted or os.getpid() != self._pid:
            raise BrokenError("the request was interrupted")

    def _read(self, replies: list[Any]) -> bool:
        """Read one reply, or return False if none has begun to arrive."""
        self._check()
        with _converting_errors():
            if not self._connection.can_read(0):
                return False
            try:
                reply = self._connection.read_response()
            except redis.ResponseError as error:
                reply = _reply_error(error)
        replies.append(self._greeting.note(reply))
        return True

    def interrupt(self) -> None:
        self._interrupted = True
        if self._socket is not None and os.getpid() == self._pid:
            # The shutdown of a TLS socket would take its state away from the thread that reads.
            with contextlib.suppress(OSError), socket.socket(fileno=socket.dup(self._socket.fileno())) as duplicate:
                duplicate.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._interrupted = True
        # In a forked child, redis-py closes the descriptor and leaves the parent's socket open.
        self._connection.disconnect()
        self.close_wakeup()


def _await_readable(sock: Any, timeout: float) -> bool:
    return bool(_await_ready([sock], timeout, write=False))


def _await_ready(sockets: list[Any], timeout: float, *, write: bool) -> list[int]:
    """Wait until a socket is readable or, with write, the first is writable. Return the readable descriptors."""
    descriptors = [sock.fileno() for sock in sockets]
    if descriptors[0] < 0:  # a signal handler has forked, and this is the child
        return descriptors
    if not hasattr(select, "poll"):
        return select.select(descriptors, descriptors[:1] if write else [], [], timeout)[0]
    poll = select.poll()  # select fails for descriptors above 1023
    for descriptor in descriptors:
        poll.register(descriptor, select.POLLIN)
    if write:
        poll.modify(descriptors[0], select.POLLIN | select.POLLOUT)
    return [descriptor for descriptor, events in poll.poll(timeout * 1000) if events != select.POLLOUT]


def wake_waiter(waiter: asyncio.Future[None]) -> None:
    """Wake the task that awaits a future, unless that has happened or its event loop is closed."""
    if not waiter.done() and not waiter.get_loop().is_closed():
        waiter.set_result(None)


# The parent's connections in a forked child. Their finalizers would use the selector of the event
# loop, which the child shares with the parent.
_inherited: list[AsyncConnection] = []


class AsyncConnection:
    def __init__(
        self,
        endpoint: Endpoint,
        resolver: Resolver | None,
        timeout: float,
        start: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]],
    ) -> None:
        self._endpoint = endpoint
        self._greeting = _Greeting(endpoint)
        self._connection = endpoint.new_connection(resolver, None, timeout)  # call bounds the whole exchange
        self.received = float("-inf")
        self._start = start
        self._exchange: asyncio.Task[None] | None = None
        self._socket: Any = None
        self._unread = 0  # replies to send that have not arrived
        self._arrived: list[Any] = []  # those that receive has not returned yet
        self._receiver: asyncio.Future[None] | None = None  # what receive awaits
        self._naming: Commands = []  # the end of the last call, whose replies it does not await
        self._interrupted = False
        self._pid = os.getpid()

    @property
    def peer(self) -> str | None:
        return getattr(self._connection, "peer", None)

    async def call(self, commands: Commands, timeout: float, replies: list[Any]) -> None:
        if self._interrupted:
            raise BrokenError("the request was interrupted")
        # A cancelled redis-py call first waits for its socket to close, and can then raise another
        # error than CancelledError. A separate task keeps both from the caller.
        self._exchange = self._start(self._send_and_read(commands, replies, self._exchange))
        await self.resume(timeout)

    async def resume(self, timeout: float) -> None:
        assert self._exchange is not None
        deadline = _clock.now() + timeout
        await asyncio.wait([self._exchange], timeout=timeout)
        if not self._exchange.done():  # the time for which the loop was blocked is not the server's fault
            await asyncio.wait([self._exchange], timeout=min(_clock.now() - deadline, timeout))
        if not self._exchange.done():
            raise OverdueError(f"no reply within {timeout:.1f} s")
        self._check_exchange()

    def can_resume(self) -> bool:
        return self._exchange is not None and self._exchange.done()

    def _check_exchange(self) -> None:
        """Raise the error of the last exchange, if it has failed."""
        assert self._exchange is not None
        if self._exchange.cancelled():
            raise BrokenError("the request was interrupted")
        if self._exchange.done():
            self._exchange.result()

    def send(self, commands: Commands) -> None:
        if self._interrupted:
            raise BrokenError("the request was interrupted")
        self._check_exchange()
        self._greeting.check()
        writer = self._connection._writer
        if writer is None or writer.is_closing():
            raise BrokenError("the connection is closed")
        writer.write(_pack(self._connection, commands))
        reading = self._unread > 0
        self._unread += len(commands)
        if not reading:
            self._exchange = self._start(self._read_ahead())
            self._exchange.add_done_callback(lambda _: self.wake())

    async def _read_ahead(self) -> None:
        with _converting_errors():
            while self._unread:
                reply = await self._read()
                self._arrived.append(reply)
                self._unread -= 1
                self.wake()

    async def _read(self) -> Any:
        try:
            reply = await self._connection.read_response()
        except redis.ResponseError as error:
            reply = _reply_error(error)
        return self._greeting.note(reply)

    async def receive(self, timeout: float) -> list[Any]:
        if not self._arrived:
            self._check_exchange()
            loop = asyncio.get_running_loop()
            self._receiver = loop.create_future()
            timer = loop.call_later(timeout, self.wake)
            try:
                await self._receiver
            finally:
                timer.cancel()
        if self._interrupted:
            raise BrokenError("the request was interrupted")
        replies = self._arrived
        self._arrived = []
        return replies

    def open_wakeup(self) -> bool:
        return True

    def close_wakeup(self) -> None:
        pass

    def wake(self) -> None:
        if self._receiver is not None:
            wake_waiter(self._receiver)

    def closed_by_server(self) -> bool:
        if self._socket is None or self._exchange is None or not self._exchange.done():
            return False
        if self._greeting.outdated:
            return True
        writer = self._connection._writer  # the loop closes the socket after a reset, and at the end of a TLS stream
        return writer is None or writer.is_closing() or _await_readable(self._socket, 0)

    def _record_arrivals(self, reader: Any) -> None:
        """Make a StreamReader update received, because redis-py reports only complete replies."""
        feed_data = reader.feed_data

        def record(data: bytes) -> None:
            self.received = _clock.now()
            feed_data(data)

        reader.feed_data = record

    async def _send_and_read(self, commands: Commands, replies: list[Any], last: asyncio.Task[None] | None) -> None:
        if last is not None:
            await last  # it reads its own late replies
        unread = len(self._naming)
        self._naming = self._greeting.follow(commands)
        packed = [_pack(self._connection, [*commands, *self._naming])]
        with _converting_errors():
            if self._socket is None:
                await self._endpoint.set_password(self._connection, can_await=True)
                await self._connection.connect()
                self._socket = self._connection._writer.get_extra_info("socket")
                self._record_arrivals(self._connection._reader)
            await self._connection.send_packed_command(packed, check_health=False)
            for _ in range(unread):
                await self._read()
            for _ in commands:
                replies.append(await self._read())

    def interrupt(self) -> None:
        self._interrupted = True
        if os.getpid() != self._pid:
            return
        if self._exchange is not None:
            self._exchange.cancel()
        self.wake()
        if self._socket is not None:
            with contextlib.suppress(OSError), self._socket.dup() as duplicate:  # uvloop's socket has no shutdown
                duplicate.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.interrupt()
        if os.getpid() == self._pid:
            self._start(self._disconnect())
        else:
            _inherited.append(self)

    async def _disconnect(self) -> None:
        if self._exchange is not None and not self._exchange.done():
            await asyncio.wait([self._exchange])
        await self._connection.disconnect()
