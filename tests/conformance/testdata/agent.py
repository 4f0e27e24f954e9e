"""The agent of the Python package; see ../doc.go. Its argument is threads or asyncio."""

import asyncio
import inspect
import json
import os
import queue
import signal
import sys
import threading

import kahuna

ASYNC = sys.argv[1] == "asyncio"
KINDS = {
    kahuna.UnavailableError: "unavailable",
    kahuna.UncertainError: "uncertain",
    kahuna.ServerError: "server",
    kahuna.CollectedError: "collected",
    kahuna.ConditionError: "condition",
    kahuna.LockHeldError: "held",
    kahuna.LostError: "lost",
    asyncio.CancelledError: "cancelled",
    KeyboardInterrupt: "cancelled",
}
objects = {}
writing = threading.Lock()


async def result(value):
    return await value if inspect.isawaitable(value) else value


async def keep(r, value):
    objects[r["id"]] = await result(value)
    return objects[r["id"]]


def describe(item):
    if not isinstance(item, kahuna.Commit):
        return item.text if item else ""
    return " ".join([str(item.timestamp), *(c.key if c.deleted else f"{c.key}={c.text}" for c in item.changes)])


async def transfer(tx: kahuna.Transaction | kahuna.aio.Transaction, prefix: str, name: str) -> None:
    await result(tx.call("DECR", prefix + "from"))
    to = await result(tx.get(prefix + "to"))
    value = f"{int(to.text.split()[0]) + 1 if to else 1} {name}"
    try:
        await result(tx.set(prefix + "to", value))
    except kahuna.KahunaError:
        await result(tx.set(prefix + "to", value))  # this must not reach the server


async def execute(r):
    on, name, ttl, lease = objects.get(r["on"]), r["name"], r["ttl"] / 1000, objects.get(r["lease"])
    match r["op"]:
        case "connect":
            options = {"username": r["user"] or None, "password": r["password"] or None, "db": r["db"]}
            if r["ca"]:
                options |= {"ssl": True, "ssl_ca_certs": r["ca"]}
            if r["key"]:
                options |= {"ssl_certfile": r["ca"], "ssl_keyfile": r["key"]}
            await keep(r, (kahuna.aio if ASYNC else kahuna).Client(r["addrs"], **options))
        case "close":
            await result(on.close())
        case "lock":
            lock = on.mutex(name, ttl=ttl, lease=lease)
            if r["shared"]:
                lock = on.rwlock(name, ttl=ttl, lease=lease).read
            if r["permits"]:
                lock = on.semaphore(name, r["permits"], ttl=ttl, lease=lease)
            return (await keep(r, lock.acquire(None if r["wait"] < 0 else r["wait"] / 1000))).token
        case "lease":
            return (await keep(r, on.lease(ttl))).id
        case "adopt":
            return (await keep(r, on.adopt(int(r["value"])))).id
        case "campaign":
            return (await keep(r, on.election(name, ttl=ttl, lease=lease).campaign(r["value"]))).token
        case "proclaim":
            await result(on.proclaim(r["value"]))
        case "release":
            await result(on.release())
        case "valid":
            return json.dumps(on.valid)
        case "ended":
            errors = asyncio.Queue() if ASYNC else queue.Queue()
            on.on_lost(errors.put_nowait)
            raise await result(errors.get())
        case "get":
            return describe(await result(on.get(name)))
        case "set":
            fence = objects[r["fence"]].fence if r["fence"] else None
            return await result(on.set(name, r["value"], if_held=fence, lease=lease))
        case "transfer":
            run = result if ASYNC else lambda work: list(work.__await__())
            options = {"pessimistic": r["pessimistic"], "timeout": r["wait"] / 1000 or None}
            await result(on.transaction(lambda tx: run(transfer(tx, name, r["value"])), **options))
        case "next":
            return await result(on.sequence(name).next())
        case "reserve":
            numbers = await result(on.sequence(name).reserve(r["count"]))
            return f"{numbers[0]} {numbers[-1]} {numbers.step}"
        case "snapshot":
            snapshot = await result(on.snapshot(name))
            return " ".join([str(snapshot.timestamp), *(f"{e.key}={e.text}" for e in snapshot.entries)])
        case "watch":
            await keep(r, on.watch(name, since=int(r["since"])))
        case "mirror":
            states = []

            def record(mirror):
                states.append(" ".join(f"{e.key[len(name) :]}={e.text if e.value else '?'}" for e in mirror.entries()))

            objects[r["id"]] = (await result(on.mirror(name, on_change=record)), states)
        case "mirrored":
            return "\n".join([str(int(on[0].age * 1000) + 1), *on[1]])
        case "observe":
            await keep(r, on.election(name).observe())
        case "pull":
            return "\n".join([describe(await anext(on) if ASYNC else next(on)) for _ in range(r["count"])])
    return ""


async def respond(r):
    try:
        response = {"value": str(await execute(r))}
    except BaseException as error:
        response = {"error": KINDS.get(type(error), "unknown"), "message": repr(error)}
    with writing:
        print(json.dumps({"id": r["id"], **response}), flush=True)


def read_requests(dispatch):
    for line in sys.stdin:
        dispatch(json.loads(line))
    os._exit(0)


def serve_threads():
    cancellable = queue.Queue()

    def run(r):
        list(respond(r).__await__())

    def dispatch(r):
        if r["op"] == "cancel":
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        if r["cancellable"]:
            cancellable.put(r)
        else:
            threading.Thread(target=run, args=(r,)).start()

    signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job inherits SIG_IGN
    threading.Thread(target=read_requests, args=(dispatch,)).start()
    while True:
        run(cancellable.get())


def serve_asyncio():
    loop, tasks = asyncio.new_event_loop(), {}

    def dispatch(r):
        if r["op"] == "cancel":
            tasks[r["on"]].cancel()
        tasks[r["id"]] = loop.create_task(respond(r))

    threading.Thread(target=read_requests, args=(lambda r: loop.call_soon_threadsafe(dispatch, r),)).start()
    loop.run_forever()


if ASYNC:
    serve_asyncio()
else:
    serve_threads()
