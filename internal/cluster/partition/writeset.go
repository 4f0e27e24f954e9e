package partition

import (
	"context"
	"hash/maphash"
	"math"
	"slices"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
)

// A read of the current state has no timestamp, but must fit into the order of timestamps. Suppose that
// a write of x is in flight at 10, and a write of y in another partition has completed at 12. A snapshot
// at 11 has the new x and the old y, so a read that begins now must return the new x.
//
// Such a read therefore waits for the entries that write its keys and had requested their timestamps
// when it arrived. A partition that covers all keys needs no wait, because its log is in timestamp order.

// writeSet describes the keys that an entry may change at its own timestamps.
type writeSet struct {
	hashes []uint64 // sorted
	all    bool
}

var keySeed = maphash.MakeSeed()

func newWriteSet(batches []*proposal.Pending) (s writeSet) {
	s.hashes = make([]uint64, 0, len(batches))
	for _, p := range batches {
		for _, o := range p.Ops {
			s.add(o)
		}
	}
	slices.Sort(s.hashes)
	return s
}

// add adds the keys of an operation. It omits intents that commit at a later timestamp, and resolutions,
// whose intents block the read.
func (s *writeSet) add(o op.Op) {
	switch o := o.(type) {
	case *op.Multi:
		for _, sub := range o.Ops {
			s.add(sub)
		}
	case *op.CommitMulti, *op.LeaseEnd:
		s.add(op.MultiOf(o))
	case *op.Prepare:
		if o.Part != nil {
			s.add(&o.Multi)
		}
	case *op.PrewriteSince:
		s.add(&o.Prewrite)
	case *op.Prewrite:
		if o.Part != nil {
			s.addWrites(o.Writes)
		}
	case *op.Effects:
		s.addWrites(o.Writes)
	case *op.DeleteRange, *op.BeginFlush:
		s.all = true
	default:
		if !o.ReadOnly() && !op.Is(o, op.Cleanup|op.Admin) {
			s.hashes = append(s.hashes, maphash.Bytes(keySeed, o.Target().Key))
		}
	}
}

func (s *writeSet) addWrites(writes []op.Write) {
	for i := range writes {
		s.hashes = append(s.hashes, maphash.Bytes(keySeed, writes[i].Name.Key))
	}
}

// affects reports whether the entry may change the result of a read.
func (s *writeSet) affects(read op.Op) bool {
	switch {
	case read.Kind() == op.KindTxnRead:
		return false
	case s.all:
		return true
	case op.Is(read, op.FanOut):
		return len(s.hashes) > 0
	}
	_, found := slices.BinarySearch(s.hashes, maphash.Bytes(keySeed, read.Target().Key))
	return found
}

// arrival holds the counters of a maxReadTimestamp at the arrival of a read.
type arrival struct{ requests, inDoubt uint64 }

func (f *maxReadTimestamp) arrive() arrival { return arrival{f.requests.Load(), f.inDoubt.Load()} }

// voidRequest replaces the number of a request whose timestamps an entry must not use.
const voidRequest = math.MaxUint64

// awaitWrites waits for the entries that may affect reads at timestamps from before their arrival. If the
// oracle does not respond, it makes the entries request timestamps again instead. Each time that happens
// to an entry, the next read waits twice as long, so that a slow oracle does not starve the entry.
func (f *maxReadTimestamp) awaitWrites(ctx context.Context, since arrival, reads []op.Op) error {
	precedes := func(e registeredEntry) bool {
		return e.request <= since.requests && slices.ContainsFunc(reads, e.writes.affects)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	var overtake <-chan time.Time
	for i := slices.IndexFunc(f.inFlight, precedes); i >= 0; i = slices.IndexFunc(f.inFlight, precedes) {
		if overtake == nil && !f.inFlight[i].admitted {
			overtake = time.After(overtakeAfter << f.inFlight[i].voided)
		}
		timedOut, err := f.awaitChange(ctx, overtake)
		if err != nil {
			return err
		}
		if timedOut {
			f.voidRequests(precedes)
		}
	}
	if f.inDoubt.Load() != since.inDoubt {
		return ErrNotLeader // The next leader may commit the entry.
	}
	return nil
}

// voidRequests makes the selected entries that are not admitted yet request timestamps again.
func (f *maxReadTimestamp) voidRequests(selected func(registeredEntry) bool) {
	for i := range f.inFlight {
		e := &f.inFlight[i]
		if !e.admitted && selected(*e) {
			e.request = voidRequest
			e.voided++
		}
	}
	f.changed.Notify()
}
