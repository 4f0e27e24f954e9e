// Package recipe has the workloads that coordination servers are chosen for: contended locks, sessions,
// fenced writes and watches. Each recipe is written once, on a Session that each system implements in its
// own idiom.
package recipe

import (
	"errors"
	"fmt"
	"strconv"

	"kahuna/tests/bench/load"
)

// Session is one client's connection and session. Only Close is safe for concurrent use.
type Session interface {
	Caller
	// Lock waits for a lock. With onSession the hold lasts as long as the session. Otherwise a system
	// may give it a time limit of its own.
	Lock(name string, onSession bool) (Hold, error)
	// Get returns a key's value and version. The read is linearizable. The key must exist.
	Get(key string) (value string, version int64, err error)
	// Create writes a key, which may exist.
	Create(key, value string) error
	// Put writes a key that exists.
	Put(key, value string) error
	// CompareAndSet writes a key, and fails unless the key has the version.
	CompareAndSet(key, value string, version int64) error
	// PutEphemeral creates a key that ends with the session.
	PutEphemeral(key, value string) error
	// Delete deletes a key, and fails if there is none.
	Delete(key string) error
	// Watch begins to watch a key that exists. Each call of next waits for a later value.
	Watch(key string) (next func() (string, error), err error)
	// Close ends the session, and makes a waiting call return.
	Close() error
}

// Hold is a lock that a session holds.
type Hold interface {
	// Put writes a key that exists, and fails if the lock is no longer held.
	Put(key, value string) error
	Unlock() error
}

// errRefused means that a condition failed that no other client can have made false.
var errRefused = errors.New("the condition of a write failed")

// Connect opens the session of client n. A client that only watches and writes needs no lease.
type Connect func(n int, leased bool) (Session, error)

// Recipe is one workload.
type Recipe struct {
	ID, Title string
	// Watch reports that the recipe has a single worker, and that its latencies are those of the watchers.
	Watch bool
	// Clients, unless it is 0, fixes the number of clients.
	Clients int
	// Worker returns the worker of client n.
	Worker func(connect Connect, n int) (load.Worker, error)
}

// The IDs of the recipes that only take a lock.
const (
	Mutex   = "mutex"
	OwnLock = "own-lock"
)

// All lists the recipes that use plain commands.
var All = []Recipe{
	locking(Mutex, "One lock for all clients", true, func(c *client) error {
		return c.locked(false, func(Hold) error { return nil })
	}),
	locking("mutex-counter", "The same around a read and a fenced write", true, func(c *client) error {
		return c.locked(false, func(h Hold) error {
			next, _, err := c.readCounter()
			if err != nil {
				return err
			}
			return h.Put(c.key, next)
		})
	}),
	locking(OwnLock, "A lock for each client", false, func(c *client) error {
		return c.locked(false, func(Hold) error { return nil })
	}),
	locking("fenced", "A lock for each client, and a fenced write", false, func(c *client) error {
		return c.locked(false, func(h Hold) error { return h.Put(c.key, "0") })
	}),
	locking("session-lock", "A lock for each client on its session", false, func(c *client) error {
		return c.locked(true, func(Hold) error { return nil })
	}),
	locking("ephemeral", "A key on the session, and its deletion", false, func(c *client) error {
		if err := c.PutEphemeral(c.key+".alive", "0"); err != nil {
			return err
		}
		return c.Delete(c.key + ".alive")
	}),
	locking("read-cas", "A read, and a compare-and-set", false, func(c *client) error {
		next, version, err := c.readCounter()
		if err != nil {
			return err
		}
		return c.CompareAndSet(c.key, next, version)
	}),
	watching("watch-1", "One watcher, 200 writes a second", 1, 200),
	watching("watch-200", "200 watchers of one key, 20 writes a second", 200, 20),
}

// client is a worker that repeats one operation on a lock and a key.
type client struct {
	Session
	lock, key string
	written   int // the counter's value after this client's last increment
	operation func(*client) error
	fence     Hold // nil unless the recipe keeps one hold for all its operations
}

// locking returns a recipe whose clients have one lock and one key, either each or together. The names have
// no hash tag, so they may lie in different partitions.
func locking(id, title string, shared bool, operation func(*client) error) Recipe {
	return Recipe{ID: id, Title: title, Worker: func(connect Connect, n int) (load.Worker, error) {
		prefix := fmt.Sprint(id, ".", n)
		if shared {
			prefix = id
		}
		s, err := connect(n, true)
		if err != nil {
			return nil, err
		}
		c := &client{Session: s, lock: prefix + ".lock", key: prefix + ".key", operation: operation}
		if err := s.Create(c.key, "0"); err != nil {
			return nil, errors.Join(err, s.Close())
		}
		return c, nil
	}}
}

// Do fails the run at the first error, because a client that may still hold the lock would stop the others.
func (c *client) Do(t *load.Tally) error {
	if err := c.operation(c); err != nil {
		return err
	}
	t.Right()
	return nil
}

func (c *client) locked(onSession bool, work func(Hold) error) error {
	h, err := c.Lock(c.lock, onSession)
	if err != nil {
		return err
	}
	return errors.Join(work(h), h.Unlock())
}

// readCounter returns the next value of the counter.
func (c *client) readCounter() (next string, version int64, err error) {
	text, version, err := c.Get(c.key)
	if err != nil {
		return "", 0, err
	}
	c.written, err = c.successor(text)
	return strconv.Itoa(c.written), version, err
}

// successor returns the value after one that was read from the counter. It fails if an increment of this client was lost.
func (c *client) successor(text string) (int, error) {
	value, err := strconv.Atoi(text)
	if err != nil || value < c.written {
		return 0, fmt.Errorf("%s is %q after this client wrote %d", c.key, text, c.written)
	}
	return value + 1, nil
}
