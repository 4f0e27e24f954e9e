// Workers that share 64 shards, and fence their writes to an SQL database. Start any number of these, also beside shards.py:
//
//     java -cp 'target/lib/*' Shards.java DATABASE
//
// The list of workers decides who should own a shard. Two workers can briefly see different lists, so a lock decides who
// does. A paused worker can outlive its lock, so the database checks the lock's fencing token with every write.

import java.sql.*;
import kahuna.*;

void main(String[] args) throws Exception {
    try (Connection db = DriverManager.getConnection("jdbc:sqlite:" + args[0] + "?journal_mode=WAL&busy_timeout=60000");
         Kahuna kahuna = Kahuna.builder().spread().connect(System.getenv().getOrDefault("KAHUNA_ADDR", "127.0.0.1:6379"))) {
        update(db, "CREATE TABLE IF NOT EXISTS shards (id INTEGER PRIMARY KEY, token BIGINT NOT NULL, done BIGINT NOT NULL)");
        update(db, "CREATE TABLE IF NOT EXISTS results (shard INTEGER, step BIGINT, token BIGINT, worker TEXT)");
        for (; ; Thread.sleep(1000)) {
            try (Session session = kahuna.session(Duration.ofSeconds(10)); Mirror members = kahuna.mirror("workers/")) {
                serve(session, members, db);
            } catch (LostException | UnavailableException | UncertainException e) {
                System.err.println("joining again: " + e.getMessage());
            }
        }
    }
}

/** Works on this worker's shards until its session is lost. */
void serve(Session session, Mirror members, Connection db) throws Exception {
    String me = "workers/" + session.id();
    session.register(me, "java");
    var holds = new HashMap<Integer, Hold>();
    for (; session.isValid(); Thread.sleep(500)) {
        Set<String> workers = members.entries().keySet();
        for (int shard = 0; shard < 64; shard++) {
            boolean mine = owner(shard, workers).equals(me);
            if (mine && !holds.containsKey(shard) && session.tryLock("shards/" + shard, Duration.ZERO).orElse(null) instanceof Hold hold) {
                holds.put(shard, hold);
                // This precedes the first read, which a late write could otherwise outdate.
                update(db, "INSERT INTO shards VALUES (?1, ?2, 0) ON CONFLICT (id) DO UPDATE SET token = ?2 WHERE token <= ?2", shard, hold.token());
            }
            if (holds.get(shard) instanceof Hold hold && !(mine && hold.isValid() && work(db, shard, hold.token(), me))) holds.remove(shard).close();
        }
    }
}

/** Chooses a worker by rendezvous hashing, which moves few shards when a worker joins or leaves. */
String owner(int shard, Set<String> workers) throws NoSuchAlgorithmException {
    var sha = MessageDigest.getInstance("SHA-256");
    return workers.stream().max(Comparator.comparing(worker -> sha.digest((worker + " " + shard).getBytes()), Arrays::compareUnsigned)).orElse("");
}

/** Does the next step of a shard. It returns false, and changes nothing, if a later holder has claimed the shard. */
boolean work(Connection db, int shard, long token, String worker) throws SQLException {
    update(db, "BEGIN IMMEDIATE");
    boolean held = update(db, "UPDATE shards SET done = done + 1 WHERE id = ? AND token = ?", shard, token) == 1;
    if (held) update(db, "INSERT INTO results SELECT id, done, token, ? FROM shards WHERE id = ?", worker, shard);
    update(db, "COMMIT");
    return held;
}

int update(Connection db, String sql, Object... values) throws SQLException {
    try (PreparedStatement statement = db.prepareStatement(sql)) {
        for (int i = 0; i < values.length; i++) statement.setObject(i + 1, values[i]);
        return statement.executeUpdate();
    }
}
