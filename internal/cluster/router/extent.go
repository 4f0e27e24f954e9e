package router

import (
	"fmt"
	"slices"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// The cluster state records a split or a merge only after it has happened. Until then, a partition
// that rejects a key returns its current extent, and a node that is asked for a subsumed partition
// returns the extent of the partition that took it over. The router corrects its range map from
// these extents for a short time. The cluster state remains the authority.

// learnedFor is how long a correction lasts if the cluster state does not confirm it.
const learnedFor = 3 * time.Second

// extent is a partition's own view of its range and of the children split from it.
type extent struct {
	id       uint32
	epoch    uint64
	from, to op.Position
	children []fsm.Child
}

func extentOf(r *partition.Replica) *extent {
	s := r.Machine().State()
	return &extent{r.ID(), s.Epoch, s.From, s.To, s.Children}
}

func (e *extent) append(b []byte) []byte {
	b = codec.AppendUint(b, uint64(e.id), e.epoch)
	b = op.AppendPosition(op.AppendPosition(b, e.from), e.to)
	for i := range e.children {
		c := &e.children[i]
		b = codec.AppendUint(b, uint64(c.ID), c.Epoch)
		b = op.AppendPosition(op.AppendPosition(b, c.From), c.To)
	}
	return b
}

func decodeExtent(b []byte) (*extent, error) {
	r := codec.NewDecoder(b)
	e := &extent{id: r.Uint32(), epoch: r.Uint(), from: op.ReadPosition(r), to: op.ReadPosition(r)}
	for r.More() {
		c := fsm.Child{ID: r.Uint32(), Epoch: r.Uint()}
		c.From, c.To = op.ReadPosition(r), op.ReadPosition(r)
		e.children = append(e.children, c)
	}
	if r.End() != nil {
		return nil, rpc.ErrBadResponse
	}
	return e, nil
}

// learn corrects the range map from an extent that is newer than the map.
func (r *Table) learn(e *extent) {
	for {
		old := r.routes.Load()
		at := slices.IndexFunc(old.State.Ranges, func(known placement.Range) bool { return known.ID == e.id })
		if at < 0 || old.Version == 0 {
			return
		}
		parts, replaced := e.parts(old.State.Ranges[at:])
		if replaced == 0 {
			return
		}
		state := *old.State
		state.Ranges = slices.Concat(old.State.Ranges[:at:at], parts, old.State.Ranges[at+replaced:])
		next := newRoutes(&state, old.Version)
		next.LearnedUntil = r.mono() + learnedFor
		next.rememberFormer(old)
		if !r.routes.CompareAndSwap(old, next) {
			continue
		}
		for _, p := range parts[1:] {
			// The parent's leader is the first to campaign in the child.
			r.hints.set(p.ID, r.KnownLeader(e.id))
		}
		return
	}
}

// parts returns the ranges that known[0] has become: the partition itself, including what it has
// subsumed, followed by its children without a gap. They replace the given number of known ranges.
// That number is 0 if the map is up to date or the extent does not line up with it.
func (e *extent) parts(known []placement.Range) (parts []placement.Range, replaced int) {
	was := &known[0]
	if e.epoch <= was.Epoch || fsm.Compare(e.from, was.From) != 0 || fsm.Compare(e.to, was.To) == 0 {
		return nil, 0
	}
	own := *was
	own.To, own.Epoch, own.BootstrapPeers = e.to, e.epoch, nil
	parts = append(parts, own)
	for end := e.to; ; {
		if at := slices.IndexFunc(known, func(r placement.Range) bool { return fsm.Compare(r.To, end) == 0 }); at >= 0 {
			return parts, at + 1
		}
		at := slices.IndexFunc(e.children, func(c fsm.Child) bool { return fsm.Compare(c.From, end) == 0 && c.Epoch > was.Epoch })
		if at < 0 || len(parts) > len(e.children) {
			return nil, 0
		}
		child := *was
		child.ID, child.From, child.To, child.Epoch, child.BootstrapPeers = e.children[at].ID, end, e.children[at].To, e.children[at].Epoch, nil
		parts, end = append(parts, child), child.To
	}
}

// ErrParted reports that an operation was built for one partition but now spans several. Nothing
// was changed, and the caller must build the operation again.
var ErrParted = fmt.Errorf("%w: the partition was split during the request", ErrTryAgain)

// spans reports whether the keys and ranges of an operation lie in more than one partition.
func (r *Routes) spans(o op.Op) bool {
	id := r.Find(o)
	name := func(n op.Name) bool { return r.State.Find(n.Key).ID != id }
	read := func(v op.ReadVersion) bool { return name(v.Name) }
	scan := func(s op.ScannedRange) bool {
		p := r.State.FindAt(s.From)
		return p.ID != id || !fsm.IsEnd(p.To) && (fsm.IsEnd(s.To) || fsm.Compare(s.To, p.To) > 0)
	}
	switch o := o.(type) {
	case *op.Multi:
		return slices.ContainsFunc(o.Ops, func(sub op.Op) bool { return name(sub.Target()) }) || slices.ContainsFunc(o.Watches, read)
	case *op.Prepare:
		return r.spans(&o.Multi)
	case *op.CommitMulti:
		return r.Find(&o.Multi) != id || r.spans(&o.Multi)
	case *op.Prewrite:
		return o.AtPrimary && name(o.Primary) || slices.ContainsFunc(o.Writes, func(w op.Write) bool { return name(w.Name) })
	case *op.PrewriteSince:
		return r.spans(&o.Prewrite)
	case *op.ValidateReads:
		return slices.ContainsFunc(o.Reads, read) || slices.ContainsFunc(o.Scans, scan)
	case *op.ValidateReadsSince:
		return r.spans(&o.ValidateReads)
	case *op.Resolve:
		return slices.ContainsFunc(o.Names, name)
	case *op.PessimisticLock:
		return slices.ContainsFunc(o.Names, name) || slices.ContainsFunc(o.Scans, scan)
	}
	from, to, ok := op.Span(o)
	return ok && scan(op.ScannedRange{From: from, To: to})
}
