// Package cpugate limits how much long work a node runs at once, and shares that capacity between
// users.
//
// Go's scheduler has no priorities. With hundreds of runnable scans or scripts, each step of a
// renewal, a heartbeat or a timestamp request waits for all of them. Long work therefore takes a
// turn at the Gate, which has one place per core. Short work never uses the Gate, and so competes
// with at most one goroutine per core.
//
// A turn covers only work that needs nothing but this node's CPU and disk. Its holder must leave
// before it waits for another node, a latch or a client.
package cpugate

import (
	"context"
	"errors"
	"sync"
	"time"

	"kahuna/internal/base/yield"
)

const (
	// slice is how long work that can pause at any time keeps its place.
	slice = 3 * time.Millisecond
	// headStart lets a user or client that has used little go before those that are in mid-round.
	headStart = 2 * slice
	// chargeMin is the least that a turn costs. It stands for the work around a very short turn.
	chargeMin = 50 * time.Microsecond

	// Go polls the network when a core has nothing to run, and otherwise only every 10 ms. While long
	// turns fill the gate, one place therefore stays empty for rest after each slice.
	rest     = time.Millisecond
	longTurn = slice / 4
)

// ErrBusy reports that no place became free within the caller's limit.
var ErrBusy = errors.New("the node is busy with scans, scripts or large reads")

// Gate admits long work. The next turn goes to the user that has recently had the least time, and
// among that user's clients to the one that has had the least. It is safe for concurrent use. A nil
// Gate admits everything.
type Gate struct {
	places int

	mu      sync.Mutex
	free    int
	users   map[string]*user
	waiting queue[*user] // the users that have waiters
	// crowded is the time of the long turns that ended at a full gate since the last rest.
	crowded time.Duration
	resting bool
	held    time.Duration // by all turns that have ended
}

// user is the state of one user. Gate.mu guards it.
type user struct {
	rank
	waiting queue[*waiter]
	holders int
	usage   Usage
}

// waiter is a request for a turn.
type waiter struct {
	rank
	client  *Client
	user    *user
	granted chan struct{}
}

// Usage is the total time of one user's turns, and of the waits for them.
type Usage struct{ Held, Waited time.Duration }

// New returns a gate with the given number of places.
func New(places int) *Gate {
	return &Gate{places: places, free: places, users: map[string]*user{}}
}

// Turn is the use of a place. The zero value holds none. Only one goroutine at a time may use it.
type Turn struct {
	gate   *Gate
	client *Client
	user   *user
	began  time.Time
}

// TryEnter returns a turn for the context's client if a place is free.
func (g *Gate) TryEnter(ctx context.Context) (_ Turn, ok bool) {
	if g == nil {
		return Turn{}, true
	}
	c := clientOrNode(ctx)
	name := c.User()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.free == 0 {
		return Turn{}, false
	}
	u := g.catchUp(c, name)
	g.occupy(u, c.used)
	return Turn{g, c, u, time.Now()}, true
}

// Enter waits for a turn for the context's client. If limit is positive, it returns ErrBusy after
// that time. Its other errors are ErrGone and that of ctx.
func (g *Gate) Enter(ctx context.Context, limit time.Duration) (Turn, error) {
	return g.enter(ctx, limit, false)
}

// EnterFirst is Enter without a limit, ahead of the user's other clients. It is for the last short step of work that
// is wasted if that step comes late.
func (g *Gate) EnterFirst(ctx context.Context) (Turn, error) { return g.enter(ctx, 0, true) }

func (g *Gate) enter(ctx context.Context, limit time.Duration, first bool) (Turn, error) {
	if err := ClientOf(ctx).Check(); err != nil {
		return Turn{}, err
	}
	if t, ok := g.TryEnter(ctx); ok {
		return t, nil
	}
	c := clientOrNode(ctx)
	name := c.User()
	g.mu.Lock()
	w := g.enqueue(c, name)
	if first {
		w.used = -1
		w.user.waiting.reorder(w)
	}
	g.dispatch()
	g.mu.Unlock()
	return g.await(ctx, w, limit)
}

// Held reports whether t holds a place.
func (t *Turn) Held() bool { return t.gate != nil }

// Leave ends the turn, if t holds one.
func (t *Turn) Leave() {
	g := t.gate
	if g == nil {
		return
	}
	held := time.Since(t.began)
	g.mu.Lock()
	g.release(t, held)
	g.dispatch()
	g.mu.Unlock()
	*t = Turn{}
}

// Expired reports whether work that can pause at any time must call Yield.
func (t *Turn) Expired() bool { return t.Held() && time.Since(t.began) >= slice }

// Yield ends a turn that holds a place, and waits for the next one. After an error, which is one of
// Enter's, t holds no place.
func (t *Turn) Yield(ctx context.Context) (err error) {
	g, c := t.gate, t.client
	held := time.Since(t.began)
	if err := c.Check(); err != nil {
		t.Leave()
		return err
	}
	// The caller joins the queue before its place is given away. A user with one client could
	// otherwise never have two turns in a row, however little time it has had.
	name := c.User()
	g.mu.Lock()
	g.release(t, held)
	w := g.enqueue(c, name)
	g.dispatch()
	g.mu.Unlock()
	*t, err = g.await(ctx, w, 0)
	return err
}

// await waits until w has a place.
func (g *Gate) await(ctx context.Context, w *waiter, limit time.Duration) (Turn, error) {
	select {
	case <-w.granted:
		return Turn{g, w.client, w.user, time.Now()}, nil
	default:
	}
	var expired <-chan time.Time
	if limit > 0 {
		timer := time.NewTimer(limit)
		defer timer.Stop()
		expired = timer.C
	}
	began := time.Now()
	var err error
	select {
	case <-w.granted:
		// Go runs a goroutine that was just woken before all others, but short work should go first.
		yield.Once()
	case <-expired:
		err = ErrBusy
	case <-ctx.Done():
		err = ctx.Err()
	}
	t := Turn{g, w.client, w.user, time.Now()}
	if !g.endWait(w, t.began.Sub(began)) {
		return Turn{}, err
	}
	if err := w.client.Check(); err != nil {
		t.Leave()
		return Turn{}, err
	}
	return t, nil
}

// endWait records the wait of w and reports whether w has a place. Otherwise it removes w from its queue.
func (g *Gate) endWait(w *waiter, waited time.Duration) (granted bool) {
	w.client.addWait(waited)
	g.mu.Lock()
	defer g.mu.Unlock()
	u := w.user
	u.usage.Waited += waited
	if !w.queued {
		return true
	}
	u.waiting.remove(w)
	if u.waiting.Len() == 0 {
		g.waiting.remove(u)
	}
	return false
}

// catchUp returns the user of a client that wants a turn. Neither gets more than headStart for the
// time in which it wanted none.
func (g *Gate) catchUp(c *Client, name string) *user {
	u := g.users[name]
	if u == nil {
		u = &user{}
		g.users[name] = u
	}
	if !u.queued {
		u.used = max(u.used, g.waiting.now-headStart)
	}
	if c.user != u {
		c.user, c.used = u, 0
	}
	c.used = max(c.used, u.waiting.now-headStart)
	return u
}

func (g *Gate) enqueue(c *Client, name string) *waiter {
	u := g.catchUp(c, name)
	w := &waiter{used: c.used, client: c, user: u, granted: make(chan struct{})}
	u.waiting.add(w)
	if !u.queued {
		g.waiting.add(u)
	}
	return w
}

// dispatch gives the free places to waiters.
func (g *Gate) dispatch() {
	for g.free > 0 && g.waiting.Len() > 0 {
		u := g.waiting.first()
		w := u.waiting.first()
		u.waiting.remove(w)
		g.waiting.remove(u)
		if u.waiting.Len() > 0 {
			g.waiting.add(u) // behind the users that have had the same time
		}
		g.occupy(u, w.used)
		close(w.granted)
	}
}

// occupy takes a place for a client of u that has had the given time.
func (g *Gate) occupy(u *user, used time.Duration) {
	g.free--
	u.holders++
	g.waiting.serve(u.used)
	u.waiting.serve(used)
}

// release charges a turn and frees its place, at once or after a rest.
func (g *Gate) release(t *Turn, held time.Duration) {
	u, charge := t.user, max(held, chargeMin)
	u.usage.Held += held
	g.held += held
	u.waiting.advance(charge, u.holders)
	u.holders--
	u.used += charge
	if u.queued {
		g.waiting.reorder(u)
	}
	if t.client.user == u {
		t.client.used += charge
	}
	if g.needsRest(held) {
		g.crowded, g.resting = 0, true
		time.AfterFunc(rest, g.endRest)
		return
	}
	g.free++
}

// needsRest records a turn that is ending and reports whether its place must rest. Work that is alone
// at the gate never rests.
func (g *Gate) needsRest(held time.Duration) bool {
	alone := g.places == 1 && g.waiting.Len() == 0
	if g.free > 0 || g.resting || alone || held < longTurn {
		return false
	}
	g.crowded += held
	return g.crowded >= time.Duration(g.places)*slice
}

func (g *Gate) endRest() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.resting = false
	g.free++
	g.dispatch()
}

// Held returns the total time of all turns that have ended.
func (g *Gate) Held() time.Duration {
	if g == nil {
		return 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.held
}

// Usage returns the totals of each user that has wanted a turn.
func (g *Gate) Usage() map[string]Usage {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	all := make(map[string]Usage, len(g.users))
	for name, u := range g.users {
		all[name] = u.usage
	}
	return all
}

// Retain forgets the users for which exists returns false. Their work at the gate continues.
func (g *Gate) Retain(exists func(name string) bool) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for name := range g.users {
		if name != Node && name != Handshakes && !exists(name) {
			delete(g.users, name)
		}
	}
}
