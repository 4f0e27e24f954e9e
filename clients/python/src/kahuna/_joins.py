"""The check of the multiplexer's connection for the watches that join it."""

import contextlib
import math
import threading
from collections.abc import Callable

from . import _clock
from ._lifetime import Lifetime
from ._pool import Pool
from ._request import Effect, Request
from .errors import CancelledError

JOIN_TIME = 0.5  # how long the connection may be silent for a joining watch before a PING checks it


class JoinMonitor:
    """Gives the joining watches a backup if their connection stalls.

    The server may have frozen before such a watch came, and a poll finds another one long before the READ is overdue.
    The connection has stalled if a PING on a new connection ends before the next byte arrives. The PING begins
    JOIN_TIME later than that wait, so it ends later on a link that is only slow. An idle connection could be silent
    too.

    The callers of the methods hold the mutex.
    """

    def __init__(
        self, pool: Pool, mutex: "threading.RLock", back_up: Callable[[bytes], None], received: Callable[[], float]
    ) -> None:
        self._pool = pool
        self._mutex = mutex
        self._back_up = back_up
        self._received = received  # returns when the last byte arrived
        self._last_byte = -math.inf  # its result at the start of the silence
        self.due = math.inf  # when check has work to do
        self._waiting: set[bytes] = set()  # the tags of the joining watches whose ADD has no reply
        self._silence = 0  # identifies the time since the last reply
        self._ping: Lifetime | None = None  # the scope of the PING in flight
        self._stalled = False  # all new requests then have a backup

    def add(self, tag: bytes, joins: bool) -> None:
        """Note a request that begins on an existing connection."""
        self._note_bytes()
        if self._stalled:
            self._back_up(tag)
        elif joins:
            if not self._waiting:
                self.due = _clock.now() + JOIN_TIME
            self._waiting.add(tag)

    def note_reply(self, tag: bytes | None) -> None:
        """End a silence. The other requests go on waiting, because the reply may be older than they are."""
        if tag is not None:
            self._waiting.discard(tag)
        self._silence += 1
        self._last_byte = self._received()
        self._stalled = False
        self.due = _clock.now() + JOIN_TIME if self._waiting else math.inf

    def _note_bytes(self) -> None:
        """Keep a large page from counting as silence. A backup would compete with it for the link."""
        if self._received() != self._last_byte:
            self.note_reply(None)

    def reset(self) -> None:
        """Forget a connection that has ended."""
        self._waiting.clear()
        self.note_reply(None)

    def check(self) -> None:
        """Start the PING if it is due, and none is in flight."""
        self._note_bytes()
        if _clock.now() < self.due:
            return
        self.due = _clock.now() + JOIN_TIME  # the end of the PING does not wake the caller
        if self._ping is not None:
            return
        silence = self._silence
        self._ping = Lifetime(self._pool.runtime, self._pool.lifetime)
        if not self._pool.runtime.spawn_atomically(self._send_ping, lambda: self._end_ping(silence)):
            self._end_ping(silence)

    def interrupt(self) -> None:
        """End the scope of the PING in flight, if there is one."""
        if self._ping is not None:
            self._ping.end(CancelledError("the check of the watches' connection has ended"))

    async def _send_ping(self) -> None:
        request = Request(self._pool, self._ping)
        request.fresh = True
        with contextlib.suppress(Exception):  # the backups then go on searching
            await request.run(Effect.READ, "PING")

    def _end_ping(self, silence: int) -> None:
        with self._mutex:
            self.interrupt()
            self._ping = None
            self._note_bytes()
            if silence == self._silence:
                self._stalled = True
                self.due = math.inf
                while self._waiting:
                    self._back_up(self._waiting.pop())
