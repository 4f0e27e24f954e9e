"""A barrier: waits until COUNT participants have arrived.

    python barrier.py NAME COUNT PARTICIPANT

Each participant writes a key under its own name, so one that restarts counts once. The keys stay for a day, so that a
slow participant sees them too. Give each use of the barrier a new NAME, such as the ID of a deployment.
"""

import os
import sys
import threading
import time

import kahuna

ARRIVAL_TTL = 24 * 3600


def wait(client: kahuna.Client, name: str, count: int, participant: str) -> None:
    prefix = f"barrier/{name}/"
    changed = threading.Event()
    with client.mirror(prefix, on_change=lambda _: changed.set()) as arrivals:
        while changed.wait():
            changed.clear()
            if arrivals.get(prefix + participant) is None:  # at the start, and after a restore
                client.set(prefix + participant, "arrived", ttl=ARRIVAL_TTL)
            elif len(arrivals.entries()) >= count:
                return


def main(name: str, count: str, participant: str) -> None:
    if not name or "/" in name or not participant:
        sys.exit("NAME and PARTICIPANT must not be empty, and NAME must not contain a slash")
    with kahuna.Client(os.environ.get("KAHUNA_ADDR", "127.0.0.1:6379").split(",")) as client:
        while True:
            try:
                return wait(client, name, int(count), participant)
            except (kahuna.UncertainError, kahuna.UnavailableError) as error:
                print("trying again:", error, file=sys.stderr)
                time.sleep(1)


if __name__ == "__main__":
    main(*sys.argv[1:])
