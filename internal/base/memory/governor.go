package memory

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// headroomBytes is the least growth of the heap between collections, if the budget allows it.
	headroomBytes = 96 << 20
	// headroomBytesMin is the growth that is allowed even above the budget. Without it, the
	// collector would run continuously.
	headroomBytesMin = 12 << 20
	// pressureInterval is the longest time between collections under pressure. Only a collection
	// shows that the pressure has ended, and clients that wait allocate too little to cause one.
	pressureInterval = 500 * time.Millisecond
	// A process that allocates less than quietBytes in quietInterval is idle. A shorter interval would
	// make each burst of a bursty load fault the heap in again.
	quietInterval = 30 * time.Second
	quietBytes    = 8 << 20
	// releaseBytes is how much the process must have allocated before it releases memory again.
	releaseBytes = 32 << 20
)

// GovernorConfig configures a Governor.
type GovernorConfig struct {
	// Budget bounds the anonymous memory of the process.
	Budget int64
	// KeepLimit and KeepPercent leave Go's memory limit and GC percentage alone, because the
	// operator has set GOMEMLIMIT or GOGC.
	KeepLimit, KeepPercent bool
	// OnPressure is called when the live heap gets close to the budget and when that ends.
	OnPressure func(on bool)
}

// Governor adjusts Go's garbage collector after each collection, and returns free memory to the
// operating system when the process becomes idle. A process must have at most one.
type Governor struct {
	cfg       GovernorConfig
	collected chan struct{}
	stop      chan struct{}
	stopped   chan struct{}
}

// StartGovernor starts a governor. The caller must close it.
func StartGovernor(cfg GovernorConfig) *Governor {
	g := &Governor{cfg: cfg, collected: make(chan struct{}, 1), stop: make(chan struct{}), stopped: make(chan struct{})}
	g.apply(plan(cfg.Budget, readHeap()))
	g.notifyAfterCollection()
	go g.run()
	return g
}

// Close stops the governor. The collector keeps its last settings.
func (g *Governor) Close() {
	close(g.stop)
	<-g.stopped
}

// notifyAfterCollection signals g.collected after the next collection.
func (g *Governor) notifyAfterCollection() {
	// The object contains a pointer, so the runtime does not combine it with other small objects.
	runtime.AddCleanup(new(*byte), func(c chan struct{}) { c <- struct{}{} }, g.collected)
}

func (g *Governor) run() {
	defer close(g.stopped)
	var (
		pressure          bool
		recheck, idle     <-chan time.Time // nil unless a check is scheduled
		checked, released int64            // heap.allocated at the last idle check and release
	)
	for {
		select {
		case <-g.stop:
			return
		case <-recheck:
			runtime.GC()
			recheck = time.After(pressureInterval)
		case <-idle:
			allocated := readHeap().allocated
			if allocated-checked < quietBytes {
				debug.FreeOSMemory()
				idle, released = nil, allocated
			} else {
				idle, checked = time.After(quietInterval), allocated
			}
		case <-g.collected:
			g.notifyAfterCollection()
			h := readHeap()
			s := plan(g.cfg.Budget, h)
			g.apply(s)
			if s.pressure != pressure {
				pressure = s.pressure
				g.cfg.OnPressure(pressure)
			}
			if recheck = nil; pressure {
				recheck = time.After(pressureInterval)
			}
			if idle == nil && h.allocated-released > releaseBytes {
				idle, checked = time.After(quietInterval), h.allocated
			}
		}
	}
}

func (g *Governor) apply(s gcSettings) {
	if !g.cfg.KeepLimit {
		debug.SetMemoryLimit(s.limit)
	}
	if !g.cfg.KeepPercent {
		debug.SetGCPercent(s.percent)
	}
}

// heap describes Go's memory, in bytes.
type heap struct {
	live      int64 // reachable at the last collection
	scanned   int64 // the part of the heap that can contain pointers
	overhead  int64 // stacks and the runtime's own structures
	allocated int64 // since the start of the process
}

func readHeap() heap {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}, {Name: "/gc/heap/allocs:bytes"},
		{Name: "/memory/classes/heap/stacks:bytes"}, {Name: "/memory/classes/metadata/other:bytes"},
		{Name: "/memory/classes/other:bytes"},
	}
	metrics.Read(samples)
	at := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	return heap{live: at(0), scanned: at(1), allocated: at(2), overhead: at(3) + at(4) + at(5)}
}

// gcSettings is the governor's decision for the next collection cycle.
type gcSettings struct {
	limit    int64
	percent  int
	pressure bool
}

// plan chooses the collector's settings.
//
// Go lets the heap grow by its live size between collections. Most of this heap is memtables and
// values, which contain no pointers and cost the collector nothing, so the growth follows only the
// part that must be scanned. Go's limit is soft and is exceeded while a collection runs, so it is
// set below the budget.
func plan(budget int64, h heap) gcSettings {
	limit, needed := budget-min(budget/5, 256<<20), h.live+h.overhead
	headroom := max(headroomBytes, min(2*h.scanned, h.live))
	return gcSettings{
		limit:    max(limit, needed+headroomBytesMin),
		percent:  int(max(1, 100*headroom/max(h.live, headroomBytes/4))),
		pressure: needed > limit-limit/8,
	}
}
