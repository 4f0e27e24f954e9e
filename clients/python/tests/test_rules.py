"""The rules for renewal, loss, waits and retries. These tests need no server."""

import ast
import asyncio
import collections
import contextlib
import functools
import graphlib
import itertools
import math
import os
import pathlib
import random
import socket
import sys
import threading
import time
import unittest
from collections.abc import AsyncIterator
from typing import Any
from unittest import mock

from simulation import SILENCE, Server, simulated

import kahuna
from kahuna import _clock
from kahuna._connection import Endpoint, OverdueError
from kahuna._grid import on_grid
from kahuna._multiplexer import Multiplexer
from kahuna._renewer import _position
from kahuna._runtime import AsyncRuntime, ThreadRuntime, run_blocking
from kahuna._watch import _FORK_WAIT_TIME
from kahuna.aio import Client, Hold, Transaction

AS_HOLDER = ["LEASE", "42", "HOLDER", "0"]
ADOPTED = "lease 42 has another holder, which has adopted or bound it"
PUBLISHED = [b"value", b"me", b"lease", Server.LEASE, b"timestamp", 1]
FAST_HELLO = [b"usual-reply-ms", 40, b"longest-reply-ms", 6000]
SLOW_HELLO = [b"usual-reply-ms", 36_000, b"longest-reply-ms", 77_000]
PATIENT_HELLO = [b"usual-reply-ms", 40, b"longest-reply-ms", 26_000]  # the timeouts of this server are long


async def acquire_many(client: Client, count: int, ttl: float = 15) -> list[Hold]:
    return await asyncio.gather(*(client.mutex(f"lock/{i}", ttl=ttl).acquire() for i in range(count)))


def start_eagerly(loop: asyncio.AbstractEventLoop, work: Any, **_: Any) -> asyncio.Task[Any]:
    """A task factory that ignores the option eager_start."""
    return asyncio.Task(work, loop=loop, eager_start=True)


class Renewing(unittest.TestCase):
    @simulated
    async def test_holds_are_renewed_under_any_task_factory(self, client: Client, server: Server) -> None:
        for factory in asyncio.eager_task_factory, start_eagerly:
            asyncio.get_running_loop().set_task_factory(factory)
            async with client.mutex("a", ttl=3), client.lease(3):
                await asyncio.sleep(30)
            await asyncio.sleep(1)  # the planner ends

    @simulated
    async def test_holds_are_lost_if_the_planner_is_cancelled(self, client: Client, server: Server) -> None:
        for has_begun in False, True:
            hold = await client.mutex("a", ttl=3).acquire()
            if has_begun:
                await asyncio.sleep(0.1)
            for task in asyncio.all_tasks() - {asyncio.current_task()}:
                task.cancel()
            self.assertTrue(await hold.wait(0.1))
            self.assertRaisesRegex(kahuna.LostError, "was stopped", hold.check)
        self.assertFalse(await (await client.mutex("a", ttl=3).acquire()).wait(30), "no new planner has started")

    @simulated
    async def test_holds_are_lost_if_a_sender_fails(self, client: Client, server: Server) -> None:
        def fail(command: list[str]) -> Any:
            if command[0] == "LOCKINFO":
                raise ZeroDivisionError
            return NotImplemented

        lease = await client.lease(3)
        for first_reply in None, "TRYAGAIN no":  # the second makes a sender of parts fail
            server.script = fail
            server.on("LOCKINFO", first_reply, times=0 if first_reply is None else 1)
            hold = await client.mutex("a", lease=lease).acquire()  # its check has no deadline
            self.assertTrue(await hold.wait(3))
            self.assertRaisesRegex(kahuna.LostError, "was stopped: ZeroDivisionError", hold.check)
        self.assertTrue(lease.valid)
        self.assertEqual(client._pool.checker._senders, 0)


class Loss(unittest.TestCase):
    @simulated
    async def test_a_release_reports_a_loss_that_it_finds(self, client: Client, server: Server) -> None:
        for grant, release, gone in (
            (client.mutex("a").acquire, "UNLOCK", 0),
            (client.lease, "LEASE REVOKE", None),
            (client.lease, "LEASE REVOKE", ADOPTED),
            (lambda: client.election("e").campaign("me"), "LEASE REVOKE", 1),
        ):
            held = await grant()
            server.on(release, gone, times=1)
            with self.assertRaisesRegex(kahuna.LostError, "had ended before its release"):
                await held.release()
            await held.release()

    @simulated
    async def test_a_repeated_release_is_no_loss(self, client: Client, server: Server) -> None:
        for grant, release, gone in (client.mutex("a").acquire, "UNLOCK", 0), (client.lease, "LEASE REVOKE", None):
            held = await grant()
            server.on(release, gone)
            server.on(release, "UNCERTAIN timed out", times=1)
            await held.release()

    @simulated
    async def test_a_release_does_not_repeat_a_loss(self, client: Client, server: Server) -> None:
        server.on("LOCKEXTEND", None)
        server.on("UNLOCK", 0)
        hold = await client.mutex("a").acquire()
        await hold.wait()
        await hold.release()

    @simulated
    async def test_ttl_counts_from_before_the_grant_was_requested(self, client: Client, server: Server) -> None:
        await client.get("opens a connection")
        server.delay = 1
        server.on("LOCKEXTEND", SILENCE)
        sent = time.monotonic()
        hold = await client.mutex("a", ttl=9).acquire()
        await hold.wait()
        self.assertAlmostEqual(time.monotonic() - sent, 9 - 0.9, places=2)

    @simulated
    async def test_ttl_counts_from_before_the_renewal_was_sent(self, client: Client, server: Server) -> None:
        for grant in (client.mutex("a", ttl=30).acquire, lambda: client.lease(30)):
            server.script, server.delay = lambda _: NotImplemented, 0
            held = await grant()
            server.delay = 1.9  # below the timeout for a new connection
            await asyncio.sleep(13)
            sent = server.calls[-1].at
            server.script = lambda _: SILENCE
            await held.wait()
            self.assertAlmostEqual(time.monotonic() - sent, 30 - 1, places=2)

    @simulated
    async def test_a_pause_shows_before_any_timer_has_run(self, client: Client, server: Server) -> None:
        lease = await client.lease(10)
        held = [lease, await client.mutex("a", ttl=10).acquire(), await client.mutex("b", lease=lease).acquire()]
        server.pause_client(9)
        self.assertEqual([each.valid for each in held], [False] * 3)

    @simulated
    async def test_on_lost_is_called_at_the_deadline_and_not_after_a_release(
        self, client: Client, server: Server
    ) -> None:
        lost, released = await acquire_many(client, 2, ttl=10)
        server.on("LOCKEXTEND", SILENCE)
        began, calls = time.monotonic(), []
        for hold in (lost, released):
            hold.on_lost(lambda _: calls.append(round(time.monotonic() - began, 1)))
        await released.release()
        await asyncio.sleep(20)
        self.assertEqual(calls, [9])

    @simulated
    async def test_another_token_or_none_ends_the_hold(self, client: Client, server: Server) -> None:
        for reply in (None, Server.TOKEN + 1):
            hold = await client.mutex("a", ttl=9).acquire()
            server.on("LOCKEXTEND", reply, times=1)
            self.assertTrue(await hold.wait(3.1))
        self.assertEqual(server.received("LOCKEXTEND")[0][3:], ["9000", "TOKEN", "7"])

    @simulated
    async def test_a_hold_on_a_lease_is_checked_and_never_extended(self, client: Client, server: Server) -> None:
        lease = await client.lease(9)
        hold = await client.mutex("a", lease=lease).acquire()
        self.assertFalse(await hold.wait(20))
        server.on("LOCKINFO", None)
        self.assertTrue(await hold.wait(3.1))
        self.assertTrue(lease.valid)
        self.assertEqual(server.received("LOCKEXTEND"), [])

    @simulated
    async def test_a_lost_leadership_lets_its_lease_expire(self, client: Client, server: Server) -> None:
        leadership = await client.election("e", ttl=6).campaign("me")
        server.on("LOCKINFO", None)
        self.assertTrue(await leadership.wait(1.1))
        server.calls.clear()
        await asyncio.sleep(20)
        self.assertEqual(server.calls, [])

    @simulated
    async def test_an_adopted_lease_is_lost_to_the_next_holder(self, client: Client, server: Server) -> None:
        lease = await client.adopt(Server.LEASE)
        server.on("LEASE", ADOPTED)
        self.assertTrue(await lease.wait(2.1))
        await lease.release()
        self.assertEqual(
            server.received("LEASE")[1:], [["LEASE", verb, "42", "HOLDER", "9"] for verb in ("RENEW", "REVOKE")]
        )


class LateReplies(unittest.TestCase):
    @simulated
    async def test_a_slow_reply_at_the_limit_keeps_the_connection(self, client: Client, server: Server) -> None:
        hold = await client.mutex("a", ttl=15).acquire()
        reserved = server.calls[-1].connection
        delays = {"LOCKEXTEND": [2.6, 0, 0, 6], "UNLOCK": [1.5]}

        def script(command: list[str]) -> object:
            waiting = delays.get(command[0])
            server.delay = waiting.pop(0) if waiting else 0.001
            return NotImplemented if server.answering is reserved else "max number of clients reached"

        server.script = script
        self.assertFalse(await hold.wait(60))
        await hold.release()
        self.assertEqual(delays, {"LOCKEXTEND": [], "UNLOCK": []})

    @simulated
    async def test_an_overdue_connection_is_closed(self, client: Client, server: Server) -> None:
        hold = await client.mutex("a", ttl=15).acquire()
        server.drop_connections()
        self.assertFalse(await hold.wait(60))
        self.assertEqual(sum(connection.open for connection in server.connections), 1)
        server.script = lambda _: SILENCE
        self.assertTrue(await hold.wait(60))
        await client.close()
        await asyncio.sleep(10)
        self.assertFalse(any(connection.open for connection in server.connections))

    def test_a_wait_ends_under_a_frozen_clock(self) -> None:
        event = ThreadRuntime().event()
        rescue = threading.Timer(30, event.set)
        rescue.start()
        self.addCleanup(rescue.cancel)
        with mock.patch("time.monotonic", return_value=0), mock.patch("kahuna._clock.now", return_value=0):
            self.assertFalse(run_blocking(event.wait(0.01)))

    def test_a_connection_discards_a_late_reply(self) -> None:
        def serve(listener: socket.socket, timed_out: threading.Event) -> None:
            with listener.accept()[0] as peer, peer.makefile("rb") as lines:
                for header in lines:
                    args = [lines.readline() for _ in range(2 * int(header[1:]))]
                    if args[-1] == b"late\r\n":
                        timed_out.wait()
                    peer.sendall(b"+" + args[-1])

        async def run(runtime: AsyncRuntime | ThreadRuntime, port: int, timed_out: threading.Event) -> list[bytes]:
            connection = runtime.connection(Endpoint(runtime.redis_class, f"127.0.0.1:{port}", {}), None, 60)
            replies: list[bytes] = []
            try:
                await connection.call([[b"ECHO", b"first"]], 60, replies)
                for _ in range(2):
                    with self.assertRaises(OverdueError):
                        await connection.call([[b"ECHO", b"late"]] * 2, 0.01, [])
                with self.assertRaises(OverdueError):
                    await connection.call([[b"ECHO", b"last"]], 0.01, replies)
                timed_out.set()
                await connection.resume(60)
            finally:
                connection.close()
                await runtime.join()
            return replies

        for runtime in (ThreadRuntime(), AsyncRuntime()):
            with socket.create_server(("127.0.0.1", 0)) as listener:
                timed_out = threading.Event()
                threading.Thread(target=serve, args=(listener, timed_out), daemon=True).start()
                self.assertEqual(asyncio.run(run(runtime, listener.getsockname()[1], timed_out)), [b"first", b"last"])


class Adoption(unittest.TestCase):
    @simulated
    async def test_lock_and_unlock_name_the_holder(self, client: Client, server: Server) -> None:
        lock = client.rwlock("a", lease=await client.adopt(Server.LEASE)).read
        server.on("UNLOCK", ADOPTED)
        with self.assertRaises(kahuna.LostError):
            async with lock.acquire(0):
                pass
        self.assertEqual(server.received("LOCK")[0][3:], ["0", "SHARED", "LEASE", "42", "HOLDER", "9"])
        self.assertEqual([c[3:] for c in server.received("UNLOCK")], [["TOKEN", "7", "LEASE", "42", "HOLDER", "9"]])

    @simulated
    async def test_a_refused_argument_changes_no_later_request(self, client: Client, server: Server) -> None:
        lock = client.mutex("a", lease=await client.lease(600))
        for refusal in "value is not an integer or out of range", "syntax error":
            server.calls.clear()
            server.on("LOCK", refusal, times=1)
            with self.assertRaisesRegex(kahuna.ServerError, refusal):
                await lock.acquire()
            await (await lock.acquire()).release()
            self.assertEqual([(c[4:8], c[-1]) for c in server.received("LOCK")], [(AS_HOLDER, "KEEP")] * 2)
            self.assertEqual([c[3:] for c in server.received("UNLOCK")], [["TOKEN", "7", *AS_HOLDER]])


class Checks(unittest.TestCase):
    @simulated
    async def test_a_check_names_its_owner(self, client: Client, server: Server) -> None:
        hold = await client.mutex("a", lease=await client.lease(9)).acquire()
        self.assertFalse(await hold.wait(4))
        self.assertEqual(server.received("LOCKINFO"), [["LOCKINFO", "a", "OWNER", hold.owner]])

    @simulated
    async def test_checks_share_no_batch_with_renewals(self, client: Client, server: Server) -> None:
        await client.mutex("a", lease=await client.lease(9)).acquire()
        await asyncio.sleep(10)
        self.assertEqual({len(call.commands) for call in server.calls}, {1})

    @simulated
    async def test_slow_checks_delay_and_end_nothing(self, client: Client, server: Server) -> None:
        server.on("KGET", PUBLISHED)
        lease = await client.lease(6)
        held = [lease, await client.election("e", ttl=6).campaign("me")]
        server.on("LOCKINFO", SILENCE)
        server.on("LOCK", None, times=1)
        held += [await client.mutex("a", lease=lease).acquire(), await client.mutex("b", ttl=6).acquire()]
        server.calls.clear()
        await asyncio.sleep(61)
        self.assertEqual([each.valid for each in held], [True] * 4)
        renewals = [call for call in server.calls if call.commands[0][0] in ("LEASE", "LOCKEXTEND")]
        self.assertTrue(all(call.connection.address == "first:1" for call in renewals))
        checks = [call for call in server.calls if call.commands[0][0] == "LOCKINFO"]
        self.assertEqual({call.connection.address for call in checks}, {"first:1", "second:1"})
        server.on("LOCKINFO", None)
        self.assertTrue(await held[2].wait(5))

    @simulated
    async def test_a_check_borrows_the_reserved_connection_only_at_the_limit(
        self, client: Client, server: Server
    ) -> None:
        hold = await client.mutex("a", lease=await client.lease(9)).acquire()
        reserved = server.calls[-1].connection
        await asyncio.sleep(20)
        self.assertNotIn(reserved, [call.connection for call in server.calls if call.commands[0][0] == "LOCKINFO"])
        server.on("LOCKINFO", None)
        broken = server.script
        full = "max number of clients reached"
        server.script = lambda command: broken(command) if server.calls[-1].connection is reserved else full
        self.assertTrue(await hold.wait(5))
        self.assertRaisesRegex(kahuna.LostError, "no longer held", hold.check)

    @simulated
    async def test_a_leader_that_cannot_publish_steps_down(self, client: Client, server: Server) -> None:
        for key, write in ((None, SILENCE), ("NOPERM no permission", 1)):
            server.script = lambda _: NotImplemented
            leadership = await client.election("e", ttl=6).campaign("me")
            server.on("KGET", key)
            server.on("KSET", write)
            self.assertEqual([await leadership.wait(6), await leadership.wait(1.1)], [False, True])


class Renewer(unittest.TestCase):
    @simulated
    async def test_many_holds_share_a_connection(self, client: Client, server: Server) -> None:
        holds = await acquire_many(client, 1000)
        server.calls.clear()
        await asyncio.sleep(31)
        self.assertTrue(all(hold.valid for hold in holds))
        self.assertEqual(sum(call.commands[0][0] == "LOCKEXTEND" for call in server.calls), 6)
        self.assertLessEqual(sum(connection.open for connection in server.connections), 5)
        self.assertLessEqual(len(asyncio.all_tasks()), 2)

    @simulated
    async def test_connections_are_opened_a_few_at_a_time(self, client: Client, server: Server) -> None:
        server.delay = 1
        acquiring = asyncio.create_task(acquire_many(client, 100, ttl=600))
        await asyncio.sleep(0.5)
        self.assertEqual(len(server.connections), 4)
        await acquiring

    @simulated
    async def test_a_wait_for_a_connection_is_no_sign_of_a_wrong_address(self, client: Client, server: Server) -> None:
        server.delay = 1.5
        acquiring = asyncio.create_task(acquire_many(client, 300, ttl=600))
        await asyncio.sleep(11)
        server.on("PING", SILENCE, times=4)
        await acquiring

    @simulated
    async def test_a_blocked_event_loop_does_not_count_against_the_server(self, client: Client, server: Server) -> None:
        calls = asyncio.gather(*(client.set("k", "v") for _ in range(20)))
        await asyncio.sleep(0)
        server.pause_client(20)
        await calls

    @simulated
    async def test_an_unavailable_partition_costs_only_its_own_holds(self, client: Client, server: Server) -> None:
        holds = sorted(await acquire_many(client, 1000), key=lambda hold: _position(hold.name.encode()))
        down = set()
        for reply, unavailable in (
            (SILENCE, holds[500:501]),
            (SILENCE, holds[100:250] + holds[610:800]),
            ("TRYAGAIN no leader", holds[900:930]),
        ):
            down.update(hold.name for hold in unavailable)
            server.script = lambda command, reply=reply: reply if down.intersection(command) else NotImplemented
            await asyncio.sleep(15)
            self.assertEqual({hold.name for hold in holds if not hold.valid}, down)

    @simulated
    async def test_slow_disks_cost_no_hold(self, client: Client, server: Server) -> None:
        holds = await acquire_many(client, 1000)

        def slow_writes(command: list[str]) -> object:
            server.delay = 4.5 if command[0] == "LOCKEXTEND" else 0.001
            return "NOPERM no 'timestamp'" if command[0] == "TIMESTAMP" else NotImplemented

        server.script = slow_writes
        await asyncio.sleep(60)
        self.assertTrue(all(hold.valid for hold in holds))

    @simulated
    async def test_servers_without_a_majority_get_no_more_time(self, client: Client, server: Server) -> None:
        (hold,) = await acquire_many(client, 1)
        server.calls.clear()

        def cut_off(command: list[str]) -> object:
            connections = {call.connection for call in server.calls}
            return SILENCE if command[0] != "PING" and len(connections) <= 3 else NotImplemented

        server.script = cut_off
        self.assertFalse(await hold.wait(30))

    def test_names_are_ordered_as_in_the_cluster(self) -> None:
        slots = [_position(name)[0] for name in (b"123456789", b"a{123456789}b", b"{}123456789", b"{123456789")]
        self.assertEqual([slot == 0x31C3 for slot in slots], [True, True, False, False])

    @simulated
    async def test_a_stuck_renewal_does_not_delay_a_later_one(self, client: Client, server: Server) -> None:
        server.on("LOCKEXTEND stuck", SILENCE)
        await client.mutex("stuck", ttl=36).acquire()
        hold = await client.mutex("short", ttl=1).acquire()
        self.assertFalse(await hold.wait(40))

    @simulated
    async def test_dead_connections_cost_one_attempt(self, client: Client, server: Server) -> None:
        for count in (1, 100):
            holds = await acquire_many(client, count + 50)
            await asyncio.gather(*(hold.release() for hold in holds[count:]))
            server.drop_connections()
            server.calls.clear()
            self.assertFalse(await holds[0].wait(8))
            self.assertEqual(sum(call.connection.silent for call in server.calls), 1)
            self.assertEqual(sum(call.commands[0][0] == "LOCKEXTEND" for call in server.calls), 1 + (count == 1))
            await asyncio.gather(*(hold.release() for hold in holds))

    @simulated
    async def test_with_one_address_all_spare_connections_are_replaced(self, _: Client, server: Server) -> None:
        async with Client("balancer:1") as client:
            hold, *others = await acquire_many(client, 50)
            await asyncio.gather(*(other.release() for other in others))
            server.drop_connections()
            self.assertFalse(await hold.wait(20))


class Waits(unittest.TestCase):
    @simulated
    async def test_slices_keep_the_place_through_silence(self, client: Client, server: Server) -> None:
        server.on("LOCK", None, times=1)
        server.on("LOCK", SILENCE, times=1)
        server.on("LOCK", None, times=1)
        await client.mutex("a").acquire(timeout=16)
        locks = server.received("LOCK")
        self.assertEqual({lock[2] for lock in locks}, {locks[0][2]})
        self.assertEqual(locks[0][4:], ["WAIT", "3000", "KEEP"])
        self.assertEqual([int(lock[7]) // 1000 for lock in locks[1:]], [3, 11, 14])
        self.assertEqual([lock[-1] == "KEEP" for lock in locks], [True, True, True, False])

    @simulated
    async def test_a_grant_after_a_wait_is_renewed_before_its_use(self, client: Client, server: Server) -> None:
        server.on("LOCK", None, times=2)
        await client.mutex("a", ttl=15).acquire()
        self.assertEqual(server.calls[-1].commands[0][0], "LOCKEXTEND")

    @simulated
    async def test_the_error_names_the_holder(self, client: Client, server: Server) -> None:
        server.on("LOCK", None)
        with self.assertRaisesRegex(kahuna.LockHeldError, "held by 'app@host:1:ab'") as raised:
            await client.mutex("a").acquire(0)
        self.assertEqual([(holder.label, holder.ttl) for holder in raised.exception.holders], [("app", 1.5)])
        server.on("LOCKINFO", "NOPERM no permission")
        with self.assertRaisesRegex(kahuna.LockHeldError, "held by another owner"):
            await client.mutex("a").acquire(0)

    @simulated
    async def test_an_interrupted_wait_closes_its_connection_and_releases(self, client: Client, server: Server) -> None:
        server.on("LOCK", SILENCE)
        cancellation = kahuna.Cancellation()
        for error in (asyncio.CancelledError, kahuna.CancelledError, kahuna.ClosedError):
            cancel = cancellation if error is kahuna.CancelledError else None
            candidate = asyncio.create_task(client.election("e").campaign("me", cancel=cancel))
            await asyncio.sleep(1)
            campaign = server.calls[-1]
            waiter = asyncio.create_task(client.mutex("a", lease=await client.lease(3600)).acquire(cancel=cancel))
            await asyncio.sleep(1)
            wait = server.calls[-1]
            server.calls.clear()
            if error is kahuna.ClosedError:
                with mock.patch.object(client._pool.runtime, "join"):  # threads have no such wait
                    await client.close()
            else:
                (cancel or candidate).cancel()
                (cancel or waiter).cancel()
                await asyncio.sleep(0.1)
            self.assertFalse(wait.connection.open or campaign.connection.open)
            self.assertEqual(server.received("UNLOCK")[0], ["UNLOCK", "a", wait.commands[0][2], *AS_HOLDER])
            self.assertEqual(len(server.received("LEASE REVOKE")), 1)
            for task in (candidate, waiter):
                with self.assertRaises(error):
                    await task
            await asyncio.sleep(20)  # the repeated releases end

    @simulated
    async def test_a_release_is_repeated_while_a_grant_can_be_late(self, client: Client, server: Server) -> None:
        server.on("LOCK", SILENCE)
        with self.assertRaises(TimeoutError):
            await asyncio.wait_for(client.mutex("a").acquire(), 1)
        cancelled = time.monotonic()
        await asyncio.sleep(60)
        self.assertEqual(server.calls[-1].commands[0][0], "UNLOCK")
        self.assertTrue(6 <= server.calls[-1].at - cancelled < 15)

    @simulated
    async def test_an_unanswered_lock_is_given_up(self, client: Client, server: Server) -> None:
        for failure in (SILENCE, "UNCERTAIN no quorum"):
            for retry, first_options in ((None, []), (Server.TOKEN, ["TOKEN", "7"])):
                server.calls.clear()
                server.on("LOCK", retry)
                server.on("LOCK", failure, times=1)
                server.on("UNLOCK", 1, times=2)
                with contextlib.suppress(kahuna.LockHeldError):
                    await (await client.mutex("a").acquire(10)).release()
                lock = next(call for call in server.calls if call.commands[0][0] == "LOCK")
                self.assertFalse(lock.connection.open)
                self.assertEqual([c[3:] for c in server.received("UNLOCK")], [first_options, [], []])
                await asyncio.sleep(60)

    @simulated
    async def test_a_lost_hold_still_gives_up_its_unanswered_lock(self, client: Client, server: Server) -> None:
        server.on("LOCK", SILENCE, times=1)
        server.on("UNLOCK", 1, times=1)  # the late grant
        server.on("UNLOCK", 0, times=1)
        with self.assertRaises(kahuna.LostError):
            async with client.mutex("a"):
                pass
        self.assertEqual([c[3:] for c in server.received("UNLOCK")], [["TOKEN", "7"], [], []])

    @simulated
    async def test_a_forked_child_sends_nothing_for_its_parent(self, client: Client, server: Server) -> None:
        hold = await client.mutex("held", ttl=6).acquire()
        server.on("LOCK", None)
        waits = [client.mutex("a").acquire(), client.election("e", ttl=6).campaign("me")]
        waiters = asyncio.gather(*waits, return_exceptions=True)
        await asyncio.sleep(1)
        server.calls.clear()
        with mock.patch("os.getpid", return_value=os.getpid() + 1):
            client._pool.after_fork()
            await asyncio.sleep(60)
            self.assertEqual([type(error) for error in await waiters], [kahuna.LostError] * 2)
            self.assertFalse(hold.valid)
            await hold.release()
            await client.close()
        self.assertEqual(server.calls, [])


class Retries(unittest.TestCase):
    @simulated
    async def test_a_write_is_repeated_only_if_it_changed_nothing(self, client: Client, server: Server) -> None:
        for reply in (SILENCE, "UNCERTAIN no quorum"):
            server.on("KSET", reply, times=1)
            with self.assertRaises(kahuna.UncertainError):
                await client.set("k", "v")
        self.assertEqual(len(server.received("KSET")), 2)
        server.on("KSET", "TRYAGAIN no leader", times=1)
        self.assertEqual(await client.set("k", "v"), 1)

    @simulated
    async def test_a_write_is_not_sent_on_a_dead_connection(self, client: Client, server: Server) -> None:
        await client.get("k")
        await asyncio.sleep(1)
        server.drop_connections()
        self.assertEqual(await client.set("k", "v"), 1)

    @simulated
    async def test_a_refusal_leaves_an_earlier_attempt_uncertain(self, client: Client, server: Server) -> None:
        server.on("SEQNEXT", "NOPERM no permission")
        server.on("SEQNEXT", SILENCE, times=1)
        with self.assertRaises(kahuna.UncertainError):
            await client.sequence("s").next()
        first, second = server.received("SEQNEXT")
        self.assertEqual(first, second)

    @simulated
    async def test_a_retry_after_the_expiry_of_its_key_is_uncertain(self, client: Client, server: Server) -> None:
        async def call(replies: list[Any], pause: float) -> int:
            def script(command: list[str]) -> Any:
                if command[0] != "SEQNEXT":
                    return NotImplemented
                if len(replies) == 1:
                    server.suspended += pause
                return replies.pop(0)

            server.script = script
            return await client.sequence("s").next()

        self.assertEqual(await call(["UNCERTAIN", 5], 609), 5)
        self.assertEqual(await call([5], 611), 5)
        with self.assertRaisesRegex(kahuna.UncertainError, "may have a gap"):
            await call(["UNCERTAIN", 5], 611)

    @simulated
    async def test_only_a_made_up_key_has_an_expiry(self, client: Client, server: Server) -> None:
        await client.sequence("s").next(key="own")
        await client.sequence("s").next()
        async with Client("first:1", timeout=math.inf) as patient:
            await patient.sequence("s").next()
        self.assertEqual(
            [sent[4:] for sent in server.received("SEQNEXT")], [[], ["PX", "610000"], ["PX", "1" + "0" * 12]]
        )


async def ignore_errors(tx: Transaction) -> str:
    for key in "ab":
        with contextlib.suppress(kahuna.KahunaError):
            await tx.set(key, 1)
    return "result"


def drain(server: Server) -> str:
    """Return the names of the commands since the last call, without PING."""
    names = [command[0] for command in server.received("") if command != ["PING"]]
    server.calls.clear()
    return " ".join(names)


class Transactions(unittest.TestCase):
    WHOLE = "BEGIN KSET KSET COMMIT"

    @simulated
    async def test_an_aborted_attempt_is_repeated_from_its_start(self, client: Client, server: Server) -> None:
        server.on("TXNSTATUS", [b"aborted", None])
        for command, reply, first, moves in [
            ("BEGIN", SILENCE, "BEGIN", True),
            ("KSET", "CONFLICT any cause", "BEGIN KSET ROLLBACK", False),
            ("KSET", "UNCERTAIN", "BEGIN KSET", True),
            ("KSET", "TRYAGAIN", "BEGIN KSET", True),
            ("COMMIT", "CONFLICT", self.WHOLE, False),
            ("COMMIT", "CLUSTERDOWN", self.WHOLE, True),
            ("COMMIT", "UNCERTAIN", self.WHOLE + " TXNSTATUS", True),
        ]:
            server.on(command, reply, 1)
            self.assertEqual(await client.transaction(ignore_errors, pessimistic=True, timeout=40), "result")
            self.assertEqual(server.received("BEGIN")[1], ["BEGIN", "PESSIMISTIC", "TIMEOUT", "40000"])
            self.assertEqual(server.calls[0].connection.address != server.calls[-1].connection.address, moves)
            self.assertEqual(drain(server), f"{first} {self.WHOLE}")

    @simulated
    async def test_an_uncertain_commit_is_not_repeated(self, client: Client, server: Server) -> None:
        server.on("COMMIT", "UNCERTAIN")
        server.on("TXNSTATUS 1", [b"committed", 2])
        server.on("TXNSTATUS 1", [b"pending", None], 250)  # for longer than the client's timeout
        self.assertEqual(await client.transaction(ignore_errors), "result")
        for status in ([b"pending", None], [b"unknown", None], "NOPERM", "CLUSTERDOWN"):
            server.on("TXNSTATUS", status)
            with self.assertRaisesRegex(kahuna.UncertainError, "ask TXNSTATUS 1"):
                await client.transaction(ignore_errors)
        self.assertEqual(len(server.received("BEGIN")), 5)

    @simulated
    async def test_conflicts_end_at_the_timeout(self, client: Client, server: Server) -> None:
        server.on("COMMIT", "CONFLICT")
        for timeout in (None, 3):
            began = time.monotonic()
            with self.assertRaises(kahuna.ConflictError):
                await client.transaction(ignore_errors, timeout=timeout)
            self.assertAlmostEqual(time.monotonic() - began, timeout or 10, delta=0.1)

    @simulated
    async def test_an_ignored_error_rolls_back(self, client: Client, server: Server) -> None:
        for reply, error in (("WRONGTYPE", kahuna.ServerError), (None, kahuna.ConditionError)):
            server.on("KSET a", reply)
            with self.assertRaises(error):
                await client.transaction(ignore_errors)
            self.assertEqual(drain(server), "BEGIN KSET ROLLBACK")

    @simulated
    async def test_a_connection_that_may_be_in_a_transaction_is_closed(self, client: Client, server: Server) -> None:
        async def unawaited(tx: Transaction) -> None:
            tx.set("a", 1).close()

        async def impatient(tx: Transaction) -> None:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(tx.get("a"), 1)

        server.on("KGET", SILENCE)
        server.on("COMMIT", "NOPERM")
        server.on("ROLLBACK", "NOPERM")
        for function, error, sent in [
            (ignore_errors, kahuna.ServerError, self.WHOLE),
            (lambda tx: tx.call("commit"), ValueError, "BEGIN ROLLBACK"),
            (lambda tx: tx.call("select 1"), ValueError, "BEGIN ROLLBACK"),
            (unawaited, RuntimeError, "BEGIN"),
            (impatient, kahuna.CancelledError, "BEGIN KGET"),
            (lambda _: asyncio.sleep(5), TimeoutError, "BEGIN"),
        ]:
            with self.assertRaises(error):
                await asyncio.wait_for(client.transaction(function), 2)
            self.assertEqual(drain(server), sent)
            self.assertFalse(server.connections[-1].open)

    @simulated
    async def test_a_cancellation_is_uncertain_only_during_the_commit(self, client: Client, server: Server) -> None:
        for command, error in (("KSET", kahuna.CancelledError), ("COMMIT", kahuna.UncertainError)):
            server.on(command, SILENCE, 1)
            cancel = kahuna.Cancellation()
            asyncio.get_running_loop().call_later(1, cancel.cancel)
            with self.assertRaises(error):
                await client.transaction(ignore_errors, cancel=cancel)
            self.assertEqual(drain(server).split()[-1], command)

    @simulated
    async def test_concurrent_calls_take_turns(self, client: Client, server: Server) -> None:
        server.on("KSET", "CONFLICT", 1)
        self.assertEqual(await client.transaction(lambda tx: asyncio.gather(tx.set("a", 1), tx.get("b"))), [1, None])
        self.assertEqual(len(server.received("KGET")), 1)


class Suspend(unittest.TestCase):
    @unittest.skipUnless(sys.platform == "linux", "only Linux has CLOCK_BOOTTIME")
    def test_the_clock_is_the_one_that_counts_a_suspend(self) -> None:
        with mock.patch("time.clock_gettime", {time.CLOCK_BOOTTIME: 5.0}.get):
            self.assertEqual(_clock.now(), 5)

    @simulated
    async def test_a_long_suspend_ends_holds_before_their_timers(self, client: Client, server: Server) -> None:
        lease = await client.lease()
        held = [lease, await client.mutex("a").acquire(), await client.mutex("b", lease=lease).acquire()]
        errors: list[Exception] = []
        for each in held:
            each.on_lost(errors.append)
        await asyncio.sleep(1)
        server.suspended += 13
        self.assertEqual([each.valid for each in held], [False] * 3)
        await asyncio.sleep(0.3)
        self.assertEqual(len(errors), 3)

    @simulated
    async def test_a_short_suspend_makes_the_renewal_due(self, client: Client, server: Server) -> None:
        hold = await client.mutex("a").acquire()
        for _ in range(3):
            await asyncio.sleep(1)
            server.suspended += 11
        self.assertFalse(await hold.wait(20))


class Names(unittest.TestCase):
    @simulated
    async def test_requests_and_renewals_fail_over_within_a_name(self, _: Client, server: Server) -> None:
        for reply in (SILENCE, "CLUSTERDOWN no majority"):
            async with Client("all:1") as holder, Client("all:1") as new:
                server.fail_at([], reply)
                hold = await holder.mutex("a").acquire()
                server.fail_at(["10.0.0.1", "10.0.0.2"], reply)
                await new.set("k", "v")
                self.assertFalse(await hold.wait(60))

    @simulated
    async def test_a_holder_needs_no_name_service(self, client: Client, server: Server) -> None:
        hold = await client.mutex("a").acquire()
        server.lookups_hang = True
        server.fail_at(["10.0.0.1"], SILENCE)
        self.assertFalse(await hold.wait(60))

    @simulated
    async def test_a_holder_follows_a_changed_name(self, _: Client, server: Server) -> None:
        async with Client("second:1") as client:
            hold = await client.mutex("a").acquire()
            server.names["second"] = ["10.0.0.9"]
            server.fail_at(["10.0.0.2"], SILENCE)
            self.assertFalse(await hold.wait(60))

    @simulated
    async def test_a_name_without_addresses_is_reported(self, client: Client, server: Server) -> None:
        server.lookups_hang = True
        with self.assertRaisesRegex(kahuna.UnavailableError, "cannot resolve"):
            await client.get("k")

    @simulated
    async def test_an_election_grants_its_lease_near_its_lock(self, client: Client, server: Server) -> None:
        await (await client.election("e", ttl=6).campaign("me")).release()
        self.assertEqual(
            [" ".join(command[1:]) for command in server.received("LEASE")],
            ["GRANT 6000 NEAR e", "REVOKE 42 HOLDER 0"],
        )


class NoThreads(unittest.TestCase):
    @simulated
    async def test_the_planner_renews_and_reports_a_loss_itself(self, client: Client, server: Server) -> None:
        holds, lost = await acquire_many(client, 3), []
        holds[0].on_lost(lambda _: lost.append(time.monotonic()))
        with mock.patch.object(client._pool.runtime, "spawn", return_value=False):
            self.assertFalse(await holds[0].wait(61))
            renewed = server.calls[-1].at
            server.script = lambda _: SILENCE
            await asyncio.sleep(20)
        self.assertAlmostEqual(lost[0] - renewed, 14, delta=0.05)

    @simulated
    async def test_a_grant_that_cannot_be_renewed_is_released(self, client: Client, server: Server) -> None:
        with (
            mock.patch.object(client._pool.runtime, "spawn", return_value=False),
            self.assertRaisesRegex(RuntimeError, "no thread could start"),
        ):
            await client.mutex("a").acquire()
        self.assertEqual(len(server.received("UNLOCK")), 1)


class ThreadEvents(unittest.TestCase):
    def test_a_wait_looks_for_a_missed_signal_soon_and_then_rarely(self) -> None:
        with mock.patch("kahuna._runtime.threading") as threads, mock.patch.object(_clock, "now", return_value=0.0):
            self.assertFalse(run_blocking(ThreadRuntime().event().wait(600)))
        waits = [call.kwargs["timeout"] for call in threads.Lock().acquire.call_args_list if call.kwargs]
        self.assertEqual(waits[:3], [0.05, 3, 3])
        self.assertAlmostEqual(sum(waits), 600)


class Blocks(unittest.TestCase):
    @simulated
    async def test_a_block_ends_its_own_hold_in_any_task(self, client: Client, server: Server) -> None:
        slots = client.semaphore("a", 3)

        async def statement():
            async with slots as hold:
                yield hold

        async def stack():
            async with contextlib.AsyncExitStack() as exits:
                yield await exits.enter_async_context(slots)

        for block in (statement, stack):
            blocks = [block() for _ in range(3)]
            holds = [await anext(each) for each in blocks]
            await anext(blocks[1], None)
            self.assertEqual([hold.valid for hold in holds], [True, False, True])
            await asyncio.ensure_future(anext(blocks[2], None))
            self.assertEqual([hold.valid for hold in holds], [True, False, False])
            await blocks[0].aclose()
            self.assertFalse(holds[0].valid)

    @simulated
    async def test_a_second_explicit_block_is_refused(self, client: Client, server: Server) -> None:
        slots = client.semaphore("a", 3)

        class Wrapper:
            async def __aenter__(self):
                return await slots.__aenter__()

            async def __aexit__(self, *error):
                await slots.__aexit__(*error)

        async with Wrapper() as first:
            with self.assertRaisesRegex(RuntimeError, r"enter lock.acquire\(\)"):
                async with Wrapper():
                    self.fail("the block has begun")
            async with slots:
                pass
            self.assertEqual((first.valid, len(server.received("UNLOCK"))), (True, 2))
        self.assertFalse(first.valid)

    @simulated
    async def test_a_decorated_function_must_finish_its_work(self, client: Client, server: Server) -> None:
        for work in (functools.partial(asyncio.sleep, 1), functools.partial(client.watch, "k")):

            @client.mutex("a")
            async def forgets_to_run(work=work):
                return work()

            with self.assertRaisesRegex(TypeError, "after the release"):
                await forgets_to_run()

    @simulated
    async def test_on_lost_runs_a_coroutine_that_may_close_the_client(self, client: Client, server: Server) -> None:
        hold, ran = await client.mutex("a").acquire(), []

        async def stop(error):
            await client.close()
            ran.append(type(error))

        def generator(_):
            yield

        hold.on_lost(stop)
        hold.on_lost(lambda error: stop(error))
        self.assertRaises(TypeError, hold.on_lost, generator)
        self.assertRaises(TypeError, hold.on_lost, None)
        server.on("LOCKEXTEND", None)
        await asyncio.sleep(6)
        self.assertEqual(ran, [kahuna.LostError] * 2)


SLOWEST_WRITE = 4.5
SLOWEST_TRANSACTION = 25


async def perform(kind: str, client: Client, timeout: float | None) -> None:
    """Make a "write" or a "transaction", or acquire and release a lock as acquire_as does."""
    if kind == "write":
        await client.set("a", 1)
    elif kind == "transaction":
        await client.transaction(lambda tx: tx.set("a", 1), timeout=timeout, total_timeout=30)
    else:
        await (await acquire_as(kind, client, timeout)).release()


async def acquire_as(kind: str, client: Client, timeout: float | None = None) -> Hold:
    """Acquire the lock a with a "ttl", on a "lease" or in an "election"."""
    if kind == "election":
        return await client.election("a", ttl=3600).campaign("me", timeout)
    lease = await client.lease(3600) if kind == "lease" else None
    return await client.mutex("a", lease=lease).acquire(timeout)


class Timeouts(unittest.TestCase):
    """Each timeout with the slowest healthy cluster, and with the fault that it detects."""

    @contextlib.contextmanager
    def takes(self, seconds: float, error: type[BaseException] | None = None):
        began = time.monotonic()
        with contextlib.nullcontext() if error is None else self.assertRaises(error):
            yield
        self.assertAlmostEqual(time.monotonic() - began, seconds, delta=0.6)

    @simulated
    async def test_slow_requests_are_not_repeated(self, client: Client, server: Server) -> None:
        for kind, command, timeout, delay, requests in (
            ("ttl", "LOCK a", None, 3 + SLOWEST_WRITE, 1),
            ("ttl", "LOCK a", 1, 1 + SLOWEST_WRITE, 1),
            ("ttl", "LOCK a", 0, SLOWEST_WRITE, 1),
            ("ttl", "UNLOCK a", 0, SLOWEST_WRITE, 1),
            ("ttl", "KSET k", 0, SLOWEST_TRANSACTION, 1),
            ("lease", "LOCK a", None, 3 + SLOWEST_TRANSACTION, 1),
            ("lease", "LOCK a", 1, 1 + SLOWEST_TRANSACTION, 1),
            ("lease", "LOCK a", 0, SLOWEST_TRANSACTION, 1),
            ("lease", "UNLOCK a", 0, SLOWEST_TRANSACTION, 1),
            ("election", "LOCK a", None, 3 + SLOWEST_WRITE, 1),
            ("election", "LEASE REVOKE", None, SLOWEST_TRANSACTION, 1),
            # Only an overdue reply reveals these transactions.
            ("election", "LOCK a", None, 3 + SLOWEST_TRANSACTION, 2),
            ("election", "KSET a", None, SLOWEST_TRANSACTION, 2),
            ("ttl", "LOCK a", 0, SLOWEST_TRANSACTION, 2),
            ("ttl", "KGET k", 0, SLOWEST_TRANSACTION, 2),
        ):
            with self.subTest(kind=kind, command=command, timeout=timeout, delay=delay):
                server.calls.clear()
                server.delays = {command: delay}
                server.on("KGET a", None)
                async with asyncio.timeout(100):
                    hold = await acquire_as(kind, client, timeout)
                server.on("KGET a", PUBLISHED)
                await hold.set("k", "v")
                await client.get("k")
                await hold.release()
                await asyncio.sleep(20)
                self.assertEqual(len(server.received(command)), requests)

    @simulated
    async def test_holds_outlast_slow_writes(self, client: Client, server: Server) -> None:
        server.delay = SLOWEST_WRITE
        server.delays = {"PING": 0, "TIMESTAMP": 0}
        server.on("KGET", PUBLISHED)
        server.on("KGET", None, times=1)
        async with client.mutex("b"), client.election("a").campaign("me"):
            await asyncio.sleep(60)

    @simulated
    async def test_only_a_wait_on_a_lease_keeps_the_long_slack(self, client: Client, server: Server) -> None:
        for kind, seconds in (("ttl", 8 + 3 + 8), ("election", 8 + 3 + 33), ("lease", 33 + 3 + 33)):
            for reply in (SILENCE, None, SILENCE):
                server.on("LOCK", reply, times=1)
            with self.takes(seconds):
                await (await acquire_as(kind, client)).release()

    @simulated
    async def test_a_write_leaves_a_silent_server(self, client: Client, server: Server) -> None:
        for ping, seconds in ((1, 30), ("max number of clients reached", 30), (SILENCE, 6)):
            server.on("PING", 1)
            await client.get("opens a connection")
            server.drop_connections()
            server.on("PING", ping)
            with self.takes(seconds, kahuna.UncertainError):
                await client.set("k", "v")

    @simulated
    async def test_a_release_leaves_a_silent_server(self, client: Client, server: Server) -> None:
        for kind, frozen, idle, seconds in (
            ("ttl", False, 1, 1),
            ("ttl", False, 0, 6),
            ("election", False, 0, 30),
            ("lease", True, 1, 2),
            ("lease", True, 0, 6 + 2),
        ):
            server.on("PING", 1)
            hold = await acquire_as(kind, client)
            await asyncio.sleep(idle)
            server.drop_connections()
            server.on("PING", SILENCE if frozen else 1)
            with self.takes(seconds, kahuna.KahunaError if frozen else None):
                await hold.release()

    @simulated
    async def test_a_cancelled_task_leaves_a_slow_release(self, client: Client, server: Server) -> None:
        for kind, grant in (("lease", 0), ("lease", 3), ("election", 0), ("election", 3)):
            server.calls.clear()
            server.delays = {"LOCK a": grant, "UNLOCK a": SLOWEST_TRANSACTION, "LEASE REVOKE": SLOWEST_TRANSACTION}
            with self.takes(1 + 2, TimeoutError):
                async with asyncio.timeout(1), await acquire_as(kind, client):
                    await asyncio.sleep(10)
            await asyncio.sleep(20)
            self.assertEqual(len(server.received("UNLOCK") + server.received("LEASE REVOKE")), 1)
            await asyncio.sleep(100)

    @simulated
    async def test_close_ends_a_slow_release(self, client: Client, server: Server) -> None:
        server.delays = {"UNLOCK a": SLOWEST_TRANSACTION}
        before, after = await acquire_as("lease", client), await acquire_as("lease", client)
        with self.takes(2, kahuna.UncertainError):
            release = asyncio.create_task(before.release())
            await asyncio.sleep(1)
            await client.close()
            await release
        with self.takes(2, kahuna.UncertainError):
            await after.release()

    @simulated
    async def test_a_silent_connection_costs_seconds_on_a_fast_cluster(self, client: Client, server: Server) -> None:
        server.on("HELLO", FAST_HELLO)
        for kind, command, timeout, seconds in (
            ("write", "KSET", None, 6),
            ("ttl", "LOCK", None, 8),
            ("ttl", "UNLOCK", 0, 1),
            ("lease", "LOCK", 0, 6),
            ("lease", "LOCK", 1, 4),
            ("lease", "UNLOCK", 0, 1),
            ("election", "LOCK", None, 8),
            ("election", "LEASE REVOKE", None, 1),
            ("transaction", "KSET", 5, 6),
            ("transaction", "KSET", 20, 21),
        ):
            server.on(command, SILENCE, 1)
            with self.takes(seconds, kahuna.UncertainError if kind == "write" else None):
                await perform(kind, client, timeout)
            await asyncio.sleep(20)

    @simulated
    async def test_estimates_keep_slow_requests_alive(self, client: Client, server: Server) -> None:
        for hello in (SLOW_HELLO, PATIENT_HELLO, "max number of clients reached"):
            server.on("HELLO", hello)
            for kind, command in (
                ("write", "KSET a"),
                ("transaction", "COMMIT"),
                ("lease", "LOCK a"),
                ("lease", "UNLOCK a"),
            ):
                server.calls.clear()
                server.delays = {command: SLOWEST_TRANSACTION}
                await perform(kind, client, 1)
                self.assertEqual(len(server.received(command)), 2 if kind == "lease" and hello is PATIENT_HELLO else 1)
                await asyncio.sleep(20)

    @simulated
    async def test_a_write_outlasts_a_late_slowdown(self, client: Client, server: Server) -> None:
        server.on("HELLO", SLOW_HELLO)
        server.on("HELLO", FAST_HELLO, 1)
        server.delays = {"KSET a": SLOWEST_TRANSACTION}
        await client.set("a", 1)

    @simulated
    async def test_silence_counts_from_the_last_byte_of_a_reply(self, client: Client, server: Server) -> None:
        def receive() -> None:
            next(call for call in server.calls if call.commands[0][0] == "KSET").connection.received = _clock.now()
            server.delays = {}

        server.on("HELLO", FAST_HELLO)
        for delay, attempts in ((15, 1), (17, 2)):
            server.calls.clear()
            server.delays = {"KSET a": delay}
            for seconds in (5, 10):
                asyncio.get_running_loop().call_later(seconds, receive)
            await perform("transaction", client, None)
            self.assertEqual(len(server.received("KSET")), attempts)

    @simulated
    async def test_no_estimate_ends_the_transfer_of_a_large_value(self, client: Client, server: Server) -> None:
        server.on("HELLO", FAST_HELLO)
        server.delays = {"KGET a": 20}
        await client.get("a")

    @simulated
    async def test_no_estimate_ends_a_slow_upload(self, client: Client, server: Server) -> None:
        server.on("HELLO", FAST_HELLO)
        server.delays = {"KSET a": 25}
        await client.set("a", "x" * 500_000)

    @simulated
    async def test_a_release_keeps_its_connection_if_new_ones_are_slow(self, client: Client, server: Server) -> None:
        server.on("HELLO", FAST_HELLO)
        for check in (1.2, 60):
            server.calls.clear()
            server.delays = {"UNLOCK a": 5, "HELLO 2": check}
            await perform("ttl", client, 0)
            self.assertEqual(len(server.received("UNLOCK")), 1)

    @simulated
    async def test_a_repeated_release_may_connect_slowly(self, client: Client, server: Server) -> None:
        def script(command: list[str]) -> object:
            if command[0] != "HELLO":
                return NotImplemented
            server.delays = {"PING": 1.5}
            return FAST_HELLO

        server.script = script
        server.delays = {"UNLOCK a": 4.5}
        await perform("ttl", client, 0)
        self.assertEqual(len(server.received("UNLOCK")), 2)

    @simulated
    async def test_a_repeated_lock_request_passes_a_frozen_server(self, client: Client, server: Server) -> None:
        server.fail_at(["10.0.0.2"], SILENCE)
        server.on("HELLO", FAST_HELLO)
        server.on("LOCK", SILENCE, 1)
        await perform("lease", client, 1)
        self.assertEqual(len(server.received("LOCK")), 2)

    @simulated
    async def test_a_late_grant_with_a_ttl_is_not_requested_again(self, client: Client, server: Server) -> None:
        server.on("HELLO", FAST_HELLO)
        server.delays = {"LOCK a": 7.9}
        await perform("ttl", client, 3)
        self.assertEqual(len(server.received("LOCK")), 1)

    @simulated
    async def test_an_unanswered_check_does_not_end_a_slow_grant(self, client: Client, server: Server) -> None:
        server.delays = {"LOCK a": 7, "HELLO 2": 60}
        await perform("ttl", client, 3)
        self.assertEqual(len(server.received("LOCK")), 1)

    @simulated
    async def test_timely_replies_need_no_estimate(self, client: Client, server: Server) -> None:
        server.on("LOCK", None, 3)
        await perform("lease", client, None)
        self.assertEqual(server.received("HELLO"), [])

    @simulated
    async def test_only_the_default_time_of_a_transaction_starts_over(self, client: Client, server: Server) -> None:
        server.delays = {"KSET a": 11}
        async with Client("first:1", timeout=10) as limited:
            for caller, options, reply, attempts in (
                (client, {}, "CLUSTERDOWN", 2),
                (client, {}, "CONFLICT", 1),
                (limited, {}, "CLUSTERDOWN", 1),
                (client, {"timeout": 5}, "CLUSTERDOWN", 1),
                (client, {"total_timeout": 5}, "CLUSTERDOWN", 1),
                (client, {"timeout": 5, "total_timeout": 30}, "CLUSTERDOWN", 3),
                (client, {"timeout": 60, "total_timeout": 15}, "CONFLICT", 2),
            ):
                server.calls.clear()
                server.on("KSET", reply)
                with self.assertRaises(kahuna.ConflictError if reply == "CONFLICT" else kahuna.UnavailableError):
                    await caller.transaction(lambda tx: tx.set("a", 1), **options)
                self.assertEqual(len(server.received("BEGIN")), attempts, options)
        with self.assertRaisesRegex(ValueError, "total_timeout is 0"):
            await client.transaction(lambda tx: tx.set("a", 1), total_timeout=0)


async def start_watches(client: Client, *prefixes: str, **options: Any) -> list[asyncio.Future[kahuna.Commit]]:
    """Start a wait for the first commit of each prefix."""
    waits = [asyncio.ensure_future(anext(client.watch(prefix, **options))) for prefix in prefixes]
    asyncio.gather(*waits, return_exceptions=True)  # retrieves the errors of those that end with the client
    await asyncio.sleep(0.1)
    return waits


async def busy_watch(client: Client, server: Server):
    """Return a watch of a that has just yielded the commit at 101, while the watch of other waits."""
    (wait,) = await start_watches(client, "other")
    wait.add_done_callback(lambda _: wait.cancelled() or wait.exception())
    watch = client.watch("a")
    asyncio.get_running_loop().call_later(1, server.notify, "a", 101)
    await anext(watch)
    return watch


def watched(server: Server) -> list[tuple[str, list[str]]]:
    """Return the address and the watched prefixes of each open connection."""
    return [(c.address, sorted(c.watches.values())) for c in server.connections if c.open]


class WatchStarts(unittest.TestCase):
    @simulated
    async def test_watches_share_an_unsent_start(self, client: Client, server: Server) -> None:
        server.on("TIMESTAMP", 50)
        server.delays |= {"PING": 0.01, "TIMESTAMP": 1}
        await start_watches(client, "a", "b", "c")
        await start_watches(client, "d")
        await asyncio.sleep(2)
        self.assertEqual([add[5:] for add in server.received("KWATCH ADD")], [["50"]] * 4)
        self.assertEqual(len(server.received("TIMESTAMP")), 3)  # b and c share the backup request

    @simulated
    async def test_a_later_watch_does_not_wait_for_a_stuck_start(self, client: Client, server: Server) -> None:
        server.on("TIMESTAMP", 50)
        server.on("PING", SILENCE, times=1)
        await start_watches(client, "a")
        await asyncio.sleep(0.01)
        await start_watches(client, "b")
        self.assertEqual([add[3] for add in server.received("KWATCH ADD")], ["b"])

    @simulated
    async def test_watches_share_the_failure_of_their_start(self, client: Client, server: Server) -> None:
        server.on("PING", SILENCE)
        first, second = await start_watches(client, "a", "b")
        await asyncio.wait([first])
        await asyncio.sleep(0.001)
        self.assertIsInstance(second.exception(), kahuna.UnavailableError)

    @simulated
    async def test_a_cancelled_watch_delays_no_other_start(self, client: Client, server: Server) -> None:
        server.fail_at(["10.0.0.1"], SILENCE)
        first, second, _ = await start_watches(client, "a", "b", "c")
        await asyncio.sleep(1.5)
        first.cancel()
        second.cancel()
        await asyncio.sleep(0.6)
        self.assertEqual(watched(server), [("second:1", ["c"])])

    @simulated
    async def test_watches_start_before_the_next_write(self, client: Client, server: Server) -> None:
        server.on("TIMESTAMP", 50, times=1)
        server.delay = 0
        waits = [asyncio.ensure_future(anext(client.watch(prefix))) for prefix in "ab"]
        await asyncio.sleep(0)
        await client.set("a", "value")
        await asyncio.sleep(0.1)
        commands = [command[0] for command in server.received("")]
        self.assertLess(commands.index("TIMESTAMP"), commands.index("KSET"))
        self.assertEqual([add[5:] for add in server.received("KWATCH ADD")], [["50"]] * 2)
        for wait in waits:
            wait.cancel()

    @simulated
    async def test_a_watch_does_not_wait_for_a_stuck_backup(self, client: Client, server: Server) -> None:
        server.on("PING", SILENCE, times=1)
        server.on("PING", b"PONG", times=1)
        await start_watches(client, "a", "b")
        self.assertEqual(watched(server), [("first:1", ["a", "b"])])

    @simulated
    async def test_a_start_ends_with_its_last_watch(self, client: Client, server: Server) -> None:
        server.on("PING", SILENCE)
        for wait in await start_watches(client, "a", "b", "c"):
            wait.cancel()
        await asyncio.sleep(0.001)
        self.assertEqual((watched(server), len(asyncio.all_tasks())), ([], 1))

    @simulated
    async def test_a_refused_start_ends_all_watches_at_once(self, client: Client, server: Server) -> None:
        server.on("PING", "WRONGPASS")
        for wait in await start_watches(client, "a", "b"):
            self.assertIsInstance(wait.exception(), kahuna.ServerError)


# The multiplexer must also start a watch whose shared request for the present has failed.
@mock.patch("kahuna._watch.WatchingPool.find_present", mock.AsyncMock(return_value=None))
class Watches(unittest.TestCase):
    @simulated
    async def test_idle_watches_share_one_connection_and_one_read(self, client: Client, server: Server) -> None:
        waits = await start_watches(client, *map(str, range(600)))
        server.calls.clear()
        await asyncio.sleep(30)
        self.assertEqual(server.received(""), [["KWATCH", "READ", "3000"]] * 10)
        self.assertEqual(len(server.connections), 1)
        server.notify("599", 101)
        self.assertEqual((await waits[599]).timestamp, 101)

    @simulated
    async def test_a_start_and_a_cancellation_do_not_wait_for_the_read(self, client: Client, server: Server) -> None:
        cancel = kahuna.Cancellation()
        await start_watches(client, "a")
        (wait,) = await start_watches(client, "b", since=0, meta=True, exact=True, cancel=cancel)
        self.assertEqual(server.received("KWATCH ADD")[-1][3:], ["b", "META", "EXACT", "SINCE", "0"])
        cancel.cancel()
        await asyncio.sleep(0.1)
        self.assertIsInstance(wait.exception(), kahuna.CancelledError)
        self.assertEqual(watched(server), [("first:1", ["a"])])

    @simulated
    async def test_the_event_of_a_cancelled_watch_is_ignored(self, client: Client, server: Server) -> None:
        other, wait = await start_watches(client, "a", "b")
        wait.cancel()
        server.notify("b", 101)
        await asyncio.sleep(1)
        self.assertFalse(other.done())

    @simulated
    async def test_the_last_cancellation_waits_for_no_server(self, client: Client, server: Server) -> None:
        (wait,) = await start_watches(client, "a")
        server.drop_connections()
        wait.cancel()
        await asyncio.sleep(0.001)
        self.assertEqual((watched(server), len(asyncio.all_tasks())), ([], 1))

    @simulated
    async def test_a_stalled_consumer_leaves_the_connection_to_the_pool(self, client: Client, server: Server) -> None:
        watch = client.watch("a")
        for position in (101, 102):
            asyncio.get_running_loop().call_later(1, server.notify, "a", position)
            await anext(watch)
            await asyncio.sleep(0.006)
            await client.get("a")
            self.assertEqual((watched(server), len(asyncio.all_tasks())), ([("first:1", [])], 1))
        self.assertEqual([add[3:] for add in server.received("KWATCH ADD")], [["a"], ["a", "SINCE", "101"]])
        self.assertEqual(len(server.received("KWATCH OPEN")), 1)

    @simulated
    async def test_a_delivery_is_one_request(self, _: Client, server: Server) -> None:
        for others in "", "b":
            async with Client("first:1") as client:
                waits = await start_watches(client, *others)
                watch = client.watch("a")
                for position in range(101, 105):
                    server.calls.clear()
                    asyncio.get_running_loop().call_later(1, server.notify, "a", position)
                    self.assertEqual((await anext(watch)).timestamp, position)
                    await asyncio.sleep(0.004)
                self.assertEqual([command[1] for command in server.received("")], ["READ"])
            await asyncio.gather(*waits, return_exceptions=True)

    @simulated
    async def test_a_stalled_consumer_uses_up_its_credit(self, client: Client, server: Server) -> None:
        watch = await busy_watch(client, server)
        for position in range(102, 106):
            server.notify("a", position)
            await asyncio.sleep(0.001)
        self.assertEqual(watched(server), [("first:1", ["other"])])
        self.assertEqual([(await anext(watch)).timestamp for _ in range(2)], [102, 103])
        await self.expect_resumption(watch, server, 103)

    @simulated
    async def test_the_next_batch_cancels_the_watch_of_an_absent_consumer(self, _: Client, server: Server) -> None:
        for absence in (lambda watch: watch.aclose()), (lambda _: asyncio.sleep(0.006)):
            async with Client("first:1") as client:
                watch = await busy_watch(client, server)
                await absence(watch)
                self.assertEqual(watched(server), [("first:1", ["a", "other"])])
                server.notify("other", 101, changed=False)
                await asyncio.sleep(0.001)
                self.assertEqual(watched(server), [("first:1", ["other"])])

    @simulated
    async def test_a_page_precedes_a_failure_while_the_consumer_is_busy(self, _: Client, server: Server) -> None:
        for fail in (lambda: server.notify("a", 102, error=b"TRYAGAIN")), (lambda: server.connections[-1].close()):
            async with Client("first:1") as client:
                watch = await busy_watch(client, server)
                server.notify("a", 102)
                await asyncio.sleep(0.001)
                fail()
                await asyncio.sleep(0.001)
                self.assertEqual((await anext(watch)).timestamp, 102)
                await self.expect_resumption(watch, server, 102)

    @simulated
    async def test_a_page_may_arrive_while_a_request_begins(self, client: Client, server: Server) -> None:
        def late_add(multiplexer: Multiplexer, request) -> None:
            if ahead := request.cursor.ahead:
                ahead.pages.append((b"102", [[102, b"a", 1, b"value"]]))
            add(multiplexer, request)

        add = Multiplexer.add
        watch = await busy_watch(client, server)
        with mock.patch.object(Multiplexer, "add", late_add):
            self.assertEqual((await asyncio.wait_for(anext(watch), 0.001)).timestamp, 102)

    @simulated
    async def test_a_watch_that_polls_discards_what_is_read_ahead(self, client: Client, server: Server) -> None:
        watch = await busy_watch(client, server)
        server.on("KCHANGES", [102, [[102, b"a", 1, b"value"]]])
        with mock.patch("kahuna._watch._SHARED_PREFIX_MAX", 0):
            asyncio.get_running_loop().call_soon(server.notify, "a", 102)
            self.assertEqual((await anext(watch)).timestamp, 102)
        await self.expect_resumption(watch, server, 102)

    @simulated
    async def test_a_consumer_that_returns_gets_a_ready_page_at_once(self, client: Client, server: Server) -> None:
        watch = client.watch("a")
        asyncio.get_running_loop().call_later(1, server.notify, "a", 101)
        await anext(watch)
        server.notify("a", 102)
        await asyncio.sleep(0.001)
        self.assertEqual((await asyncio.wait_for(anext(watch), 0.001)).timestamp, 102)

    @simulated
    async def test_several_stalled_consumers_keep_the_connection_open(self, client: Client, server: Server) -> None:
        watches = [client.watch("a"), client.watch("a")]
        asyncio.get_running_loop().call_later(1, server.notify, "a", 101)
        await asyncio.gather(*map(anext, watches))
        await asyncio.sleep(0.006)
        self.assertEqual(watched(server), [("first:1", [])])

    @simulated
    async def test_a_new_connection_has_no_kept_watch(self, client: Client, server: Server) -> None:
        self.enterContext(mock.patch("kahuna._multiplexer._CONSUMER_TIME", 60))
        watch = await busy_watch(client, server)
        await asyncio.sleep(0.001)
        (ahead,) = client._pool._multiplexer._busy.values()
        server.connections[-1].close()
        await asyncio.sleep(1)
        asyncio.get_running_loop().call_later(0.5, ahead.pages.append, (b"102", [[102, b"a", 1, b"value"]]))
        await self.expect_resumption(watch, server, 101)
        server.connections[-1].close()
        await self.expect_resumption(watch, server, 200)  # a page that follows the old position does not count

    async def expect_resumption(self, watch, server: Server, position: int) -> None:
        asyncio.get_running_loop().call_later(1, server.notify, "a", 200)
        self.assertEqual((await asyncio.wait_for(anext(watch), 2)).timestamp, 200)
        self.assertEqual([add for add in server.received("KWATCH ADD") if "a" in add][-1][-1], str(position))

    @simulated
    async def test_a_client_that_only_watches_closes_its_spare_links(self, client: Client, server: Server) -> None:
        server.delay = 0.1
        await asyncio.gather(*(client.get("a") for _ in range(200)))
        self.assertGreater(len(watched(server)), 10)
        await start_watches(client, "a", since=1)
        await asyncio.sleep(7)
        self.assertEqual(len(watched(server)), 5)

    @simulated
    async def test_open_gets_the_time_of_a_ping(self, client: Client, server: Server) -> None:
        server.delays = {"KWATCH OPEN": 2.01}
        await start_watches(client, "a")
        server.delays = {"KWATCH OPEN": 1.99}
        await asyncio.sleep(4.1)
        self.assertEqual(watched(server), [("second:1", ["a"])])

    @simulated
    async def test_a_silent_connection_is_left_with_the_positions(self, client: Client, server: Server) -> None:
        await start_watches(client, "a")
        server.notify("a", 150, changed=False)
        await start_watches(client, "b")
        server.drop_connections()
        for _ in range(58):  # further batches do not extend the time
            await start_watches(client, "c")
        self.assertEqual(len(server.received("KWATCH ADD")), 2 + 7)  # eight batches are in flight
        server.calls.clear()
        await asyncio.sleep(0.2)
        added = [add[3:] for add in server.received("KWATCH ADD")]
        self.assertEqual(added, [["a", "SINCE", "150"], ["b", "SINCE", "100"], *[["c"]] * 58])
        self.assertEqual(server.calls[-1].connection.address, "second:1")

    @simulated
    async def test_a_slow_server_gets_more_time_until_it_has_replied(self, client: Client, server: Server) -> None:
        server.delays["KWATCH ADD"] = 8
        await start_watches(client, "a", since=1)
        await asyncio.sleep(60)
        self.assertEqual(len(server.connections), 2)
        server.drop_connections()
        await asyncio.sleep(6.1)
        self.assertEqual(len(server.connections), 3)

    @simulated
    async def test_a_blocked_loop_and_a_slow_reply_are_no_failure(self, client: Client, server: Server) -> None:
        await start_watches(client, "a")
        server.pause_client(60)
        await asyncio.sleep(1)
        server.delays["KWATCH READ"] = 50
        for _ in range(12):
            server.connections[0].received = time.monotonic()
            await asyncio.sleep(5)
        self.assertEqual(len(server.connections), 1)

    @simulated
    async def test_a_started_watch_outlasts_an_outage(self, client: Client, server: Server) -> None:
        await start_watches(client, "a")
        server.on("PING", SILENCE, times=20)
        server.drop_connections()
        await asyncio.sleep(100)
        server.connections[-1].close()
        await asyncio.sleep(0.1)  # the backoff has started over
        self.assertEqual(watched(server), [("first:1", ["a"])])

    @simulated
    async def test_a_watch_that_cannot_start_fails_after_the_timeout(self, client: Client, server: Server) -> None:
        for since, command, reply in ((None, "PING", SILENCE), (1, "PING", SILENCE), (None, "KWATCH ADD", "TRYAGAIN")):
            server.script = lambda _: NotImplemented
            server.on(command, reply)
            began = time.monotonic()
            with self.assertRaisesRegex(kahuna.UnavailableError, "failed, and nothing was changed"):
                await anext(client.watch("a", since=since))
            self.assertAlmostEqual(time.monotonic() - began, 11, delta=1)

    @simulated
    async def test_a_watch_with_a_position_waits_for_a_server_that_replies(
        self, client: Client, server: Server
    ) -> None:
        for command in ("PING", "KWATCH OPEN", "KWATCH ADD"):
            server.script = lambda _: NotImplemented
            server.calls.clear()
            server.on(command, "LOADING")
            (wait,) = await start_watches(client, "a", since=1)
            await asyncio.sleep(30)
            self.assertTrue(wait.cancel())
            self.assertLess(len(server.received(command)), 70)
            self.assertEqual(server.received("KCHANGES"), [])

    @simulated
    async def test_only_a_watch_without_a_position_shortens_an_attempt(self, _: Client, server: Server) -> None:
        server.on("PING", SILENCE)
        async with Client("first:1") as client:
            for since, seconds in ((None, 10), (1, 12)):
                began = time.monotonic()
                with self.assertRaises(kahuna.UnavailableError):
                    await anext(client.watch("a", since=since))
                self.assertAlmostEqual(time.monotonic() - began, seconds, delta=0.1)

    @simulated
    async def test_a_retry_prefers_a_new_connection(self, _: Client, server: Server) -> None:
        async with Client("all:1") as client:
            await asyncio.gather(client.get("a"), client.get("b"))
            server.fail_at(["10.0.0.1"], "CLUSTERDOWN")
            server.on("KWATCH OPEN", b"OK")
            await start_watches(client, "a")
            self.assertEqual(len(server.received("KWATCH ADD")), 2)

    @simulated
    async def test_the_error_of_the_last_watch_leaves_no_task(self, client: Client, server: Server) -> None:
        server.on("KWATCH ADD", "NOPERM")
        await start_watches(client, "a")
        self.assertEqual((watched(server), len(asyncio.all_tasks())), ([], 1))

    @simulated
    async def test_a_watch_that_begins_to_poll_outlasts_an_outage(self, client: Client, server: Server) -> None:
        server.on("KWATCH ADD", "too many watches on this connection")
        server.on("PING", SILENCE)
        server.on("PING", b"PONG", times=1)
        (wait,) = await start_watches(client, "a", since=1)
        await asyncio.sleep(60)
        self.assertFalse(wait.done())

    @simulated
    async def test_a_wrong_password_ends_all_watches_at_once(self, client: Client, server: Server) -> None:
        server.on("PING", "WRONGPASS")
        errors = {wait.exception() for wait in await start_watches(client, "a", "b")}
        self.assertEqual([type(error) for error in errors], [kahuna.ServerError] * 2)

    @simulated
    async def test_a_permanent_error_ends_only_its_watch(self, client: Client, server: Server) -> None:
        server.on("KWATCH ADD", "NOPERM", times=1)
        forbidden, collected, _ = await start_watches(client, "a", "b", "c")
        server.notify("b", 100, error=b"ERR the history was collected")
        await asyncio.sleep(1)
        self.assertEqual(repr(forbidden.exception()), "ServerError('NOPERM')")
        self.assertEqual(repr(collected.exception()), "CollectedError('the history was collected')")
        self.assertEqual(watched(server), [("first:1", ["c"])])

    @simulated
    async def test_a_transient_error_moves_a_settled_or_unshared_connection(
        self, client: Client, server: Server
    ) -> None:
        server.on("KWATCH ADD", "TRYAGAIN", times=1)
        await start_watches(client, "a")
        await start_watches(client, "b")
        for address in ("second:1", "first:1"):
            server.notify("a", 100, error=b"CLUSTERDOWN")
            await asyncio.sleep(1)
            self.assertEqual(watched(server), [(address, ["a", "b"])])

    @simulated
    async def test_a_refused_open_ends_only_the_present_watches(self, client: Client, server: Server) -> None:
        server.on("KWATCH OPEN", "NOAUTH", times=1)
        (refused,) = await start_watches(client, "a")
        self.assertEqual(repr(refused.exception()), "ServerError('NOAUTH')")
        await start_watches(client, "b")
        self.assertEqual(watched(server), [("first:1", ["b"])])

    @simulated
    async def test_a_watch_beyond_the_limit_polls_for_one_slice(self, client: Client, server: Server) -> None:
        server.on("KWATCH ADD", "too many watches on this connection", times=1)
        server.on("KCHANGES", [120, []])
        await start_watches(client, "a", "b", since=5)
        self.assertEqual(server.received("KCHANGES"), [["KCHANGES", "a", "SINCE", "5", "BLOCK", "3000"]])
        self.assertEqual(watched(server)[0], ("first:1", ["a", "b"]))

    @simulated
    async def test_a_watch_polls_without_a_thread_or_with_a_huge_prefix(self, client: Client, server: Server) -> None:
        server.on("KCHANGES", [120, [[120, b"a", 1, b"value"]]])
        with mock.patch.object(client._pool.runtime, "spawn_atomically", return_value=False):
            await anext(client.watch("a"))
        await anext(client.watch("a" * 100_000))
        self.assertEqual(server.received("KWATCH"), [])

    @simulated
    async def test_a_watch_outlasts_the_cancellation_of_other_tasks(self, client: Client, server: Server) -> None:
        wait = asyncio.ensure_future(anext(client.watch("a")))
        for pause in (0, 1):  # without a pause, the task of the multiplexer has not begun
            await asyncio.sleep(pause)
            for task in asyncio.all_tasks() - {wait, asyncio.current_task()}:
                task.cancel()
        asyncio.get_running_loop().call_later(1, server.notify, "a", 101)
        self.assertEqual((await wait).timestamp, 101)

    @simulated
    async def test_the_wait_before_a_fork_is_limited(self, client: Client, server: Server) -> None:
        for ends_after, wait in ((-1, 0), (-0.001, 0.001), (0.099, 0.101), (1, 0.1)):
            with self.subTest(ends_after=ends_after):
                multiplexer = Multiplexer(client._pool)
                asyncio.get_running_loop().call_later(max(ends_after, 0), multiplexer.end)
                await asyncio.sleep(max(-ends_after, 0))
                began = time.monotonic()
                await multiplexer.join(_FORK_WAIT_TIME)
                self.assertAlmostEqual(time.monotonic() - began, wait, places=4)


@contextlib.asynccontextmanager
async def instance(server: Server, role: str = "candidate", phase: float = 0) -> AsyncIterator[set[Any]]:
    """Run a client with two leases, three watches and a role. Provide the connections before its steady state."""
    server.script = lambda _: NotImplemented
    server.on("HELLO", FAST_HELLO)
    server.on("KGET", PUBLISHED)
    server.on("LOCK", Server.TOKEN if role == "leader" else None)
    await asyncio.sleep(1.15 - time.monotonic() % 1)
    async with Client(["first:1", "second:1", "third:1"]) as client:
        lease = await client.lease()
        work = [anext(client.watch(prefix)) for prefix in "abc"]
        if role == "waiter":
            work.append(client.mutex("a", lease=await client.lease()).acquire())
        else:
            work.append(client.election("e").campaign("me"))
        tasks = [asyncio.ensure_future(each) for each in work]
        await asyncio.sleep(20 + phase)
        server.calls.clear()
        yield set(server.connections)
        lease.check()
        assert not server.received("LEASE GRANT"), "the candidate has lost its lease"
        assert tasks[-1].result().valid if role == "leader" else not tasks[-1].done()
    await asyncio.gather(*tasks, return_exceptions=True)


class Fleets(unittest.TestCase):
    def test_the_grid_shortens_only_long_intervals(self) -> None:
        for wall_ms, interval, want in ((150, 3, 2.95), (0, 3, 3), (99, 3, 3), (50, 0.99, 0.99), (-150, 1, 0.95)):
            with mock.patch("kahuna._grid.time_ns", return_value=wall_ms * 10**6):
                self.assertEqual(on_grid(interval), want)

    @simulated
    async def test_the_last_slice_is_whole(self, client: Client, server: Server) -> None:
        server.on("LOCK", None)
        await asyncio.sleep(0.03)
        with self.assertRaises(kahuna.LockHeldError):
            await client.mutex("a").acquire(2)
        self.assertEqual(server.received("LOCK")[0][4:], ["WAIT", "2000"])

    @simulated
    async def test_an_idle_minute(self, _: Client, server: Server) -> None:
        roles = {"candidate": {"LOCK": 20}, "waiter": {"LOCK": 20}, "leader": {"LOCKINFO": 60, "KGET": 60}}
        for role, own in roles.items():
            async with instance(server, role) as known:
                await asyncio.sleep(60)
                counts = collections.Counter(command[0] for command in server.received(""))
                self.assertEqual(counts, {"LEASE": 24, "PING": 12, "KWATCH": 20, **own})
                self.assertEqual(set(server.connections), known)
                self.assertLessEqual(sum(connection.open for connection in known), 4)
                for call in server.calls:
                    self.assertLess((call.at + 0.001) % (0.2 if call.commands[0][0] == "LEASE" else 0.1), 0.005)

    @simulated
    async def test_the_connections_to_a_slow_cluster(self, _: Client, server: Server) -> None:
        self.enterContext(mock.patch("random.uniform", max))  # the counts depend on the pauses
        for role, want in {"candidate": [0, 1], "waiter": [0, 1], "leader": [0, 14]}.items():
            opened = dict.fromkeys((1.5, 2.7), 0)
            for late, phase in itertools.product(opened, range(0, 15, 2)):
                async with instance(server, role, phase) as known:
                    for delay, duration in ((late, 30), (0.001, 15)):
                        server.delay = server.delays["KWATCH READ"] = delay
                        await asyncio.sleep(duration)
                    opened[late] = max(opened[late], len(server.connections) - len(known))
            with self.subTest(role):
                self.assertEqual(list(opened.values()), want)

    @simulated
    async def test_a_late_reply_renews_from_its_own_request(self, client: Client, server: Server) -> None:
        for reply, lost_at in ((1, 5 + 14), ("TRYAGAIN no leader", 14), (0, 5 + 3)):
            server.script, server.delay = lambda _: NotImplemented, 0
            await asyncio.sleep(10 - time.monotonic() % 1)
            began = time.monotonic()
            lease = await client.lease()
            server.script, server.delay = lambda _: SILENCE, 3
            server.on("LEASE RENEW", reply, times=1)
            await lease.wait()
            self.assertAlmostEqual(time.monotonic() - began, lost_at, places=1)

    @simulated
    async def test_a_late_ping_renews_and_ends_nothing(self, client: Client, server: Server) -> None:
        holds = await acquire_many(client, 5)
        server.on("LOCKEXTEND", SILENCE)
        server.delay = 3
        await asyncio.sleep(13.9)
        self.assertTrue(all(hold.valid for hold in holds))
        await asyncio.sleep(0.2)
        self.assertTrue(server.received("LOCKEXTEND"))
        self.assertFalse(any(hold.valid for hold in holds))

    @simulated
    async def test_a_late_ping_leaves_time_for_another_connection(self, client: Client, server: Server) -> None:
        holds = await acquire_many(client, 2)
        server.delay = 3
        await asyncio.sleep(9)
        server.delay = 0
        server.drop_connections()
        await asyncio.sleep(60)
        self.assertTrue(all(hold.valid for hold in holds))

    @simulated
    async def test_the_timeout_stays_doubled_until_a_fast_reply(self, client: Client, server: Server) -> None:
        for delay, timeout in ((2.4, 2.5), (2.6, 5)):
            async with client.lease():
                for server.delay in (3, delay):
                    await asyncio.sleep(9.5)
                server.delay = 0
                server.calls.clear()
                server.drop_connections()
                await asyncio.sleep(10)
                self.assertAlmostEqual(server.calls[1].at - server.calls[0].at, timeout + 2.5 / 16, places=2)

    @simulated
    async def test_one_late_reply_keeps_the_timeout(self, client: Client, server: Server) -> None:
        async with client.lease():
            server.delay = 2.6
            await asyncio.sleep(9)
            server.delay = 0
            server.calls.clear()
            server.on("LEASE RENEW", SILENCE, times=1)
            await asyncio.sleep(8)
            first, second = [call.at for call in server.calls if call.commands[0][0] == "LEASE"][:2]
            self.assertAlmostEqual(second - first, 2.5 + 2.5 / 16, places=2)

    @simulated
    async def test_a_slow_repetition_that_succeeds_keeps_the_timeout(self, client: Client, server: Server) -> None:
        async with client.lease():
            for server.delay in 2.9, 1.3:
                await asyncio.sleep(6)
            server.delay = 0
            server.calls.clear()
            server.on("LEASE RENEW", SILENCE, times=1)
            await asyncio.sleep(9)
            first, second = [call.at for call in server.calls if call.commands[0][0] == "LEASE"][:2]
            self.assertAlmostEqual(second - first, 2.5 + 2.5 / 16, places=2)

    @simulated
    async def test_a_waiter_leaves_a_frozen_server_within_8_s(self, client: Client, server: Server) -> None:
        lease = await client.lease(600)
        await client.get("opens a connection")
        server.fail_at(["10.0.0.1"], SILENCE)
        async with asyncio.timeout(8):
            await client.mutex("a", lease=lease).acquire()

    @simulated
    async def test_spread_ignores_the_seed_and_keeps_the_ip_version(self, _: Client, server: Server) -> None:
        server.names["all"] = ["10.0.0.1", "fd00::1", "10.0.0.3"]
        self.addCleanup(random.seed)
        for spread, want in ((False, {"10.0.0.1"}), (True, {"10.0.0.1", "10.0.0.2", "10.0.0.3"})):
            for _attempt in range(100):
                random.seed(1)
                async with Client(["all:1", "second:1"], spread=spread) as client:
                    await client.get("a")
                self.assertEqual(random.random(), random.Random(1).random())
            self.assertEqual({connection.peer for connection in server.connections}, want)


class Structure(unittest.TestCase):
    def test_the_modules_import_no_cycle(self) -> None:
        graph = {
            path.stem: [
                module
                for node in ast.walk(ast.parse(path.read_text()))
                if isinstance(node, ast.ImportFrom) and node.level == 1
                for module in ([node.module] if node.module else [name.name for name in node.names])
            ]
            for path in pathlib.Path(kahuna.__file__).parent.glob("*.py")
        }
        self.assertIn("_pool", graph["_renewer"])
        graphlib.TopologicalSorter(graph).prepare()  # raises CycleError


if __name__ == "__main__":
    unittest.main()
