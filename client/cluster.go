package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// cluster tracks to which cluster the addresses of a Pool lead. They can move to another one while the first still runs, as in a
// migration through DNS or a load balancer. A position in one cluster's history means nothing in another's, but can be a valid
// timestamp there, so no server can detect that move.
//
// Each new connection learns its cluster's ID before its first request. If the ID differs from the last one, the pool's watches
// end, and the connections to the previous cluster send nothing more.
type cluster struct {
	mu sync.Mutex
	id string // empty until a server of 1.11.0 or later has replied
	// current is cancelled when id changes, with a cause that matches ErrCollected.
	current context.Context
	replace context.CancelCauseFunc
}

var errPreviousCluster = errors.New("the connection leads to a cluster that another one has replaced")

func newCluster() *cluster {
	c := &cluster{}
	c.current, c.replace = context.WithCancelCause(context.Background())
	return c
}

// note records the ID that a new connection has got.
func (c *cluster) note(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if id == "" || id == c.id {
		return
	}
	if c.id != "" {
		c.replace(fmt.Errorf("%w: the addresses lead to cluster %s instead of %s", ErrCollected, id, c.id))
		c.current, c.replace = context.WithCancelCause(context.Background())
	}
	c.id = id
}

// hasReplaced reports whether a connection that has got an ID leads to a previous cluster. c may be nil if id is empty.
func (c *cluster) hasReplaced(id string) bool {
	if id == "" {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return id != c.id
}

// lifetime returns a context that ends when the present cluster is replaced.
func (c *cluster) lifetime() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current
}
