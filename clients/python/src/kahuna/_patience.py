"""How long a request waits for its reply.

A silent connection and a slow cluster look the same to a request. So a request whose reply is overdue asks the
server on another connection how long replies take now, and leaves its own connection once that time has passed.
"""

from typing import NamedTuple

from ._pool import CALL_TIMEOUT

CHECK_INTERVAL = 4.0
# The latest first check of a slice. If the check times out, the waiter still leaves a frozen server within 8 s.
CHECK_SLICE = 5.75
CHECK_LEAD = 0.25  # the time after the last check for a reply that is already on its way
# When the first attempt of a request is repeated on a fast cluster.
REPEAT_LOCK = 3.0
REPEAT_RELEASE = 1.0
SLOW_UPLOAD = 10_000  # bytes per second; the estimates do not cover a request that is still on its way
_FAST_CLUSTER = 3.0  # the longest usual time at which a repetition causes no backlog


class ReplyTimes(NamedTuple):
    """The estimates of HELLO with REPLYTIME, in seconds."""

    usual: float = 0
    longest: float = 0


class Patience(NamedTuple):
    """The bounds of the time for one reply, in seconds."""

    most: float  # applies if the server gives no estimate
    extra: float = 0  # is added to every bound, for a slice or a transfer
    least: float = CALL_TIMEOUT
    repeat: float | None = None  # replaces least on a fast cluster, if another attempt follows
    standby: bool = False  # whether the request is a slice that another one follows

    def limit(self, times: ReplyTimes | None) -> float:
        """Return the time for the reply under the server's estimates."""
        if times is None:
            return self.extra + self.most
        if self.repeat is not None and times.usual <= _FAST_CLUSTER:
            return self.extra + min(max(self.repeat, times.usual), self.most)
        return self.extra + min(max(self.least, times.longest), self.most)
