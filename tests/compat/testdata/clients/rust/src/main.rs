//! Checks redis-rs through the loss of the leader. See failover_test.go for the arguments and the protocol.

use std::io::{Read, stdin};
use std::time::{Duration, Instant};
use std::{env, thread};

use redis::{Client, Commands, Connection, RedisError, RedisResult, cmd, pipe};

const WAIT_MAX: Duration = Duration::from_secs(180);

fn main() -> RedisResult<()> {
    let args: Vec<String> = env::args().collect();
    let balancer = Client::open(format!("redis://{}", args[1]))?;
    let follower = Client::open(format!("redis://{}?protocol=resp3", args[2]))?;
    use_features(&balancer, "rust:resp2")?;
    use_features(&follower, "rust:resp3")?;
    let token = lock(&mut connect(&balancer)?, "first")?.expect("the new lock is free");

    let mut counters = [Counter::new(&balancer, "lose-reply:rust"), Counter::new(&follower, "rust:counter")];
    counters.iter_mut().for_each(Counter::increment);
    assert!(counters[0].last >= 2, "the increment whose reply was lost did not count");
    println!("kill");
    let failover = thread::spawn(|| stdin().read_to_end(&mut Vec::new()));
    while !failover.is_finished() {
        counters.iter_mut().for_each(Counter::increment);
        thread::sleep(Duration::from_millis(100));
    }
    counters.iter_mut().for_each(Counter::increment);

    let mut connection = connect(&balancer)?;
    assert_eq!(lock(&mut connection, "second")?, None, "the lock was lost in the failover");
    assert!(cmd("UNLOCK").arg(("rust", "first", "TOKEN", token)).query::<bool>(&mut connection)?);
    assert!(lock(&mut connection, "second")? > Some(token), "the token did not increase");
    Ok(())
}

fn connect(client: &Client) -> RedisResult<Connection> {
    let connection = client.get_connection()?;
    connection.set_read_timeout(Some(WAIT_MAX))?;
    Ok(connection)
}

fn lock(connection: &mut Connection, owner: &str) -> RedisResult<Option<u64>> {
    cmd("LOCK").arg(("rust", owner, 1_800_000)).query(connection)
}

/// Runs a transaction, a script, a blocking command and a subscription.
fn use_features(client: &Client, key: &str) -> RedisResult<()> {
    let mut connection = connect(client)?;
    let lengths: (u32, u32) = pipe().atomic().rpush(key, "a").rpush(key, "b").query(&mut connection)?;
    assert_eq!(lengths, (1, 2));
    let first: String = cmd("EVAL").arg(("return redis.call('LPOP', KEYS[1])", 1, key)).query(&mut connection)?;
    let (_, second): (String, String) = connection.blpop(key, 0.0)?;
    assert_eq!([first, second], ["a", "b"]);

    let mut subscriber = connect(client)?;
    let mut subscription = subscriber.as_pubsub();
    subscription.subscribe(key)?;
    let () = connection.publish(key, "hello")?;
    assert_eq!(subscription.get_message()?.get_payload::<String>()?, "hello");
    Ok(())
}

/// Checks that no increment of a key is lost or repeated.
struct Counter<'a> {
    client: &'a Client,
    key: &'a str,
    connection: Option<Connection>,
    attempts: u64,
    last: u64,
}

impl<'a> Counter<'a> {
    fn new(client: &'a Client, key: &'a str) -> Self {
        Counter { client, key, connection: None, attempts: 0, last: 0 }
    }

    /// Tries until an increment is acknowledged.
    fn increment(&mut self) {
        let start = Instant::now();
        while let Err(error) = self.attempt() {
            assert!(is_temporary(&error) && start.elapsed() < WAIT_MAX, "{}: {error}", self.key);
            thread::sleep(Duration::from_millis(40));
        }
    }

    fn attempt(&mut self) -> RedisResult<()> {
        let mut connection = self.connection.take().map_or_else(|| connect(self.client), Ok)?;
        self.attempts += 1;
        let value: u64 = connection.incr(self.key, 1)?;
        assert!(value > self.last, "an increment was lost: {value} follows {}", self.last);
        assert!(value <= self.attempts, "an increment was repeated: {value} after {} attempts", self.attempts);
        self.last = value;
        self.connection = Some(connection);
        Ok(())
    }
}

fn is_temporary(error: &RedisError) -> bool {
    error.is_io_error() || matches!(error.code(), Some("TRYAGAIN" | "CLUSTERDOWN" | "UNCERTAIN"))
}
