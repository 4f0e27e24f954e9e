"""Workers that share 64 shards, and fence their writes to an SQL database. Start any number of these:

    python shards.py DATABASE

The list of workers decides who should own a shard. Two workers can briefly see different lists, so a lock decides who
does. A paused worker can outlive its lock, so the database checks the lock's fencing token with every write.
"""

import contextlib
import hashlib
import os
import random
import socket
import sqlite3
import sys
import time

import kahuna

SHARDS = 64
TTL = 10
SCHEMA = """
    PRAGMA journal_mode = WAL;
    CREATE TABLE IF NOT EXISTS shards (id INTEGER PRIMARY KEY, token BIGINT NOT NULL, done BIGINT NOT NULL);
    CREATE TABLE IF NOT EXISTS results (shard INTEGER, step BIGINT, token BIGINT, worker TEXT);
"""
CLAIM = """
    INSERT INTO shards VALUES (:shard, :token, 0)
    ON CONFLICT (id) DO UPDATE SET token = :token WHERE shards.token <= :token
"""
ADVANCE = "UPDATE shards SET done = :step WHERE id = :shard AND token = :token"


def owner(shard: int, workers: list[str]) -> str | None:
    """Choose a worker by rendezvous hashing, which moves few shards when a worker joins or leaves."""
    return max(workers, key=lambda worker: hashlib.sha256(f"{worker} {shard}".encode()).digest(), default=None)


def work(db: sqlite3.Connection, shard: int, token: int, worker: str) -> bool:
    """Do the next step of a shard. Return False, and change nothing, if a later holder has claimed it."""
    (done,) = db.execute("SELECT done FROM shards WHERE id = ?", [shard]).fetchone()
    values = {"shard": shard, "token": token, "step": done + 1, "worker": worker}
    with db:
        if db.execute(ADVANCE, values).rowcount == 0:
            return False
        db.execute("INSERT INTO results VALUES (:shard, :step, :token, :worker)", values)
    return True


def serve(client: kahuna.Client, db: sqlite3.Connection, holds: dict[int, kahuna.Hold]) -> None:
    """Work on this worker's shards until its lease is lost."""
    with client.mirror("workers/") as members, client.lease(ttl=TTL) as lease:
        me = f"workers/{lease.id}"
        client.set(me, socket.gethostname(), lease=lease)
        while not lease.wait(0.5):
            workers = [entry.key for entry in members.entries()]
            for shard in range(SHARDS):
                mine = owner(shard, workers) == me
                if mine and shard not in holds:
                    with contextlib.suppress(kahuna.LockHeldError):  # the previous owner is about to release it
                        holds[shard] = client.mutex(f"shards/{shard}", ttl=TTL).acquire(timeout=0)
                        with db:  # this precedes the first read, which a late write could otherwise outdate
                            db.execute(CLAIM, {"shard": shard, "token": holds[shard].token})
                if (hold := holds.get(shard)) and not (mine and hold.valid and work(db, shard, hold.token, me)):
                    holds.pop(shard).release()


def main(database: str) -> None:
    db = sqlite3.connect(database, timeout=60)
    db.executescript(SCHEMA)
    # The holds outlast a failed attempt, because their releases would fail in the same outage.
    holds: dict[int, kahuna.Hold] = {}
    with kahuna.Client(os.environ.get("KAHUNA_ADDR", "127.0.0.1:6379").split(","), spread=True) as client:
        while True:
            try:
                serve(client, db, holds)
            except (kahuna.LostError, kahuna.UnavailableError, kahuna.UncertainError) as error:
                print("joining again:", error, file=sys.stderr)
            time.sleep(random.uniform(0.5, 1.5))


if __name__ == "__main__":
    main(*sys.argv[1:])
