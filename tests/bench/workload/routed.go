package workload

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/resp"
	"kahuna/tests/bench/system"
)

const (
	// locksPerWorker is the number of names among which a routed worker chooses, so that it uses all partitions.
	locksPerWorker = 64
	// redirectsMax bounds the MOVED replies to one command. Nodes can disagree for a moment after a transfer.
	redirectsMax = 100
)

// routedDriver drives Kahuna as a Redis Cluster library does: the workers of a cluster share a slot map and a pool
// of connections to each node.
type routedDriver struct {
	*respDriver
	nodes   int
	routers []*router // one for each independent cluster
}

func newRoutedDriver(c Cluster) *routedDriver {
	d := &routedDriver{respDriver: newRESPDriver(c, kahunaDialect{}), nodes: len(c.Addrs)}
	for _, addrs := range c.addrsByCluster() {
		d.routers = append(d.routers, &router{seed: addrs[0], idle: map[string][]*resp.Conn{}})
	}
	return d
}

// Supports is true for the workloads of single commands that each write or read one name.
func (d *routedDriver) Supports(w Workload) bool {
	return w.Pipeline == 1 && slices.Contains([]Kind{Set, Get, Lock, LeasedLock, FencedLock}, w.Kind)
}

func (d *routedDriver) Worker(_ context.Context, w Workload, n int) (load.Worker, error) {
	if n == 0 { // The leaders may have moved since the last cell.
		for _, r := range d.routers {
			if err := r.reload(); err != nil {
				return nil, err
			}
		}
	}
	rng := newRand(n)
	worker := &routedWorker{
		router: d.routers[n%d.nodes*len(d.routers)/d.nodes], kind: w.Kind, rng: rng, keys: d.keys, value: newValue(rng, nil),
		locks: keySpace{lockName(n) + ":", locksPerWorker}, owner: []byte(lockOwner(n)), isToken: increasing(),
	}
	var err error
	if w.Kind == LeasedLock || w.Kind == FencedLock {
		worker.steps, err = d.holdSteps(w.Kind, n)
	}
	return worker, err
}

func (d *routedDriver) Close() error {
	for _, r := range d.routers {
		r.close()
	}
	return nil
}

// router holds the slot map and the idle connections of one cluster. It is safe for concurrent use.
type router struct {
	seed string // the address that serves the slot map

	mu      sync.Mutex
	leaders [slots]string
	idle    map[string][]*resp.Conn // by address
}

func (r *router) reload() error {
	ranges, err := system.Slots(r.seed)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, one := range ranges {
		for slot := max(0, one.First); slot <= min(one.Last, slots-1); slot++ {
			r.leaders[slot] = one.Addr
		}
	}
	return nil
}

// take returns a connection to the leader of a slot, and its address.
func (r *router) take(slot uint16) (c *resp.Conn, addr string, err error) {
	r.mu.Lock()
	addr = r.leaders[slot]
	if idle := r.idle[addr]; len(idle) > 0 {
		c, r.idle[addr] = idle[len(idle)-1], idle[:len(idle)-1]
	}
	r.mu.Unlock()
	if c == nil {
		c, err = resp.Dial(addr)
	}
	return c, addr, err
}

func (r *router) put(addr string, c *resp.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.idle[addr] = append(r.idle[addr], c)
}

func (r *router) moved(slot uint16, addr string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leaders[slot] = addr
}

func (r *router) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, idle := range r.idle {
		for _, c := range idle {
			_ = c.Close() // It has no request in flight.
		}
	}
	clear(r.idle)
}

var (
	wordLock   = []byte("LOCK")
	wordUnlock = []byte("UNLOCK")
	wordTTL    = []byte(lockTTLMs)
)

type routedWorker struct {
	router            *router
	kind              Kind
	rng               *rand.Rand
	keys, locks       keySpace
	key, value, owner []byte
	isToken           replyCheck
	steps             []step // of the kinds LeasedLock and FencedLock
	reply             resp.Reply

	mu     sync.Mutex // guards the fields below against Close
	conn   *resp.Conn // nil unless a request is in flight
	closed bool
}

func (w *routedWorker) Do(t *load.Tally) error {
	var wrong string
	var err error
	switch w.kind {
	case Set:
		w.key = w.keys.random(w.key, w.rng)
		fillValue(w.value, w.rng, w.key)
		wrong, err = w.call((*resp.Reply).IsOK, wordSet, w.key, w.value)
	case Get:
		w.key = w.keys.random(w.key, w.rng)
		wrong, err = w.call(func(r *resp.Reply) bool { return r.Kind == resp.Bulk && rightValue(r.Bytes, w.key, ValueBytes) }, wordGet, w.key)
	case LeasedLock, FencedLock:
		wrong, err = w.callSteps()
	default:
		w.key = w.locks.random(w.key, w.rng)
		wrong, err = w.call(w.isToken, wordLock, w.key, w.owner, wordTTL)
		if wrong == "" && err == nil {
			wrong, err = w.call(isOne, wordUnlock, w.key, w.owner)
		}
	}
	switch {
	case err != nil:
	case wrong != "":
		t.Wrong("%s", wrong)
	default:
		t.Right()
	}
	return err
}

// callSteps continues after a wrong reply, so that the worker releases its lock. It describes the first such reply.
func (w *routedWorker) callSteps() (firstWrong string, err error) {
	for _, s := range w.steps {
		wrong, err := w.call(s.right, s.command...)
		if err != nil {
			return "", err
		}
		firstWrong = cmp.Or(firstWrong, wrong)
	}
	return firstWrong, nil
}

// call sends a command to the leader of its first name, and follows redirections. wrong describes a reply that is not right.
func (w *routedWorker) call(right replyCheck, args ...[]byte) (wrong string, err error) {
	at := slot(string(args[1]))
	for range redirectsMax {
		c, addr, err := w.router.take(at)
		if err != nil {
			return "", err
		}
		if err := w.exchange(c, args); err != nil {
			_ = c.Close() // the first error is more useful
			return "", err
		}
		moved := w.reply.IsError("MOVED")
		if moved {
			text := string(w.reply.Bytes)
			w.router.moved(at, text[strings.LastIndexByte(text, ' ')+1:])
		} else if !right(&w.reply) {
			wrong = fmt.Sprintf("%s answered %s", args[0], &w.reply)
		}
		w.router.put(addr, c) // The reply refers to the buffer of c.
		if !moved {
			return wrong, nil
		}
	}
	return fmt.Sprintf("%s was redirected %d times", args[0], redirectsMax), nil
}

// exchange sends a command and reads its reply. Close interrupts it.
func (w *routedWorker) exchange(c *resp.Conn, args [][]byte) error {
	if err := w.use(c); err != nil {
		return err
	}
	c.Append(args...)
	if err := c.Flush(); err != nil {
		return err
	}
	if err := c.Read(&w.reply); err != nil {
		return err
	}
	return w.use(nil)
}

func (w *routedWorker) use(c *resp.Conn) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return net.ErrClosed
	}
	w.conn = c
	return nil
}

func (w *routedWorker) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	if w.conn == nil {
		return nil
	}
	return w.conn.Close()
}
