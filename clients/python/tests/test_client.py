"""What is particular to Python. tests/conformance runs this against the server at KAHUNA_ADDR.

The server at KAHUNA_TLS_PORT has the certificate in KAHUNA_CA, which is for localhost.
"""

import _thread
import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
import gc
import os
import random
import signal
import socket
import sys
import threading
import time
import unittest
import uuid
import warnings
from collections.abc import Callable
from unittest import mock

import redis
import redis.asyncio

import kahuna
from kahuna import _connection
from kahuna._connection import Endpoint, ThreadConnection
from kahuna._multiplexer import Multiplexer
from kahuna._runtime import run_blocking

ADDR = os.environ["KAHUNA_ADDR"]
LONG = 3600  # a TTL within which no renewal is due
PATIENCE = 120
operator = redis.Redis.from_url(f"redis://{ADDR}").execute_command


def until(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.02)


class Threads(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(kahuna.Client(ADDR, timeout=PATIENCE))
        self.name = uuid.uuid4().hex
        self.lock = self.client.mutex(self.name, ttl=LONG)

    def test_each_attempt_may_create_a_field_outside(self):
        def fill(tx):
            field = min(tx.call("HLEN", self.name), 2)
            self.client.transaction(lambda inner: inner.call("HSETNX", self.name, field, 0))
            tx.call("HINCRBY", self.name, "n", 1)

        operator("HSET", self.name, "n", 0)
        self.client.transaction(fill)
        self.assertEqual(operator("HLEN", self.name), 3)

    def test_transaction_ends_with_its_hold(self) -> None:
        def work(tx: kahuna.Transaction) -> None:
            self.assertFalse(tx.delete(self.name + "absent"))
            tx.call("INCR", self.name)
            write(tx)
            operator("LOCKBREAK", self.name)

        fenced = [
            lambda tx: tx.set(self.name, 5, if_held=hold.fence),
            lambda tx: tx.delete(self.name, if_held=hold.fence),
        ]
        self.client.set(self.name, 1)
        while fenced:
            write, hold = fenced.pop(), self.lock.acquire()
            self.assertRaises(kahuna.ConditionError, self.client.transaction, work)
            self.assertEqual(self.client.get(self.name).text, "1")
        with self.assertRaises(kahuna.ConditionError):
            self.client.transaction(lambda tx: tx.delete(self.name + "absent", if_held=hold.fence))

    def test_asserted_transaction(self):
        def work(tx, meanwhile=("PING",)):
            tx.call("ZINCRBY", self.name, 1.5, "m")
            with contextlib.suppress(kahuna.LostError):
                tx.assert_held(hold.fence)
            operator(*meanwhile)

        hold = self.lock.acquire()
        self.assertFalse(self.client.transaction(lambda tx: tx.delete(self.name, if_held=hold.fence)))
        self.client.transaction(work)
        self.assertRaises(kahuna.LostError, self.client.transaction, lambda tx: work(tx, ("LOCKBREAK", self.name)))
        self.assertRaises(kahuna.LostError, self.client.transaction, work)
        self.assertEqual(self.client.transaction(lambda tx: tx.call("ZCOUNT", self.name, float("-inf"), 1.5)), 1)

    def test_conflicts_with_others_cause_no_refusal(self):
        def work(tx):
            attempt = operator("INCR", self.name + "attempts")
            self.client.transaction(lambda inner: inner.call("SADD", self.name, "member"))  # which changes nothing
            self.client.set(f"{self.name}{attempt % 2}", 1)  # which only the previous attempt has used
            tx.call("SCARD", self.name)
            tx.set(f"{self.name}{1 - attempt % 2}", 2)
            if attempt < 6:
                operator("SADD", self.name, attempt)
                tx.get(f"{self.name}new{attempt}")
                self.client.set(f"{self.name}new{attempt}", 0)
            return attempt

        operator("SADD", self.name, "member")
        self.assertEqual(self.client.transaction(work), 6)

    def test_transaction_commits_only_finished_work(self) -> None:
        def interrupted(tx: kahuna.Transaction) -> None:
            tx.set(self.name, 1)
            raise KeyboardInterrupt

        self.assertRaises(KeyboardInterrupt, self.client.transaction, interrupted, pessimistic=True)
        self.assertRaises(TypeError, self.client.transaction, lambda tx: asyncio.sleep(tx.set(self.name, 1)))
        self.assertRaises(RuntimeError, self.client.transaction(lambda tx: tx).set, self.name, 1)
        self.assertIsNone(self.client.transaction(lambda tx: tx.get(self.name), pessimistic=True))

    def test_block_releases_after_its_own_error(self):
        with self.assertRaises(ZeroDivisionError), self.lock.acquire():
            raise ZeroDivisionError
        until(lambda: operator("LOCKINFO", self.name) is None)

    def test_block_reports_a_loss_that_only_the_release_finds(self):
        with self.assertRaises(kahuna.LostError), self.lock.acquire():
            operator("LOCKBREAK", self.name)

    def test_fenced_writes_tell_a_loss_from_a_failed_condition(self):
        hold = self.lock.acquire()
        self.assertEqual(hold.set(self.name, 7, if_revision=0), 1)
        self.assertRaises(kahuna.ConditionError, hold.set, self.name, 8, if_revision=0)
        self.assertFalse(hold.delete(self.name, if_revision=5))
        for revision in (None, 1):
            self.assertTrue(hold.valid)
            operator("LOCKBREAK", self.name)
            self.assertRaises(kahuna.LostError, hold.set, self.name, 9, if_revision=revision)
            self.assertTrue(hold.wait(0))
            hold = self.lock.acquire()
        operator("LOCKBREAK", self.name)
        self.assertRaises(kahuna.LostError, hold.delete, self.name)
        self.assertEqual(self.client.get(self.name), kahuna.Entry(self.name, b"7", 1))

    def test_forked_child_leaves_the_lock_alone(self):
        with self.lock.acquire() as hold, self.client.lease(LONG) as lease:
            if (child := os.fork()) == 0:
                try:
                    hold.__exit__(None, None, None)
                    lease.release()
                    with self.client.mutex(self.name + "/child").acquire() as own:
                        own.set(self.name, f"{hold.valid} {lease.valid}")
                    self.client.close()
                finally:
                    os._exit(0)
            os.waitpid(child, 0)
            self.assertEqual(self.client.get(self.name).text, "False False")
            self.assertEqual(self.client.set(self.name, "parent", if_held=hold.fence, lease=lease), 2)

    def test_close_ends_waits_and_holds(self):
        hold, errors = self.lock.acquire(), []
        hold.on_lost(errors.append)

        def wait():
            with self.assertRaises(kahuna.ClosedError) as raised:
                self.lock.acquire()
            errors.append(raised.exception)

        threading.Thread(target=wait, daemon=True).start()
        until(lambda: operator("LOCKQUEUE", self.name))
        self.client.close()
        until(lambda: len(errors) == 2)
        self.assertRaises(kahuna.ClosedError, hold.check)
        self.assertRaises(kahuna.ClosedError, self.client.get, self.name)

    def test_a_lock_is_a_context_manager_and_a_decorator(self):
        semaphore = self.client.semaphore(self.name, 2, ttl=LONG)
        with semaphore as outer:
            with semaphore as inner:
                pass
            self.assertEqual((outer.valid, inner.valid), (True, False))
        self.assertEqual(len(self.lock(self.lock.holders)()), 1)
        self.assertEqual(self.lock.holders(), [])
        self.assertRaises(TypeError, self.lock, asyncio.sleep)

    def test_a_block_ends_its_own_hold_in_any_thread(self):
        slots = self.client.semaphore(self.name, 3, ttl=LONG)

        def statement():
            with slots as hold:
                yield hold

        def stack():
            with contextlib.ExitStack() as exits:
                yield exits.enter_context(slots)

        for block in (statement, stack):
            blocks = [block() for _ in range(3)]
            holds = [next(each) for each in blocks]
            next(blocks[1], None)
            self.assertEqual([hold.valid for hold in holds], [True, False, True])
            with concurrent.futures.ThreadPoolExecutor() as other:
                other.submit(next, blocks[2], None).result()
            self.assertEqual([hold.valid for hold in holds], [True, False, False])
            del blocks  # closes the first generator
            self.assertFalse(holds[0].valid)

    def test_a_decorated_function_must_finish_its_work(self):
        def generator():
            yield

        async def async_generator():
            yield

        for hidden in (
            functools.partial(asyncio.sleep, 0),
            generator,
            async_generator,
            contextlib.contextmanager(generator),
            contextlib.asynccontextmanager(async_generator),
        ):
            self.assertRaisesRegex(TypeError, "after the release", self.lock(lambda hidden=hidden: hidden()))

    def test_on_lost_runs_a_coroutine_and_needs_no_thread(self):
        hold, errors = self.lock.acquire(), []

        async def stop(error):
            await asyncio.sleep(0)
            errors.append(type(error))

        hold.on_lost(stop)
        operator("LOCKBREAK", self.name)
        with mock.patch.object(threading.Thread, "start", side_effect=RuntimeError("can't start new thread")):
            self.assertRaises(kahuna.LostError, hold.set, self.name, "late")
        self.assertEqual(errors, [kahuna.LostError])

    def test_labels_and_the_cancellation_of_one_wait(self):
        cancel, errors = kahuna.Cancellation(), []
        hold = self.client.mutex(self.name, ttl=LONG, label="job @7").acquire(cancel=cancel)
        client = self.enterContext(kahuna.Client(ADDR, timeout=PATIENCE, label="standby"))

        def wait(call):
            with self.assertRaises(kahuna.CancelledError) as raised:
                call()
            errors.append(raised.exception)

        for call in (
            lambda: client.mutex(self.name).acquire(cancel=cancel),
            lambda: client.election(self.name, ttl=LONG).campaign("me", cancel=cancel),
            lambda: next(client.watch(self.name, cancel=cancel)),
        ):
            threading.Thread(target=wait, args=(call,), daemon=True).start()
        until(lambda: [waiter.label for waiter in self.lock.waiters()] == ["standby"] * 2)
        cancel.cancel()
        until(lambda: len(errors) == 3 and not self.lock.waiters())
        self.assertTrue(hold.valid)
        self.assertEqual([(holder.label, holder.token) for holder in self.lock.holders()], [("job @7", hold.token)])

    def test_the_exception_of_a_signal_handler_ends_a_wait(self):
        def interrupt():
            until(self.lock.waiters)
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

        self.lock.acquire()
        for kind in (ArithmeticError, TimeoutError):

            def time_limit(*_, kind=kind):
                raise kind

            signal.signal(signal.SIGUSR1, time_limit)
            threading.Thread(target=interrupt).start()
            with self.assertRaises(kind) as raised:
                self.lock.acquire(PATIENCE)
            self.assertIs(type(raised.exception), kind)
            until(lambda: not self.lock.waiters())

    def test_only_the_adopter_releases_a_lease(self):
        granted = self.client.lease(LONG)
        self.client.set(self.name, "up", lease=granted)
        with self.client.adopt(granted.id) as adopted:
            self.assertEqual(adopted.ttl, LONG)
            with self.assertRaises(kahuna.LostError), granted:
                pass
            self.assertEqual(self.client.get(self.name).text, "up")
        until(lambda: self.client.get(self.name) is None)
        self.assertRaises(kahuna.LostError, self.client.adopt, granted.id)

    def test_an_asyncio_client_serves_one_loop_after_another(self):
        client = kahuna.aio.Client(ADDR, timeout=PATIENCE)

        @client.mutex(self.name, ttl=LONG)
        async def job():
            with self.assertRaisesRegex(RuntimeError, "another event loop"):
                await asyncio.to_thread(asyncio.run, client.get(self.name))
            return await client.set(self.name, "done")

        with warnings.catch_warnings(action="ignore", category=ResourceWarning):  # of the loops' last connections
            self.assertEqual([asyncio.run(job()) for _ in range(3)], [1, 2, 3])
            asyncio.run(client.close())
            gc.collect()

    def test_a_hold_is_lost_with_a_loop_that_is_closed_without_cancelling_its_tasks(self) -> None:
        client = kahuna.aio.Client(ADDR, timeout=PATIENCE)

        async def work() -> None:
            async with hold:
                self.fail("the block runs without a renewer")

        with warnings.catch_warnings(action="ignore", category=ResourceWarning):  # of the loops' last connections
            with contextlib.closing(asyncio.new_event_loop()) as loop:
                loop.set_exception_handler(lambda *_: None)  # it would log its pending task
                hold = loop.run_until_complete(client.mutex(self.name, ttl=LONG).acquire())
            self.assertRaisesRegex(kahuna.LostError, "event loop is closed", asyncio.run, work())
            asyncio.run(client.close())
            gc.collect()

    def test_holds_are_lost_if_the_thread_of_the_renewer_exits(self) -> None:
        with (
            mock.patch("kahuna._renewer.Renewer._sleep", side_effect=SystemExit),
            mock.patch("threading.excepthook"),
        ):
            hold = self.lock.acquire()
            self.assertTrue(hold.wait(PATIENCE))
        self.assertRaisesRegex(kahuna.LostError, "was stopped: SystemExit", hold.check)

    def test_settings_of_an_existing_client_and_of_a_url(self):
        url = f"redis://{ADDR}/2"
        host, port = ADDR.split(":")
        value = bytes(range(256)) * 4096
        for address in (url, redis.Redis(host, int(port), db=2, decode_responses=True)):
            with kahuna.Client(address, timeout=PATIENCE) as client:
                revision = client.set(self.name, value)
                self.assertEqual(client.get(self.name), kahuna.Entry(self.name, value, revision))
        self.assertEqual(redis.Redis.from_url(url).get(self.name), value)

    def test_a_long_wait_reports_a_wrong_address(self):
        with socket.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            with kahuna.Client(f"127.0.0.1:{unused.getsockname()[1]}", timeout=0.1) as client:
                self.assertRaisesRegex(kahuna.UnavailableError, "nothing was changed", client.mutex("x").acquire)

    def test_invalid_arguments(self):
        for address in ([], "localhost", "a:1,b:2"):
            self.assertRaises(ValueError, kahuna.Client, address)
        self.assertRaises(TypeError, kahuna.Client, ADDR, no_such_option=1)
        self.assertRaises(TypeError, kahuna.Client, redis.asyncio.Redis())
        self.assertRaises(ValueError, kahuna.Client, f"rediss://{ADDR}", ssl=False)
        kahuna.Client(f"rediss://{ADDR}", ssl=True).close()
        self.assertRaises(ValueError, kahuna.Client, ADDR, label="")
        self.assertRaises(TypeError, self.lock.acquire, cancel=threading.Event())
        self.assertRaises(TypeError, self.client.set, self.name, None)
        self.assertRaises(ValueError, self.client.mutex, self.name, ttl=float("nan"))
        self.assertRaises(ValueError, self.client.semaphore, self.name, 0)
        self.assertRaises(ValueError, self.lock.acquire, -1)

    def test_watch_options(self):
        since = self.client.timestamp()
        for key, value in ((self.name + "/other", "x"), (self.name, "old"), (self.name, "new")):
            self.client.set(key, value)
        self.client.delete(self.name)

        def changes(**options):
            watch = self.client.watch(self.name, since=since, exact=True, **options)
            return [(c.value, c.deleted, c.event, c.previous) for _ in range(3) for c in next(watch).changes]

        self.assertEqual(changes(keys_only=True), [(None, deleted, None, None) for deleted in (False, False, True)])
        self.assertEqual(
            changes(meta=True),
            [(b"old", False, "set", None), (b"new", False, "set", b"old"), (None, True, "delete", b"new")],
        )

    def test_sequence_settings(self):
        sequence = self.client.sequence(self.name)
        sequence.create(start=10, step=-2, minimum=0, maximum=10)
        self.assertEqual(list(sequence.reserve(3)), [10, 8, 6])
        sequence.alter(step=-5, cycle=True)
        self.assertEqual([sequence.next(key=key) for key in "aab"], [1, 1, 10])


def timestamp_with_threads(address, **options):
    with kahuna.Client(address, **options) as client:
        return client.timestamp()


def timestamp_with_full_executor(address, **options):
    async def main():
        loop, done = asyncio.get_running_loop(), threading.Event()
        loop.set_default_executor(concurrent.futures.ThreadPoolExecutor(1))
        loop.run_in_executor(None, done.wait)
        try:
            async with kahuna.aio.Client(address, **options) as client:
                return await client.timestamp()
        finally:
            done.set()

    return asyncio.run(main())


Helper = Callable[[], object]


class OutsideWrites(unittest.TestCase):
    def setUp(self) -> None:
        self.client = self.enterContext(kahuna.Client(ADDR, timeout=PATIENCE, db=3))
        self.rival = self.enterContext(kahuna.Client(ADDR, timeout=PATIENCE, db=3))
        self.other = uuid.uuid4().hex
        self.stock = self.other + "\udcffé"
        self.client.set(self.stock, 9)

    def nested(self, *command: str | int) -> Helper:
        return lambda: self.client.transaction(lambda tx: tx.call(*command))

    def take(self) -> None:
        self.client.set(self.stock, 8)

    def contend(self, *helpers: Helper, use: tuple[str | int, ...] = ("GET",)) -> None:
        """Begin each attempt with the next helper. All but the last then use the stock, and conflict on another key."""
        left = list(helpers)

        def work(tx: kahuna.Transaction) -> None:
            left.pop(0)()
            if left:
                tx.call("INCR", self.other + "/turn")
                self.rival.set(self.other + "/turn", 0)
                tx.call(use[0], self.stock, *use[1:])

        self.client.transaction(work, timeout=PATIENCE)
        self.assertEqual(left, [])

    def expect_refusal(self, *helpers: Helper, use: tuple[str, ...] = ("GET",)) -> None:
        """Check that only the last helper is refused."""
        self.contend(*helpers[:-1], lambda: self.assertRaisesRegex(RuntimeError, "remains", helpers[-1]), use=use)

    def test_a_function_writes_once(self) -> None:
        def work(tx: kahuna.Transaction) -> None:
            tx.call("INCR", self.stock)
            self.take()

        for pessimistic in False, True:
            before = self.client.get(self.stock).revision
            with self.assertRaisesRegex(RuntimeError, f"used key '{self.other}.* that write remains"):
                self.client.transaction(work, pessimistic=pessimistic, timeout=PATIENCE)
            self.assertEqual(self.client.get(self.stock).revision, before + 1)
        self.client.transaction(lambda tx: (tx.get(self.stock), self.take(), self.take()))

    def test_a_name_stays_barred(self) -> None:
        def swap() -> None:
            self.client.set(self.stock, 3, if_revision=self.client.get(self.stock).revision)

        def twice_nested() -> None:
            self.client.transaction(lambda _: self.take())

        for helper in (
            self.take,
            swap,
            twice_nested,
            self.nested("decr", self.stock),
            self.nested("SET", self.stock, "NX"),
        ):
            self.expect_refusal(helper, helper)
            self.expect_refusal(helper, lambda: None, self.take)
        for helper in self.client.sequence(self.stock).next, self.nested("SEQNEXT", self.stock):
            self.expect_refusal(helper, helper, use=("SEQNEXT",))

    def test_a_deletion_bars_nothing_but_is_refused(self) -> None:
        for delete in lambda: self.client.delete(self.stock), self.nested("DEL", self.stock):
            self.contend(delete, delete, self.take)
            self.expect_refusal(self.take, delete)
            self.assertEqual(self.client.get(self.stock).text, "8")

    def test_a_nested_transaction_counts_only_if_it_commits(self) -> None:
        def write(tx: kahuna.Transaction) -> None:
            tx.set(self.other, 1)
            with contextlib.suppress(RuntimeError):
                tx.set(self.stock, 1)

        def roll_back() -> None:
            self.assertRaises(ZeroDivisionError, self.client.transaction, lambda tx: (write(tx), 1 / 0))

        self.contend(roll_back, self.take)
        self.expect_refusal(self.take, lambda: self.client.transaction(write))
        self.assertIsNone(self.client.get(self.other))

    def test_a_pop_counts_unless_it_finds_nothing(self) -> None:
        self.rival.delete(self.stock)
        pop = self.nested("ZPOPMIN", self.stock)
        self.contend(pop, lambda: self.client.set(self.stock, 1), use=("EXISTS",))

        self.rival.delete(self.stock)
        self.nested("ZADD", self.stock, 1, "a", 2, "b")()
        with self.assertRaisesRegex(RuntimeError, "that write remains"):
            self.client.transaction(lambda tx: (tx.call("ZCARD", self.stock), pop(), tx.set(self.other, 1)))
        self.assertEqual(self.client.transaction(lambda tx: tx.call("ZCARD", self.stock)), 1)

    def test_a_failed_condition_bars_nothing(self) -> None:
        def fail() -> None:
            self.assertRaises(kahuna.ConditionError, self.client.set, self.stock, 0, if_revision=1 << 40)

        compare = ("SET", self.stock, 0, "IFEQ", "other")
        self.contend(fail, self.nested(*compare), self.nested(*compare, "GET"), self.take)

    def test_a_creation_or_an_allocation_with_a_key_may_be_repeated(self) -> None:
        stock, sequence = self.stock, self.client.sequence(self.stock)
        for create in lambda: self.client.set(stock, 1, if_revision=0), self.nested("SET", stock, 1, "nx"):

            def recreate(create: Helper = create) -> None:
                self.rival.delete(stock)
                create()

            self.contend(recreate, self.take, recreate)
        for helper in lambda: sequence.next(key="a"), self.nested("SEQNEXT", stock, "idem", "b"):
            self.contend(helper, sequence.next, helper, use=("SEQNEXT",))

    def test_other_names_and_callers_are_free(self) -> None:
        for helper in (
            lambda: self.client.set(self.other, self.stock),
            self.client.sequence(self.stock).next,
            lambda: self.rival.set(self.stock, 1),
            lambda: asyncio.run(asyncio.to_thread(self.take)),  # which inherits the context
            self.nested("GET", self.stock),
            self.nested("EVAL", "redis.call('DECR', KEYS[1])", 1, self.stock),
        ):
            self.contend(helper, helper, self.take, helper)

    def test_a_lock_or_an_earlier_version_is_no_use(self) -> None:
        for use in ("LOCKINFO",), ("KGET", "asof", self.client.timestamp()), ("SEQNEXT",):
            self.contend(self.take, self.take, use=use)

    def test_a_context_that_outlives_the_function_is_outside(self) -> None:
        contexts = []
        self.contend(self.take, lambda: contexts.append(contextvars.copy_context()))
        contexts[0].run(self.take)

    def test_other_tasks_may_write(self) -> None:
        async def main() -> None:
            async def work(tx: kahuna.aio.Transaction) -> None:
                await tx.call("INCR", self.stock)
                await asyncio.create_task(client.set(self.stock, 2))
                await client.transaction(lambda inner: asyncio.gather(inner.set(self.stock, 3)))

            async with kahuna.aio.Client(ADDR, timeout=PATIENCE, db=3) as client:
                await client.transaction(work)

        self.assertRaisesRegex(RuntimeError, "that write remains", asyncio.run, main())
        self.assertEqual(self.client.get(self.stock).text, "2")


class Connections(unittest.TestCase):
    clients = (timestamp_with_threads, timestamp_with_full_executor)

    @unittest.skipUnless(sys.platform == "linux", "it needs several loopback addresses")
    def test_a_name_whose_first_addresses_refuse_and_are_frozen(self):
        host, port = ADDR.split(":")
        refusing, frozen = (f"127.{random.randrange(1, 255)}.{random.randrange(255)}.{last}" for last in (2, 3))
        self.enterContext(socket.socket()).bind((refusing, int(port)))
        self.enterContext(socket.create_server((frozen, int(port))))
        real = socket.getaddrinfo

        def getaddrinfo(name, *args):
            return [r for ip in ((refusing, frozen, host) if name == "localhost" else [name]) for r in real(ip, *args)]

        with mock.patch("socket.getaddrinfo", getaddrinfo), concurrent.futures.ThreadPoolExecutor() as both:
            calls = [both.submit(timestamp, f"localhost:{port}", timeout=PATIENCE) for timestamp in self.clients]
            self.assertTrue(all(call.result() > 0 for call in calls))

    def test_the_certificate_must_be_for_the_host(self):
        port, tls = os.environ["KAHUNA_TLS_PORT"], {"ssl": True, "ssl_ca_certs": os.environ["KAHUNA_CA"]}
        for timestamp in self.clients:
            self.assertTrue(timestamp(f"localhost:{port}", timeout=PATIENCE, **tls))
            for wrong in (f"127.0.0.1:{port}", f"rediss://127.0.0.1:{port}"):
                self.assertRaises(kahuna.UnavailableError, timestamp, wrong, timeout=0.01, **tls)
                self.assertTrue(timestamp(wrong, timeout=PATIENCE, ssl_check_hostname=False, **tls))
            self.assertTrue(timestamp(f"127.0.0.1:{port}", timeout=PATIENCE, ssl=True, ssl_cert_reqs="none"))
        existing = redis.Redis("127.0.0.1", int(port), **tls)
        self.assertRaises(kahuna.UnavailableError, timestamp_with_threads, existing, timeout=0.01)

    def test_a_write_avoids_a_connection_that_the_server_has_just_closed(self):
        async def with_asyncio():
            async with kahuna.aio.Client(ADDR, **options) as client:
                for pause in (0, 0.05, 0):  # without a pause, the loop has not seen the end of the stream
                    await client.set(user, 1)
                    operator("CLIENT", "KILL", "USER", user)
                    if pause:
                        await asyncio.sleep(pause)

        user = uuid.uuid4().hex
        options = {"timeout": PATIENCE, "username": user, "password": "secret"}
        operator("ACL", "SETUSER", user, "on", ">secret", "+@all", "~*")
        asyncio.run(with_asyncio())
        with kahuna.Client(ADDR, **options) as client:
            client.set(user, 2)
            operator("CLIENT", "KILL", "USER", user)
            client.set(user, 3)
        self.assertEqual(operator("GET", user), b"3")

    def test_library_name(self) -> None:
        async def names(**options: str) -> set[str]:
            user = uuid.uuid4().hex
            operator("ACL", "SETUSER", user, "on", ">secret", "+@all", "~*")
            options |= {"username": user, "password": "secret"}
            with kahuna.Client(ADDR, timeout=PATIENCE, **options) as blocking:
                async with kahuna.aio.Client(ADDR, timeout=PATIENCE, **options) as client:
                    self.assertEqual([blocking.set(user, 1), await client.set(user, 2)], [1, 2])
                    return {entry["lib-name"] for entry in operator("CLIENT LIST") if entry["user"] == user}

        self.assertEqual(asyncio.run(names()), {"redis-py(kahuna)"})
        with mock.patch("kahuna._connection._SET_NAME", (b"CLIENT", b"UNKNOWN")):
            self.assertLessEqual(asyncio.run(names()), {"", "redis-py"})
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            for name in "shop", "redis-py":
                self.assertEqual(asyncio.run(names(lib_name=name)), {name})

    def test_each_connection_gets_the_current_password(self):
        user, passwords = uuid.uuid4().hex, ["old"]

        async def current():
            return passwords[0]

        operator("ACL", "SETUSER", user, "on", ">old", "+@all")
        with kahuna.Client(ADDR, timeout=PATIENCE, username=user, password=lambda: passwords[0]) as client:
            first = client.timestamp()
            operator("ACL", "SETUSER", user, "<old", ">new")
            operator("CLIENT", "KILL", "USER", user)
            passwords[0] = "new"
            self.assertGreater(client.timestamp(), first)
        self.assertTrue(timestamp_with_full_executor(ADDR, timeout=PATIENCE, username=user, password=current))
        for timestamp in self.clients:
            for broken in (lambda: 1 / 0, lambda: None):
                with self.assertRaisesRegex(kahuna.UnavailableError, "the password function"):
                    timestamp(ADDR, timeout=0.01, password=broken)


class Watches(unittest.TestCase):
    def setUp(self) -> None:
        self.name = uuid.uuid4().hex
        self.threads = self.enterContext(concurrent.futures.ThreadPoolExecutor(20))
        self.client = self.enterContext(kahuna.Client(ADDR, timeout=PATIENCE, client_name=self.name))

    def await_watches(self, count: int) -> None:
        """Wait until one connection of the client has that many watches."""
        wanted = {f"name={self.name}", f"kwatch={count}"}
        until(lambda: any(wanted <= set(line.split()) for line in operator("CLIENT", "LIST").decode().splitlines()))

    def wakeable_connection(self) -> ThreadConnection:
        connection = ThreadConnection(self.client._core._pool.servers[0].endpoint, None, PATIENCE)
        self.addCleanup(connection.close)
        for _ in range(2):
            run_blocking(connection.call([[b"PING"]], PATIENCE, []))
        self.assertTrue(connection.open_wakeup())
        return connection

    def test_a_watch_is_the_first_user_of_a_connection(self) -> None:
        async def first_change() -> kahuna.Commit:
            async with kahuna.aio.Client(ADDR, timeout=PATIENCE) as client:
                return await anext(client.watch(self.name, since=since))

        since = operator("TIMESTAMP")
        operator("SET", self.name, 1)
        self.assertEqual(next(self.client.watch(self.name, since=since)).changes[0].text, "1")
        self.assertEqual(asyncio.run(first_change()).changes[0].text, "1")

    def test_a_watch_needs_no_mutex_to_begin_or_end_a_request(self) -> None:
        first = self.threads.submit(next, self.client.watch(self.name))
        self.await_watches(1)
        pool = self.client._core._pool
        multiplexer = pool._multiplexer
        with pool._start_mutex, multiplexer._mutex:
            second = self.threads.submit(next, self.client.watch(self.name))
            until(lambda: len(multiplexer.pending()) == 2)
            for tag in list(multiplexer._requests):
                multiplexer._finish(tag, [[1, self.name.encode(), 1, b"first"]])
            self.assertEqual(first.result(PATIENCE).changes[0].text, "first")
        self.client.set(self.name, "second")
        self.assertEqual(second.result(PATIENCE).changes[0].text, "second")

    def test_a_watch_outlasts_a_multiplexer_that_stops_as_it_begins(self) -> None:
        def stopping_add(multiplexer: Multiplexer, request) -> None:
            if steps:
                with multiplexer._mutex:
                    for step in steps.pop():
                        add(multiplexer, request) if step == "add" else multiplexer.stop()
            else:
                add(multiplexer, request)

        add, steps = Multiplexer.add, [("add", "stop"), ("stop", "add")]
        since = self.client.timestamp()
        self.client.set(self.name, 1)
        with (
            mock.patch.object(Multiplexer, "add", stopping_add),
            mock.patch.object(Multiplexer, "end", lambda _: None),  # it would stop once more
        ):
            commit = self.threads.submit(next, self.client.watch(self.name, since=since)).result(PATIENCE)
        self.assertEqual((commit.changes[0].text, steps), ("1", []))

    def test_a_connection_reads_nothing_after_the_last_reply(self) -> None:
        connection = self.wakeable_connection()
        connection.send([[b"PING"]])
        connection._write()
        until(connection.can_resume)
        with mock.patch.object(connection, "_read", wraps=connection._read) as read:
            self.assertEqual(len(run_blocking(connection.receive(PATIENCE))), 1)
        read.assert_called_once()

    def test_an_interrupted_wakeup_does_not_suppress_the_next(self) -> None:
        connection = self.wakeable_connection()
        with mock.patch.object(socket.socket, "send", side_effect=KeyboardInterrupt):
            self.assertRaises(KeyboardInterrupt, connection.wake)
        connection.wake()
        self.assertEqual(connection._wakeup[0].recv(10), b"\0")

    def test_a_forked_child_does_not_use_the_wakeup(self) -> None:
        connection = self.wakeable_connection()
        with connection._wakeup_mutex, mock.patch("os.getpid", return_value=0):
            self.threads.submit(connection.wake).result(PATIENCE)
            self.assertRaises(BlockingIOError, connection._wakeup[0].recv, 10)
            self.threads.submit(connection.close_wakeup).result(PATIENCE)

    def test_wakeups_and_replies_are_combined(self) -> None:
        connection = self.wakeable_connection()
        for _ in range(2):
            connection.wake()
            connection.wake()
            self.assertEqual(connection._wakeup[0].recv(10, socket.MSG_PEEK), b"\0")
            self.assertEqual(run_blocking(connection.receive(PATIENCE)), [])
        connection.send([[b"PING"]] * 3)
        self.assertEqual(len(run_blocking(connection.receive(PATIENCE))), 3)
        connection.close_wakeup()
        connection.wake()

    def test_a_watch_polls_on_the_same_connection_without_spare_descriptors(self) -> None:
        since = self.client.timestamp()
        self.client.set(self.name, 1)
        for lack in (
            mock.patch("socket.socketpair", side_effect=OSError),
            mock.patch.object(_connection, "_WAKEUPS_MAX", 0),
        ):
            name = uuid.uuid4().hex
            with lack, kahuna.Client(ADDR, timeout=PATIENCE, client_name=name) as client:
                self.assertEqual(next(client.watch(self.name, since=since)).changes[0].text, "1")
                (line,) = [line for line in operator("CLIENT", "LIST").decode().splitlines() if name in line]
                self.assertIn("cmd=kchanges", line)

    def test_the_password_function_may_need_the_thread_of_a_watch(self) -> None:
        operator("ACL", "SETUSER", self.name, "on", ">secret", "+@all", "~*")
        since = self.client.timestamp()
        self.client.set(self.name, 1)
        local = threading.local()
        local.password = "secret"
        mutex = threading.RLock()
        self.enterContext(mutex)
        for password in lambda: local.password, lambda: mutex.acquire(timeout=PATIENCE) and "secret":
            with kahuna.Client(ADDR, timeout=PATIENCE, username=self.name, password=password) as client:
                self.assertEqual(next(client.watch(self.name, since=since)).changes[0].text, "1")

    def test_an_idle_connection_keeps_no_wakeup(self) -> None:
        commit = self.threads.submit(next, self.client.watch(self.name))
        self.await_watches(1)
        self.assertTrue(_connection._wakeable)
        self.client.set(self.name, 1)
        commit.result(PATIENCE)
        until(lambda: not _connection._wakeable)

    def test_threads_get_every_commit_over_tls(self) -> None:
        def follow() -> list[int]:
            watch = client.watch(self.name, since=since)
            return [next(watch).changes[0].revision for _ in range(10)]

        address = f"rediss://localhost:{os.environ['KAHUNA_TLS_PORT']}"
        client = self.enterContext(kahuna.Client(address, timeout=PATIENCE, ssl_ca_certs=os.environ["KAHUNA_CA"]))
        since = client.timestamp()
        followers = [self.threads.submit(follow) for _ in range(20)]
        revisions = [client.set(self.name, bytes(20_000)) for _ in range(10)]
        self.assertEqual([follower.result(PATIENCE) for follower in followers], [revisions] * 20)

    def test_a_fork_waits_for_the_thread_of_an_idle_multiplexer(self) -> None:
        def slow_end(multiplexer: Multiplexer) -> None:
            time.sleep(0.2)
            ended.append(True)
            end(multiplexer)

        end, ended = Multiplexer.end, []
        since = self.client.timestamp()
        self.client.set(self.name, 1)
        with mock.patch.object(Multiplexer, "end", slow_end), mock.patch("kahuna._watch._FORK_WAIT_TIME", PATIENCE):
            next(self.client.watch(self.name, since=since))
            if (child := os.fork()) == 0:
                os._exit(len(ended))
        self.assertEqual(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), 1)

    def test_a_signal_handler_that_forks_or_raises_harms_no_other_watch(self) -> None:
        def interrupt() -> None:
            self.await_watches(2)
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

        def handle(*_: object) -> None:
            if child := os.fork():
                os.waitpid(child, 0)
                raise KeyboardInterrupt
            signal.alarm(PATIENCE)

        self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, handle))
        parent = os.getpid()
        other = self.threads.submit(next, self.client.watch(self.name))
        self.threads.submit(interrupt)
        with self.assertRaises(KeyboardInterrupt):
            try:
                next(self.client.watch(self.name + "idle"))
            except kahuna.LostError:
                self.client.set(self.name, "from the child")
            finally:
                if os.getpid() != parent:
                    os._exit(0)
        self.assertEqual(other.result(PATIENCE).changes[0].text, "from the child")

    def test_an_interruption_without_a_signal_ends_a_watch(self) -> None:
        def interrupt() -> None:
            self.await_watches(1)
            _thread.interrupt_main(signal.SIGUSR1)

        self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, signal.default_int_handler))
        self.threads.submit(interrupt)
        with mock.patch("kahuna._runtime._THREAD_WAKE_INTERVAL", 0.05):
            self.assertRaises(KeyboardInterrupt, next, self.client.watch(self.name))

    def test_a_signal_handler_can_watch_while_its_thread_begins_a_watch(self) -> None:
        since = self.client.timestamp()
        self.client.set(self.name, 1)
        add = Multiplexer.add
        commits = []

        def interrupted_add(*args) -> None:
            patch.stop()
            commits.append(next(self.client.watch(self.name, since=since)))
            add(*args)

        patch = mock.patch.object(Multiplexer, "add", interrupted_add)
        patch.start()
        self.addCleanup(patch.stop)
        commits.append(self.threads.submit(next, self.client.watch(self.name, since=since)).result(PATIENCE))
        self.assertEqual([commit.changes[0].text for commit in commits], ["1", "1"])

    def test_an_exception_during_the_start_of_the_thread_reaches_the_caller(self) -> None:
        since = self.client.timestamp()
        self.client.set(self.name, 1)
        with (
            mock.patch("_thread.start_new_thread", side_effect=RuntimeError("time limit")),
            mock.patch("kahuna._runtime._is_patched", return_value=False),
        ):
            self.assertRaises(RuntimeError, next, self.client.watch(self.name, since=since))
        self.threads.submit(next, self.client.watch(self.name, since=since)).result(PATIENCE)

    def test_a_watch_reads_for_itself_if_sockets_are_patched(self) -> None:
        class Patched(socket.socket):
            pass

        since = self.client.timestamp()
        self.client.set(self.name, 1)
        with mock.patch("socket.socket", Patched), mock.patch("kahuna._multiplexer.Multiplexer.serve") as serve:
            self.threads.submit(next, self.client.watch(self.name, since=since)).result(PATIENCE)
        serve.assert_not_called()

    def test_a_large_batch_does_not_block_a_large_reply(self) -> None:
        def serve() -> None:
            with listener.accept()[0] as peer, peer.makefile("rb") as lines:
                while (line := lines.readline()) != b"ECHO\r\n":
                    if line in (b"PING\r\n", b"CLIENT\r\n", b"HELLO\r\n"):
                        peer.sendall(b"+OK\r\n")
                peer.sendall(b"$%d\r\n%b\r\n" % (len(large), large))

                lines.read(len(large))
                peer.sendall(b":1\r\n")
                lines.read()

        large = bytes(16 << 20)  # more than the buffers of the sockets hold
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.threads.submit(serve)
        endpoint = Endpoint(redis.Redis, f"127.0.0.1:{listener.getsockname()[1]}", {})
        connection = self.enterContext(contextlib.closing(ThreadConnection(endpoint, None, PATIENCE)))
        for _ in range(2):
            run_blocking(connection.call([[b"PING"]], PATIENCE, []))
        self.assertTrue(connection.open_wakeup())
        connection.send([[b"ECHO"], [b"EXISTS", large]])
        replies = []
        while len(replies) < 2:
            replies += run_blocking(connection.receive(PATIENCE))
        self.assertTrue(replies == [large, 1])

    def test_one_event_loop_after_another(self) -> None:
        async def watch() -> None:
            waits = [asyncio.ensure_future(anext(client.watch(self.name + suffix))) for suffix in ("", "idle")]
            await asyncio.to_thread(self.await_watches, 2)
            operator("SET", self.name, 1)
            await asyncio.wait_for(waits[0], PATIENCE)

        client = kahuna.aio.Client(ADDR, timeout=PATIENCE, client_name=self.name)
        with self.assertNoLogs("asyncio"):
            for _ in range(2):
                asyncio.run(watch())
            asyncio.run(client.close())

    def test_a_loop_that_stops_after_a_page_leaks_no_connection(self) -> None:
        async def first_commit() -> kahuna.Commit:
            return await anext(client.watch(self.name, since=since))

        since = operator("TIMESTAMP")
        operator("SET", self.name, 1)
        client = kahuna.aio.Client(ADDR, timeout=PATIENCE, client_name=self.name)
        self.enterContext(mock.patch("kahuna._multiplexer._CONSUMER_TIME", PATIENCE))
        with self.assertLogs("asyncio"):  # of the pending tasks
            for _ in range(3):
                with contextlib.closing(asyncio.new_event_loop()) as loop:
                    loop.run_until_complete(first_commit())
            asyncio.run(client.get(self.name))
            asyncio.run(client.close())
            gc.collect()
        until(lambda: f"name={self.name}" not in operator("CLIENT", "LIST").decode())


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.client = await self.enterAsyncContext(kahuna.aio.Client(ADDR, timeout=PATIENCE))
        self.name = uuid.uuid4().hex
        self.lock = self.client.mutex(self.name, ttl=LONG)

    async def test_each_watch_logs_in_with_its_own_context(self):
        operator("ACL", "SETUSER", self.name, "on", ">secret", "+@all", "~*")
        since = await self.client.timestamp()
        await self.client.set(self.name, 1)
        password = contextvars.ContextVar("password")

        async def follow(word):
            password.set(word)
            return await anext(client.watch(self.name, since=since))

        async with kahuna.aio.Client(ADDR, timeout=PATIENCE, username=self.name, password=password.get) as client:
            _, commit = await asyncio.gather(follow("revoked"), follow("secret"), return_exceptions=True)
        self.assertEqual(commit.changes[0].text, "1")

    async def test_loss_cancels_the_block(self):
        with self.assertRaises(kahuna.LostError):
            async with self.client.mutex(self.name, ttl=6):
                operator("LOCKBREAK", self.name)
                await asyncio.sleep(PATIENCE)
                self.fail("the block was not cancelled")
        self.assertEqual(asyncio.current_task().cancelling(), 0)

    async def test_another_cancellation_passes_through_and_releases(self):
        with self.assertRaises(TimeoutError):
            async with asyncio.timeout(None) as timeout, self.lock.acquire():
                timeout.reschedule(0)
                await asyncio.sleep(PATIENCE)
        await asyncio.to_thread(until, lambda: operator("LOCKINFO", self.name) is None)

    async def test_cancelled_wait_whose_socket_a_child_has_inherited(self):
        await self.lock.acquire()
        waiter = asyncio.create_task(self.lock.acquire())
        await asyncio.to_thread(until, lambda: operator("LOCKQUEUE", self.name))
        done, tell = os.pipe()
        if (child := os.fork()) == 0:
            os.close(tell)
            os.read(done, 1)
            os._exit(0)
        try:
            waiter.cancel()
            await asyncio.wait([waiter])
            # The server must see the end of the connection, which the child still has.
            await asyncio.to_thread(until, lambda: not operator("LOCKQUEUE", self.name))
        finally:
            os.close(tell)
            os.waitpid(child, 0)

    async def test_close_ends_all_tasks(self):
        await self.lock.acquire()
        waiter, cancelled = (asyncio.create_task(self.lock.acquire()) for _ in range(2))
        await asyncio.to_thread(until, lambda: len(operator("LOCKQUEUE", self.name)) == 2)
        cancelled.cancel()
        await asyncio.wait([cancelled])
        await asyncio.wait_for(self.client.close(), PATIENCE)
        with self.assertRaises(kahuna.ClosedError):
            await waiter
        await self.client.close()
        self.assertEqual(asyncio.all_tasks(), {asyncio.current_task()})


if __name__ == "__main__":
    unittest.main()
