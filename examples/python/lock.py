"""A renewed lock with its fencing token, using redis-py.

    KAHUNA_ADDR=HOST:PORT python3 lock.py NAME SECONDS
"""

from __future__ import annotations

import contextlib
import os
import sys
import threading
import time
import uuid
from collections.abc import Iterator

import redis

TTL_MS = 10_000
MARGIN = 1.0  # seconds before the expiry at which work must stop


class Hold:
    """One grant of a lock."""

    def __init__(self, db: redis.Redis, name: str, owner: str, token: int) -> None:
        self.db, self.name, self.owner, self.token = db, name, owner, token
        self.expiry = 0.0

    def valid(self) -> bool:
        """Return whether the lock is certain to be held for at least MARGIN."""
        return time.monotonic() < self.expiry - MARGIN

    def renew(self) -> None:
        sent = time.monotonic()  # the lease counts from before the request
        token = self.db.execute_command("LOCKEXTEND", self.name, self.owner, TTL_MS)
        self.expiry = sent + TTL_MS / 1000 if token == self.token else 0.0

    def keep(self, stop: threading.Event) -> None:
        while not stop.wait(TTL_MS / 5000) and self.valid():
            with contextlib.suppress(redis.RedisError):  # retried while the lease lasts
                self.renew()


@contextlib.contextmanager
def locked(db: redis.Redis, name: str) -> Iterator[Hold]:
    """Wait for a lock, and renew it until the block ends."""
    owner, stop = str(uuid.uuid4()), threading.Event()
    try:
        token = None
        while token is None:  # each wait is shorter than the socket timeout
            token = db.execute_command("LOCK", name, owner, TTL_MS, "WAIT", 2000)
        hold = Hold(db, name, owner, token)
        hold.renew()  # the time of the grant is unknown after a wait
        threading.Thread(target=hold.keep, args=(stop,), daemon=True).start()
        yield hold
    finally:  # also after a failed LOCK, which may have been granted
        stop.set()
        with contextlib.suppress(redis.RedisError):  # the lock then expires
            db.execute_command("UNLOCK", name, owner)


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit("usage: lock.py NAME SECONDS")
    name, seconds = sys.argv[1], float(sys.argv[2])
    db = redis.Redis.from_url("redis://" + os.environ.get("KAHUNA_ADDR", "127.0.0.1:6379"), socket_timeout=6)
    with locked(db, name) as hold:
        print("token", hold.token, flush=True)
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            # IFHELD rejects the write even if this process is paused after the check.
            if not hold.valid() or not db.execute_command("KSET", f"work/{name}", hold.token, "IFHELD", name, hold.token):
                sys.exit("the lock was lost")
            time.sleep(0.2)


if __name__ == "__main__":
    main()
