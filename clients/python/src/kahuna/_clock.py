"""The clock for all deadlines."""

import sys
import time

# Timers stop while the machine is suspended, so a wait for a deadline reads the clock this often.
POLL_INTERVAL = 0.25


def now() -> float:
    """Return the seconds on a clock that counts a suspend, and ignores steps of the wall clock.

    time.monotonic stops during a suspend on Linux and macOS, while the TTL runs out on the server.
    """
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    elif sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    else:
        return time.monotonic()
