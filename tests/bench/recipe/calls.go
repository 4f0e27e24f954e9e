package recipe

import (
	"crypto/rand"
	"errors"
	"fmt"

	"kahuna/tests/bench/load"
)

// Caller is the part of a Session that uses the transactions and elections of a system's Go library.
type Caller interface {
	// Transact reads a key that exists, and writes the result of update in one transaction. Unless fence is nil, the
	// transaction commits only while that hold of this session exists.
	Transact(key string, fence Hold, update func(value string) (string, error)) error
	// Campaign waits until the session leads an election, and has published its value.
	Campaign(election, value string) (resign func() error, err error)
}

// candidates is the number of clients in the election.
const candidates = 6

// Calls lists the recipes that use a Caller.
var Calls = []Recipe{
	locking("call-txn", "A transaction that reads and writes a key", false, func(c *client) error {
		return c.increment(nil)
	}),
	fenced(locking("call-fenced-txn", "The same under a fence", false, func(c *client) error {
		return c.increment(c.fence)
	})),
	{ID: "call-election", Title: "An election's hand-over", Clients: candidates, Worker: func(connect Connect, n int) (load.Worker, error) {
		s, err := connect(n, true)
		return &client{Session: s, operation: func(c *client) error {
			resign, err := c.Campaign("call-election", fmt.Sprint(n))
			if err != nil {
				return err
			}
			return resign()
		}}, err
	}},
}

// fenced makes each client of a locking recipe acquire its fence before the measurement.
func fenced(r Recipe) Recipe {
	start := r.Worker
	r.Worker = func(connect Connect, n int) (load.Worker, error) {
		w, err := start(connect, n)
		if err != nil {
			return nil, err
		}
		c := w.(*client)
		// The hold of an earlier round lasts until its session expires, so each worker has a new name.
		c.fence, err = c.Lock(c.lock+rand.Text(), false)
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		return c, nil
	}
	return r
}

// increment increments the client's counter in a transaction.
func (c *client) increment(fence Hold) error {
	next := 0
	err := c.Transact(c.key, fence, func(text string) (string, error) {
		var err error
		next, err = c.successor(text)
		return fmt.Sprint(next), err
	})
	c.written = next
	return err
}
