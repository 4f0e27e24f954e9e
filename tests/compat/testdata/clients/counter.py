"""Checks that redis-py loses and repeats no increment. See failover_test.go for the protocol.

The first argument is the guide's code, which defines `client`.
"""

import contextlib
import itertools
import select
import sys
import time

import redis


def count(client: redis.Redis) -> None:
    last = 0
    print("kill", flush=True)
    for attempt in itertools.count(1):
        if select.select([sys.stdin], [], [], 0.1)[0]:
            return
        began = int(time.time() * 1000)
        try:
            value = client.incr("redis-py")
        except redis.RedisError as error:
            print("error redis-py", repr(error), flush=True)
            continue
        assert last < value <= attempt, f"attempt {attempt} returned {value} after {last}"
        print("ok redis-py", began, flush=True)
        last = value


guide: dict[str, redis.Redis] = {}
# On a busy machine, all Sentinels can miss the guide's short timeout. count() then asks again.
with contextlib.suppress(redis.sentinel.MasterNotFoundError):
    exec(sys.argv[1], guide)
count(guide["client"])
