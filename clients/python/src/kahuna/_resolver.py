"""The IP addresses of a host name."""

import ipaddress
import math
import random
import socket
import threading
from collections.abc import Awaitable, Callable

from . import _clock

_LOOKUP_INTERVAL = 1.0  # the least time between two lookups
_LOOKUP_PATIENCE = 0.05  # how long a lookup may delay a connection if earlier addresses are known

Offload = Callable[[Callable[[], None]], Callable[[float], Awaitable[bool]] | None]
"""The type of Runtime.offload."""


def is_name(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return True
    return False


class Resolver:
    """Keeps the addresses of a name in the order in which connections try them.

    An address that fails goes to the end. The last addresses stay in use while lookups fail or are slow,
    so a holder does not depend on the name service.
    """

    def __init__(self, host: str, family: int, offload: Offload, spread: bool = False) -> None:
        self.host = host
        self.addresses: list[str] = []  # is replaced, and never changed in place
        self._family = family
        self._offload = offload
        self._spread = spread
        self._mutex = threading.RLock()  # orders the changes of addresses
        self._error: Exception | None = None  # of the last lookup
        self._began = -math.inf  # when the last lookup began
        self._running = False
        self._wait: Callable[[float], Awaitable[bool]] | None = None  # for the end of the last lookup

    def refresh(self) -> None:
        """Start a lookup, unless one is running or recent."""
        with self._mutex:
            if self._running or (self.addresses and _clock.now() - self._began < _LOOKUP_INTERVAL):
                return
            self._running = True
            self._began = _clock.now()
            self._wait = self._offload(self._look_up)
            if self._wait is None:
                self._running = False

    async def resolve(self, timeout: float) -> None:
        """Prepare the addresses for a new connection, or raise socket.gaierror."""
        self.refresh()
        if self._wait is not None:
            await self._wait(self._began + _LOOKUP_PATIENCE - _clock.now() if self.addresses else timeout)
        elif not self.addresses:  # no thread could start
            self._look_up()
        if not self.addresses:
            raise socket.gaierror(f"cannot resolve {self.host!r}: {self._error or 'the lookup timed out'}")

    def _look_up(self) -> None:
        try:
            results = socket.getaddrinfo(self.host, None, self._family, socket.SOCK_STREAM)
            found = [socket.getnameinfo(result[4], socket.NI_NUMERICHOST)[0] for result in results]
            if self._spread and found:
                prefers_ipv6 = ":" in found[0]
                random.SystemRandom().shuffle(found)
                found.sort(key=lambda address: (":" in address) != prefers_ipv6)
            with self._mutex:
                known = [address for address in self.addresses if address in found]
                self.addresses = list(dict.fromkeys(known + found))
        except (OSError, UnicodeError) as error:
            self._error = error
        finally:
            self._running = False

    def demote(self, failed: str | None) -> None:
        """Make new connections try an address last."""
        with self._mutex:
            self.addresses = sorted(self.addresses, key=lambda address: address == failed)
