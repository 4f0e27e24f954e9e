package kahuna;

import static kahuna.FakeNode.Failure.DISCONNECT;
import static kahuna.FakeNode.Failure.SILENCE;
import static kahuna.FakeNode.NIL;
import static kahuna.FakeNode.until;
import static org.junit.jupiter.api.Assertions.*;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Checks the library's rules against scripted nodes. tests/conformance runs it against a cluster. */
@Timeout(120)
class RulesTest {
    private static final Duration HOUR = Duration.ofHours(1);

    private final FakeNode node = new FakeNode();
    private final FakeNode second = new FakeNode();
    private final Kahuna kahuna = Kahuna.connect(node.address(), second.address());

    RulesTest() throws IOException {}

    @AfterEach
    void close() throws IOException {
        kahuna.close();
        node.close();
        second.close();
    }

    private static Thread start(boolean virtual, Runnable task) {
        return (virtual ? Thread.ofVirtual() : Thread.ofPlatform()).start(task);
    }

    private static List<?> lockOf(String owner) {
        return List.of("type", "lock", "name", "a", "db", 0L, "owner", owner);
    }

    @Test
    void aWriteInDoubtIsNotRepeated() {
        node.on("KSET", DISCONNECT);
        assertThrows(UncertainException.class, () -> kahuna.set("k", "v"));
        assertEquals(List.of(), second.received("KSET"));
        second.on("KSET", "-UNCERTAIN the write was proposed");
        assertThrows(UncertainException.class, () -> kahuna.set("k", "v"));
        assertEquals(1, node.received("KSET").size());
    }

    @Test
    void aRefusedWriteMovesToTheNextNode() {
        node.on("KSET", "-TRYAGAIN the node is stopping");
        second.on("KSET", 5L);
        assertEquals(5, kahuna.set("k", "v"));
    }

    @Test
    void aSequenceIsRepeatedWithItsKey() {
        node.on("SEQNEXT", DISCONNECT);
        assertEquals(1, kahuna.next("s"));
        assertEquals(node.received("SEQNEXT s IDEM"), second.received("SEQNEXT"));
    }

    @Test
    void aWriteIsNotSentOnAnIdleConnectionThatHasBroken() throws Exception {
        kahuna.get("k");
        node.close();
        Thread.sleep(500);
        assertEquals(1, kahuna.set("k", "v"));
    }

    @Test
    void aWrongRevisionIsAnError() {
        node.on("KSET k v IFREV 3", NIL);
        assertThrows(ConditionException.class, () -> kahuna.set("k", "v", 3));
    }

    @ParameterizedTest
    @ValueSource(strings = {"select 1", "MULTI", "BEGIN READONLY", "psubscribe x", "CLIENT REPLY OFF", "LEASE GRANT 1000 CONNECTION"})
    void aCommandWithStateIsRefused(String command) {
        assertThrows(IllegalArgumentException.class, () -> kahuna.call(command.split(" ")));
        node.on("ECHO", List.of(command, 1L));
        assertEquals(List.of(command, 1L), kahuna.call("ECHO", command));
    }

    @ParameterizedTest
    @ValueSource(strings = {"", "host", "host:", "host:1,", "host:99999", "redis://host:1", "::1:6379"})
    void aMalformedAddressIsRefused(String address) {
        assertThrows(IllegalArgumentException.class, () -> Kahuna.connect(address));
    }

    @Test
    void aBurstOfVirtualThreadsSharesConnections() {
        var sum = new java.util.concurrent.atomic.AtomicLong();
        try (var threads = Executors.newVirtualThreadPerTaskExecutor()) {
            for (int i = 0; i < 2000; i++) threads.submit(() -> sum.addAndGet(kahuna.next("s")));
        }
        assertEquals(2000, sum.get());
        assertTrue(node.received("HELLO").size() < 1000, "every thread has opened a connection");
        until(() -> node.connections.size() == 1);
    }

    @Test
    void eitherClockCountsAgainstATtl() {
        Moment now = Moment.now();
        assertFalse(now.isOlderThan(HOUR));
        assertTrue(new Moment(now.nanos(), now.wallMillis() - 2 * HOUR.toMillis()).isOlderThan(HOUR), "after a suspend");
        assertTrue(new Moment(now.nanos() - HOUR.toNanos(), now.wallMillis() + HOUR.toMillis()).isOlderThan(HOUR), "with a clock set back");
    }

    @Test
    void aSessionEndsByTheLocalClockWhileItsRenewalIsBlocked() throws Exception {
        var blocks = new AtomicBoolean();
        var never = new CompletableFuture<String>();
        node.on("LEASE RENEW", _ -> blocks.get() ? DISCONNECT : 1L);
        try (Kahuna client = Kahuna.builder().password(() -> blocks.get() ? never.join() : "secret").connect(node.address())) {
            Session session = client.session(Duration.ofSeconds(2));
            var lost = new CompletableFuture<Void>();
            session.onLost(() -> lost.complete(null));
            blocks.set(true);
            lost.get();
            assertFalse(session.isValid());
            assertEquals(List.of(), node.received("LEASE REVOKE"), "the work may still be running");
        }
    }

    @Test
    void aLostHoldWritesNothingAndReportsItsLossAtTheClose() throws Exception {
        Hold hold = kahuna.session(HOUR).lock("a");
        var noticed = new AtomicBoolean();
        hold.onLost(() -> {
            java.util.concurrent.locks.LockSupport.parkNanos(20_000_000);
            noticed.set(true);
        });
        node.on("KSET k v IFHELD a 33", NIL);
        assertThrows(LostException.class, () -> hold.set("k", "v"));
        assertThrows(LostException.class, () -> hold.set("k", "w"));
        assertThrows(LostException.class, hold::close);
        assertTrue(noticed.get(), "close has not waited for the callback");
        assertEquals(1, node.received("KSET").size());
        hold.close();
    }

    @Test
    void aCheckNoticesABrokenHold() throws Exception {
        Session session = kahuna.session(HOUR);
        Hold hold = session.lock("a");
        session.checkDue.release();
        node.await("LOCKINFO a OWNER " + hold.owner);
        assertTrue(hold.isValid(), "the listing alone has ended the hold");
        node.on("LOCKINFO", NIL);
        session.checkDue.release();
        until(() -> !hold.isValid());
        assertTrue(session.isValid());
    }

    @Test
    void aCheckReleasesOnlyTheSessionsAbandonedLocks() throws Exception {
        Session session = kahuna.session(HOUR);
        Hold kept = session.lock("a");
        Hold abandoned = session.lock("a");
        node.once("UNLOCK", "-NOPERM not now");
        node.on("LEASE NAMES", List.of(NIL, List.of(lockOf(kept.owner), lockOf("foreign"), lockOf(abandoned.owner))));
        abandoned.close();
        until(() -> node.received("UNLOCK").size() > 1);
        assertEquals(node.received("UNLOCK"), node.received("UNLOCK a " + abandoned.owner));
    }

    @Test
    void aNodeWithoutRoomNeitherGetsACommandNorKeepsAReleasedLock() throws Exception {
        try (Kahuna client = Kahuna.connect(node.address())) {
            Session session = client.session(HOUR);
            Hold hold = session.lock("a");
            node.await("LEASE NAMES");
            node.refusesNewConnections();
            node.on("LEASE NAMES", List.of(NIL, List.of(lockOf(hold.owner))));
            node.once("UNLOCK", DISCONNECT);
            hold.close();
            node.await("UNLOCK a " + hold.owner + " LEASE");
            assertTrue(node.received("UNLOCK a " + hold.owner + " TOKEN").size() <= 1, "a refused connection was used");
        }
    }

    @Test
    void aDeletedRegistrationIsRestoredUntilItIsWithdrawn() {
        Session session = kahuna.session(HOUR);
        session.register("k", "v");
        session.checkDue.release();
        node.await("KSET k v LEASE 7 NX");
        node.on("KGET", List.of("lease", 8L, "timestamp", 50L));
        session.unregister("k");
        assertEquals(List.of(), node.received("KDEL"), "the key of another session was deleted");
        assertEquals(Map.of(), session.keys.wanted);
        session.checkDue.release();
        until(session.keys.withdrawn::isEmpty);
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void anInterruptedWaitReleasesItsOwner(boolean virtual) {
        Session session = kahuna.session(HOUR);
        node.on("LOCK ", SILENCE);
        var wait = new FutureTask<>(() -> session.lock("a"));
        Thread waiter = start(virtual, wait);
        String owner = node.await("LOCK ").split(" ")[2];
        waiter.interrupt();
        assertInstanceOf(InterruptedException.class, assertThrows(ExecutionException.class, wait::get).getCause());
        assertEquals(1, node.received("UNLOCK a " + owner).size());
        assertEquals(Map.of(), session.holds);
        assertEquals(List.of(), second.commands, "the interrupt was taken for a failure of the node");
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aHoldClosesInAnotherThreadThatIsInterrupted(boolean virtual) throws Exception {
        Hold hold = kahuna.session(HOUR).lock("a");
        var close = new FutureTask<>(() -> {
            Thread.currentThread().interrupt();
            hold.close();
            return Thread.interrupted();
        });
        start(virtual, close);
        assertTrue(close.get(), "the interrupt status was cleared");
        assertEquals(1, node.received("UNLOCK a " + hold.owner + " TOKEN 33").size());
    }

    @Test
    void aWaitContinuesOnAnotherNodeWithItsOwner() throws Exception {
        Session session = kahuna.session(HOUR);
        node.on("LOCK ", DISCONNECT);
        second.once("LOCK ", NIL);
        Hold hold = session.lock("a");
        assertEquals(2, second.received("LOCK a " + hold.owner).size());
        assertTrue(node.await("LOCK a " + hold.owner).matches(".* WAIT \\d+ WAITED \\d+ KEEP"));
    }

    @Test
    void closingTheClientEndsItsWaitsAndReleasesNothing() throws Exception {
        Session session = kahuna.session(HOUR);
        Hold hold = session.lock("a");
        node.on("LOCK ", SILENCE);
        var wait = new FutureTask<>(() -> session.lock("b"));
        start(false, wait);
        node.await("LOCK b");
        kahuna.close();
        assertInstanceOf(LostException.class, assertThrows(ExecutionException.class, wait::get).getCause());
        assertFalse(hold.isValid());
        assertEquals(List.of(), node.received("LEASE REVOKE"));
        assertThrows(LostException.class, session::close);
        node.await("LEASE REVOKE 7");
        until(node.connections::isEmpty);
    }

    @Test
    void aMirrorAppliesWholeCommitsAndListsAgainInAnotherCluster() {
        node.once("KCHANGES p SINCE 1 BLOCK", List.of(3L, List.of(List.of(2L, "a", 1L, "1"), List.of(2L, "b", 1L, "1"), List.of(3L, "a", 2L, NIL))));
        node.on("KCHANGES p SINCE 3", DISCONNECT);
        second.on("HELLO", List.of("cluster-id", "second", "longest-reply-ms", 6000L));
        second.on("KCHANGES p SINCE 3", List.of(4L, List.of(List.of(4L, "mixed", 1L, "1"))));
        second.on("KPREFIX", List.of(NIL, List.of(List.of("c", "2", 1L), List.of("hash", List.of("f", "v"), 1L))));
        var states = new CopyOnWriteArrayList<String>();
        kahuna.mirror("p", mirror -> {
            states.add(mirror.entries().toString());
            if (states.size() == 2) throw new ExceptionInInitializerError("this error of the test must not stop the mirror");
        });
        until(() -> states.contains("{c=2}"));
        assertEquals(List.of("{}", "{a=1, b=1}", "{b=1}", "{c=2}"), states);
    }
}
