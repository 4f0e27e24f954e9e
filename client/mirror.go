package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// confirmInterval is the longest time between two questions whether a Mirror is current. The reply to an idle watch
// does not answer that, because it involves no other node.
const confirmInterval = 3 * time.Second

// errValueOmitted makes a Mirror list again. The feed lacks the value of a NOREV key that has been replaced since.
var errValueOmitted = errors.New("the feed has omitted a value")

// Mirror is a local copy of the keys with a prefix, which changes one whole commit at a time. Its methods never wait for a
// server, and it is safe for concurrent use. It lists the keys again whenever it cannot follow their changes: after it has
// fallen behind the history, and after the cluster was restored, recreated or replaced.
type Mirror struct {
	pool     *Pool
	prefix   string
	onChange func(*Mirror)
	stop     context.CancelFunc

	mu       sync.RWMutex
	keys     map[string]KeyValue
	cluster  context.Context // the lifetime of the cluster that was listed
	position int64           // the copy has every change up to this timestamp
	current  time.Time       // it has every change that was committed before this time, on the pool's clock
	// goal is a timestamp that was requested at goalTime, or 0. A later commit proves that the copy has caught up with that time.
	goal     int64
	goalTime time.Time
	failure  error
}

// Mirror returns a copy of the keys with a prefix, once it has listed them. ctx bounds only this call. The copy follows the
// keys until its Close or that of the pool.
//
// onChange may be nil. It is called after each listing and each commit, one call at a time, and the first time before
// Mirror returns. The copy does not change during a call.
func (p *Pool) Mirror(ctx context.Context, prefix string, onChange func(*Mirror)) (*Mirror, error) {
	open, stop := context.WithCancel(p.open)
	m := &Mirror{pool: p, prefix: prefix, onChange: onChange, stop: stop}
	err := m.list(ctx)
	if err == nil {
		err = m.confirm(ctx) // The user may lack the permission for the feed.
	}
	if err != nil {
		stop()
		return nil, err
	}
	m.changed()
	go m.follow(open)
	go m.keepConfirming(open)
	return m, nil
}

// Get returns a key as List does, and whether it exists.
func (m *Mirror) Get(key string) (KeyValue, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	kv, ok := m.keys[key]
	return kv, ok
}

// List returns all keys in order. Unlike several calls of Get, it never mixes two commits.
func (m *Mirror) List() []KeyValue {
	m.mu.RLock()
	keys := slices.Collect(maps.Values(m.keys))
	m.mu.RUnlock()
	slices.SortFunc(keys, func(a, b KeyValue) int { return strings.Compare(a.Key, b.Key) })
	return keys
}

// Age returns the time since a server last confirmed that the copy is current. The copy has every change that is older.
func (m *Mirror) Age() time.Duration {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return -m.pool.clock.until(m.current)
}

// Err returns the last error since that confirmation, or nil.
func (m *Mirror) Err() error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.failure
}

// Close stops following the keys. The copy stays readable.
func (m *Mirror) Close() { m.stop() }

func (m *Mirror) changed() {
	if m.onChange != nil {
		m.onChange(m)
	}
}

func (m *Mirror) list(ctx context.Context) error {
	began := m.pool.clock.now()
	listed, at, cluster, err := m.pool.listOneCluster(ctx, m.prefix)
	if err != nil {
		return err
	}
	keys := make(map[string]KeyValue, len(listed))
	for _, kv := range listed {
		keys[kv.Key] = kv
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keys, m.cluster, m.position, m.goal = keys, cluster, at, 0
	m.markCurrent(began)
	return nil
}

// follow applies the commits until ctx ends. After any error, it lists the keys again.
func (m *Mirror) follow(ctx context.Context) {
	for err := m.watch(ctx); sleep(ctx, jittered(pauseMax)); {
		if err != errValueOmitted {
			m.fail(err)
		}
		if err = m.list(ctx); err == nil {
			m.changed()
			err = m.watch(ctx)
		}
	}
}

func (m *Mirror) watch(ctx context.Context) error {
	cluster, since := m.readPosition()
	ctx, cancel := within(ctx, cluster)
	defer cancel()
	for commit, err := range m.pool.Watch(ctx, m.prefix, since) {
		if err == nil {
			err = m.apply(ctx, commit)
		}
		if err != nil {
			return err
		}
		m.changed()
	}
	return nil
}

func (m *Mirror) apply(ctx context.Context, commit Commit) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	// A key that the copy has as a collection needs no value.
	if slices.ContainsFunc(commit.Changes, func(c Change) bool { return c.Omitted && !m.keys[c.Key].Omitted }) {
		return errValueOmitted
	}
	if err := cmp.Or(context.Cause(m.cluster), ctx.Err()); err != nil {
		return err
	}
	for _, c := range commit.Changes {
		if c.Deleted {
			delete(m.keys, c.Key)
		} else {
			m.keys[c.Key] = c.KeyValue
		}
	}
	m.position = commit.Timestamp
	if m.goal != 0 && m.position > m.goal {
		m.markCurrent(m.goalTime)
	}
	return nil
}

func (m *Mirror) keepConfirming(ctx context.Context) {
	for began := time.Now(); sleep(ctx, jittered(confirmInterval)-time.Since(began)); {
		began = time.Now()
		attempt, cancel := context.WithTimeout(ctx, reachTimeout) // The age counts from the start of an attempt.
		if err := m.confirm(attempt); err != nil && ctx.Err() == nil {
			m.fail(err)
		}
		cancel()
	}
}

// confirm asks whether the copy lacks a change. Under steady writes it always does, so confirm then sets a goal.
func (m *Mirror) confirm(ctx context.Context) error {
	began := m.pool.clock.now()
	cluster, since := m.readPosition()
	page, err := m.pool.call(ctx, true, "KCHANGES", m.prefix, "SINCE", decimal(since), "COUNT", "1", "KEYSONLY")
	if err == nil {
		err = page.checkPage("KCHANGES")
	}
	behind := err == nil && len(page.Parts[1].Parts) > 0
	var goal int64
	if behind {
		goal, err = m.pool.Timestamp(ctx)
	}
	if err := cmp.Or(context.Cause(cluster), err); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if behind {
		m.goal, m.goalTime = goal, began
		return nil
	}
	if m.position == since { // Otherwise an idle position would fall behind the history.
		m.position = page.Parts[0].Int
	}
	m.markCurrent(began)
	return nil
}

func (m *Mirror) readPosition() (cluster context.Context, position int64) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.cluster, m.position
}

// markCurrent requires m.mu.
func (m *Mirror) markCurrent(at time.Time) {
	if at.After(m.current) {
		m.current, m.failure = at, nil
	}
}

func (m *Mirror) fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failure = err
}
