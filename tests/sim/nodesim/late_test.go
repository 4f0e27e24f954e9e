package nodesim

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/net/rpc"
	"kahuna/raftgroup"
	"kahuna/raftgroup/simnet"
)

const (
	// A recorded request is delivered after a delay between these bounds. Every order of magnitude is
	// equally likely.
	lateMin, lateMax = 10 * time.Millisecond, 5 * time.Minute
	// recordInterval is the least time between two recorded requests of a method, so that rare methods
	// get their share. Lost requests have their own interval, and those of lock waits have none.
	recordInterval = 100 * time.Millisecond
	// One in so many recorded requests is held back, which stalls its sender for a second. The others
	// arrive twice, unless a fault has lost the first copy.
	holdBackEvery, holdBackWaitEvery = 100, 15
)

// lateNet records requests between nodes, and delivers them later.
type lateNet struct {
	w       *world
	due     context.Context // ends when all requests are due
	flush   context.CancelFunc
	pending sync.WaitGroup
	patient bool // drain waits until each request is due

	mu       sync.Mutex
	rng      *rand.Rand
	recorded map[lateClass]time.Time // of the last request
	stopped  bool
	timed    bool // see delayNoService
}

type lateClass struct {
	method rpc.Kind
	bundle string // see bundleName
	lost   bool
}

func newLateNet(w *world, seed uint64) *lateNet {
	l := &lateNet{w: w, patient: seed%8 == 2, rng: rand.New(rand.NewPCG(seed, 2)), recorded: map[lateClass]time.Time{}}
	if w.fabric == nil {
		l.patient = seed%8 == 0 // Idle Raft groups are too expensive for the default seeds.
	}
	l.due, l.flush = context.WithCancel(context.Background())
	w.Net.SetTap(l.tap)
	w.Net.LoseCancellations()
	return l
}

// delayNoService is for a run with a bound on time. No request is held back, and none of Raft's is copied, because each
// late heartbeat of a failed leader postpones the election.
func (l *lateNet) delayNoService() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timed = true
}

func (l *lateNet) tap(r simnet.Request) (holdBack bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timed && r.Body[0] <= raftgroup.KindLast {
		return false
	}
	class := lateClass{rpc.Kind(r.Body[0]), bundleName(r.Body), r.Lost}
	if l.stopped || time.Since(l.recorded[class]) < recordInterval && class.method != rpc.WaitLock {
		return false
	}
	l.recorded[class] = time.Now()
	every := holdBackEvery
	if class.method == rpc.WaitLock {
		every = holdBackWaitEvery
	}
	holdBack = l.rng.IntN(every) == 0 && !l.timed
	r.Lost = r.Lost || holdBack
	delay := time.Duration(float64(lateMin) * math.Pow(float64(lateMax/lateMin), l.rng.Float64()))
	l.pending.Go(func() { l.deliver(r, delay) })
	return holdBack
}

// deliver delivers a request after a delay, and not before its receiver is running.
func (l *lateNet) deliver(r simnet.Request, delay time.Duration) {
	sent := time.Now()
	clock.Pause(l.due, delay)
	late := time.Since(sent)
	for errors.Is(l.w.Net.Deliver(r), simnet.ErrDown) {
		if !clock.Pause(l.due, time.Second) {
			return
		}
	}
	what := "late requests"
	if rpc.Kind(r.Body[0]) == rpc.WaitLock {
		what = "late waits"
	}
	if name := bundleName(r.Body); name != "" {
		l.w.load.Count("late "+name, 1)
	}
	l.w.load.Count(what, 1)
	if r.Lost {
		l.w.load.Count(what+", first copy", 1)
	}
	if late > time.Minute {
		l.w.load.Count(what+", after a minute", 1)
	}
}

// drain ends the recording and delivers all requests. Most runs do so at once, because an idle cluster
// costs as much in minutes as a busy one in seconds.
func (l *lateNet) drain() {
	l.mu.Lock()
	l.stopped = true
	l.mu.Unlock()
	if !l.patient {
		l.flush()
	}
	l.pending.Wait()
}

// close delivers the remaining requests at once.
func (l *lateNet) close() {
	l.flush()
	l.drain()
}
