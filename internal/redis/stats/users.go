package stats

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// LabelledUsersMax is how many users have metrics of their own.
const LabelledUsersMax = 100

// Users holds the counters of the users that have used this node. It is safe for concurrent use.
type Users struct {
	mu       sync.Mutex
	byName   map[string]*UserCounters
	labelled int
}

// UserCounters counts what the connections of one user do.
type UserCounters struct {
	BytesIn, BytesOut atomic.Int64

	connections, rejected, commands, nanos atomic.Int64
	labelled                               bool
	// reported is when Reject last asked for a log line, or nil.
	reported atomic.Pointer[time.Time]
}

// UserUsage is the usage of one user at one node since the node's start.
type UserUsage struct {
	Name string
	// Labelled is set for the first LabelledUsersMax users. A deleted user makes room for a new one.
	Labelled bool

	Connections, Rejected       int64
	Commands, BytesIn, BytesOut int64
	// CommandTime is the time in which commands were in progress, summed over the connections. It
	// excludes the waits of blocking commands.
	CommandTime time.Duration
	// LongWork and LongWorkWait are the time of the user's turns at the CPU gate, and of the waits for them.
	LongWork, LongWorkWait time.Duration
}

// Add adds the counters of another user.
func (u *UserUsage) Add(other *UserUsage) {
	u.Connections += other.Connections
	u.Rejected += other.Rejected
	u.Commands += other.Commands
	u.BytesIn += other.BytesIn
	u.BytesOut += other.BytesOut
	u.CommandTime += other.CommandTime
	u.LongWork += other.LongWork
	u.LongWorkWait += other.LongWorkWait
}

// Of returns the counters of a user, which must exist.
func (u *Users) Of(name string) *UserCounters {
	u.mu.Lock()
	defer u.mu.Unlock()
	if c := u.byName[name]; c != nil {
		return c
	}
	if u.byName == nil {
		u.byName = map[string]*UserCounters{}
	}
	c := &UserCounters{labelled: u.labelled < LabelledUsersMax}
	if c.labelled {
		u.labelled++
	}
	u.byName[name] = c
	return c
}

// Retain forgets the users for which exists returns false.
func (u *Users) Retain(exists func(name string) bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for name, c := range u.byName {
		if exists(name) {
			continue
		}
		delete(u.byName, name)
		if c.labelled {
			u.labelled--
		}
	}
}

// Usage returns the usage of each user, without its long work, sorted by name.
func (u *Users) Usage() []UserUsage {
	u.mu.Lock()
	all := make([]UserUsage, 0, len(u.byName))
	for name, c := range u.byName {
		all = append(all, UserUsage{
			Name: name, Labelled: c.labelled, Connections: c.connections.Load(), Rejected: c.rejected.Load(),
			Commands: c.commands.Load(), BytesIn: c.BytesIn.Load(), BytesOut: c.BytesOut.Load(), CommandTime: time.Duration(c.nanos.Load()),
		})
	}
	u.mu.Unlock()
	slices.SortFunc(all, func(a, b UserUsage) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// Connect counts a connection, unless the user has limit connections already. A limit of 0 means none.
func (c *UserCounters) Connect(limit int64) bool {
	for {
		n := c.connections.Load()
		if limit > 0 && n >= limit {
			return false
		}
		if c.connections.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// Reject counts a connection that the user's limit has refused, and returns their number. report is set at most
// once a minute, so that clients that retry cannot flood the log.
func (c *UserCounters) Reject(now time.Time) (total int64, report bool) {
	total = c.rejected.Add(1)
	last := c.reported.Load()
	if last != nil && now.Sub(*last) < time.Minute {
		return total, false
	}
	return total, c.reported.CompareAndSwap(last, &now)
}

// Disconnect undoes a successful Connect.
func (c *UserCounters) Disconnect() { c.connections.Add(-1) }

// Record counts commands that took some time together.
func (c *UserCounters) Record(commands int64, took time.Duration) {
	c.commands.Add(commands)
	c.nanos.Add(int64(max(took, 0)))
}
