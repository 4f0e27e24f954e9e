package router

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

const (
	// checkInterval is how often the monitor checks while a request waits at a leader. Local
	// replicas wake it at once; the interval paces the probes of other partitions. It must be well
	// below the grace period that a new leader gives to returning lock waiters (package partition).
	checkInterval = 50 * time.Millisecond
	// outageCheckInterval replaces checkInterval while the monitor only looks for outages.
	outageCheckInterval = 400 * time.Millisecond
	// monitorLinger is how long a partition stays monitored after its last request.
	monitorLinger = time.Second
)

// LeaderMonitor tells blocked requests that a partition has a new leader, or has none. They cannot
// learn that from the old leader, which may be frozen or cut off.
//
// The monitor takes the leader from the local replica. If there is no replica or it knows no
// leader, the monitor sends probes, which are reads that only a leader with a quorum answers. One
// goroutine serves all requests, and runs only while there are any.
type LeaderMonitor struct {
	r                *Router
	heartbeatTimeout time.Duration
	wake             chan struct{}

	mu         sync.Mutex // Guards the fields below and those of the partitions.
	running    bool
	partitions map[uint32]*monitored
	outages    map[*func(id uint32, err error)]struct{}
}

// monitored is the monitor's state for one partition.
type monitored struct {
	waits    map[string]map[*leaderWait]struct{} // By the node at which they wait.
	neededAt time.Time                           // When it last had a wait or an outage observer.
	lostAt   time.Time                           // Since when no leader is known, or zero.
	reported time.Time                           // When the outage observers were last called.

	confirmed   string // The node that last answered a probe as the leader.
	confirmedAt time.Time
	probedAt    map[string]time.Time // When the last probe was sent, by node.
	probing     map[string]bool      // The nodes with a probe in flight.
}

// leaderWait is one call of AfterChange.
type leaderWait struct {
	since time.Time
	then  func(error)
}

func newLeaderMonitor(r *Router, heartbeatTimeout time.Duration) *LeaderMonitor {
	return &LeaderMonitor{
		r: r, heartbeatTimeout: cmp.Or(heartbeatTimeout, raftgroup.DefaultHeartbeatTimeout), wake: r.events.monitor,
		partitions: map[uint32]*monitored{}, outages: map[*func(uint32, error)]struct{}{},
	}
}

// Leaders returns the node's leader monitor.
func (r *Router) Leaders() *LeaderMonitor { return r.leaders }

// Leader returns the leader of a partition, which may be this node, or "" if none is known.
func (m *LeaderMonitor) Leader(id uint32) string {
	if m.r.replica(id) != nil {
		if node := m.r.KnownLeader(id); node != "" {
			return node
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.partitions[id]; p != nil {
		return m.confirmedLeader(id, p, time.Now())
	}
	return m.r.KnownLeader(id)
}

// AfterChange calls then once, unless stop is called first and returns true. then must not block.
//
// Its argument is nil if the partition has a leader other than node, which may be "", or if the
// partition no longer exists or this node stops. It is ErrClusterDown if the partition has had no
// leader for the request timeout, not counting the time before since.
func (m *LeaderMonitor) AfterChange(id uint32, node string, since time.Time, then func(error)) (stop func() bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p, w := m.partition(id), &leaderWait{since, then}
	if len(p.waits) == 0 && time.Since(p.neededAt) > checkInterval || node == "" && len(p.waits[node]) == 0 {
		m.signal()
	}
	if p.waits[node] == nil {
		p.waits[node] = map[*leaderWait]struct{}{}
	}
	p.waits[node][w], p.neededAt = struct{}{}, time.Now()
	m.start()
	return func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		return p.remove(node, w)
	}
}

// OnOutage calls f with ErrClusterDown for each partition, including the meta group, that has had
// no leader for the request timeout, and again after each further timeout. f must not block, and
// may be called shortly after stop.
func (m *LeaderMonitor) OnOutage(f func(id uint32, err error)) (stop func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.outages[&f] = struct{}{}
	m.start()
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.outages, &f)
	}
}

func (p *monitored) remove(node string, w *leaderWait) bool {
	_, found := p.waits[node][w]
	delete(p.waits[node], w)
	if len(p.waits[node]) == 0 {
		delete(p.waits, node)
	}
	return found
}

func (m *LeaderMonitor) signal() { notify.Send(m.wake) }

// partition returns the state of a partition, which it creates if necessary. This and the following
// methods require m.mu unless they lock it.
func (m *LeaderMonitor) partition(id uint32) *monitored {
	p := m.partitions[id]
	if p == nil {
		p = &monitored{waits: map[string]map[*leaderWait]struct{}{}, probedAt: map[string]time.Time{}, probing: map[string]bool{}}
		m.partitions[id] = p
	}
	return p
}

func (m *LeaderMonitor) start() {
	if !m.running {
		m.running = true
		m.r.running.Go(m.run)
	}
}

func (m *LeaderMonitor) run() {
	timer := time.NewTimer(checkInterval)
	defer timer.Stop()
	for {
		calls, next := m.checkAll()
		for _, call := range calls {
			call()
		}
		if next == 0 {
			return
		}
		timer.Reset(next)
		select {
		case <-timer.C:
		case <-m.wake:
		case <-m.r.ctx.Done():
		}
	}
}

// checkAll returns the callbacks that are due and the time until the next check, or 0 if nothing is
// left to monitor.
func (m *LeaderMonitor) checkAll() (calls []func(), next time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, routes, stopped := time.Now(), m.r.Routes(), m.r.ctx.Err() != nil
	if len(m.outages) > 0 {
		m.partition(fsm.Meta).neededAt = now
		for id := range routes.ByID {
			m.partition(id).neededAt = now
		}
	}
	next = outageCheckInterval
	for id, p := range m.partitions {
		if len(p.waits) > 0 {
			p.neededAt = now
		}
		if stopped || id != fsm.Meta && routes.ByID[id] == nil || now.Sub(p.neededAt) > monitorLinger {
			delete(m.partitions, id)
			for node := range p.waits {
				calls = p.endWaits(calls, node, now, nil)
			}
			continue
		}
		if len(p.waits) > 0 || len(m.outages) == 0 {
			next = checkInterval
		}
		calls = m.check(calls, id, p, now)
	}
	m.running = len(m.partitions) > 0
	if !m.running {
		return calls, 0
	}
	return calls, next
}

// check appends the callbacks that are due for one partition.
func (m *LeaderMonitor) check(calls []func(), id uint32, p *monitored, now time.Time) []func() {
	if leader := m.findLeader(id, p, now); leader != "" {
		p.lostAt = time.Time{}
		for node := range p.waits {
			if node != leader {
				calls = p.endWaits(calls, node, now, nil)
			}
		}
		return calls
	}
	if p.lostAt.IsZero() {
		p.lostAt = now
	}
	before := now.Add(-m.r.timeout)
	if p.lostAt.After(before) {
		return calls
	}
	err := noLeaderError(id, Waited(p.lostAt))
	for node := range p.waits {
		calls = p.endWaits(calls, node, before, err)
	}
	if !p.reported.After(before) {
		p.reported = now
		for f := range m.outages {
			calls = append(calls, func() { (*f)(id, err) })
		}
	}
	return calls
}

// endWaits removes the waits at a node that began no later than before, and appends their
// callbacks.
func (p *monitored) endWaits(calls []func(), node string, before time.Time, err error) []func() {
	for w := range p.waits[node] {
		if !w.since.After(before) {
			p.remove(node, w)
			calls = append(calls, func() { w.then(err) })
		}
	}
	return calls
}

// findLeader returns the leader of a partition, or "", and sends the probes that are due.
func (m *LeaderMonitor) findLeader(id uint32, p *monitored, now time.Time) string {
	if m.r.replica(id) != nil {
		if node := m.r.KnownLeader(id); node != "" {
			p.confirmed = ""
			return node
		}
	}
	if node := m.confirmedLeader(id, p, now); node != "" {
		m.probe(id, p, node, m.probeInterval(p))
		return node
	}
	for _, node := range m.r.Routes().Members(id) {
		if node != m.r.self {
			m.probe(id, p, node, checkInterval/2)
		}
	}
	return ""
}

// probeInterval returns the time between two probes of a leader. If a request waits there, two
// intervals are shorter than the time after which its followers elect another.
func (m *LeaderMonitor) probeInterval(p *monitored) time.Duration {
	if len(p.waits) > 0 {
		return m.heartbeatTimeout * 2 / 5
	}
	return max(outageCheckInterval, m.r.AttemptTimeout())
}

// confirmedLeader returns the node that has answered a recent probe, unless a request has since
// failed there, which changes the hint.
func (m *LeaderMonitor) confirmedLeader(id uint32, p *monitored, now time.Time) string {
	if now.Sub(p.confirmedAt) > 2*m.probeInterval(p) || m.r.Hint(id) != p.confirmed {
		return ""
	}
	return p.confirmed
}

// probe asks a node whether it leads a partition, unless the last probe is in flight or more recent
// than interval.
func (m *LeaderMonitor) probe(id uint32, p *monitored, node string, interval time.Duration) {
	if p.probing[node] || time.Since(p.probedAt[node]) < interval {
		return
	}
	p.probing[node], p.probedAt[node] = true, time.Now()
	m.r.running.Go(func() {
		leads := m.r.leadsAt(id, node)
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(p.probing, node)
		if leads {
			p.confirmed, p.confirmedAt = node, time.Now()
			if !p.lostAt.IsZero() {
				m.signal()
			}
		}
	})
}

// leadsAt reports whether a node serves a read of a partition. The key does not matter: only a
// leader replies that a key belongs to another partition.
func (r *Router) leadsAt(id uint32, node string) bool {
	ctx, cancel := context.WithTimeout(r.ctx, r.AttemptTimeout())
	defer cancel()
	var read op.Op = &op.LockInfo{Name: []byte{0}}
	if id == fsm.Meta {
		read = &op.MetaGet{Key: []byte{0}}
	}
	response, err := readMethod.Call(ctx, r.endpoint, node, readRequest{partition: id, at: mvcc.Latest, ops: []op.Op{read}})
	// A follower's opinion must not replace the hint: it may name the old leader.
	if err != nil || len(response) == 0 || response[0] == codeNotLeader {
		return false
	}
	_, err = r.DecodeResponse(id, node, response, 1)
	return err == nil
}

// noLeaderError returns the error for a partition that has had no leader for the given time.
func noLeaderError(id uint32, waited time.Duration) error {
	if id == fsm.Meta {
		return fmt.Errorf("%w: the meta group has had no leader that this node can reach for %v", ErrClusterDown, waited)
	}
	return fmt.Errorf("%w: partition %d has had no leader that this node can reach for %v", ErrClusterDown, id, waited)
}

// whileLeader returns a context for a call to a node, which ends when the partition has another
// leader. Calls that end within checkInterval do not involve the monitor.
func (m *LeaderMonitor) whileLeader(ctx context.Context, id uint32, node string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(checkInterval, func() {
		stop := m.AfterChange(id, node, time.Now(), func(err error) {
			// The leader of a partition that was merged away still responds.
			if err != nil || id == fsm.Meta || m.r.ctx.Err() != nil || m.r.Routes().ByID[id] != nil {
				cancel()
			}
		})
		context.AfterFunc(ctx, func() { stop() })
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}
