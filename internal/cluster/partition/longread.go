package partition

import (
	"context"
	"errors"
	"slices"

	"kahuna/internal/base/cpugate"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// A range read takes a turn at the node's CPU gate before it begins. The size of any other read is
// unknown in advance, so it begins without a turn, and needs one when it exceeds one of these limits.
const (
	shortReadRecords = 64
	shortReadBytes   = 256 << 10
)

// IsRangeRead reports whether any of the reads passes over a range of keys, versions or elements.
func IsRangeRead(ops []op.Op) bool {
	return slices.ContainsFunc(ops, func(o op.Op) bool {
		ranges := op.Is(o, op.FanOut) || op.Is(o, op.Standalone) || op.Is(o, op.Paged) || o.Kind() == op.KindChanges
		return ranges && !op.Is(o, op.PointRead)
	})
}

// errNeedsTurn interrupts a read that has become long while the gate is full.
var errNeedsTurn = errors.New("the read must wait for a turn")

// readMeter is the fsm.RecordObserver of a read that began without a turn.
type readMeter struct {
	ctx            context.Context
	gate           *cpugate.Gate
	records, bytes int
	turn           cpugate.Turn
	interrupted    bool
}

// ObserveRecord takes a turn once the read is long. It never waits, because the read holds its results
// and a read slot.
func (m *readMeter) ObserveRecord(bytes int) error {
	m.records++
	m.bytes += bytes
	if m.turn.Held() || m.records <= shortReadRecords && m.bytes <= shortReadBytes {
		return nil
	}
	turn, ok := m.gate.TryEnter(m.ctx)
	if !ok {
		m.interrupted = true
		return errNeedsTurn
	}
	m.turn = turn
	return nil
}

// runGated calls read, which must not wait for other nodes, under the rules of the CPU gate. A read that
// is not known to be long gets an observer for its records, and is called again if the observer has
// interrupted it. The errors are those of cpugate.Gate.Enter.
func (l *Limits) runGated(ctx context.Context, long bool, read func(fsm.RecordObserver)) error {
	if l.Gate == nil {
		read(nil)
		return nil
	}
	if !long {
		m := &readMeter{ctx: ctx, gate: l.Gate}
		defer m.turn.Leave()
		read(m)
		if !m.interrupted {
			return nil
		}
		m.turn.Leave()
	}
	turn, err := l.Gate.Enter(ctx, l.GateWait)
	if err != nil {
		return err
	}
	defer turn.Leave()
	read(nil)
	return nil
}

// readsCollection reports whether any of the reads may need many pages.
func readsCollection(ops []op.Op) bool {
	return slices.ContainsFunc(ops, func(o op.Op) bool { return op.Is(o, op.Paged) })
}

// withoutTurn returns the outcome of n reads for which runGated has returned err. After Limits.GateWait the
// router must send them again. It thereby learns that the leader is alive, and extends their deadline.
func withoutTurn(n int, err error) ([]op.Result, error) {
	if errors.Is(err, cpugate.ErrBusy) {
		return appendAgain(nil, n), nil
	}
	return nil, err
}
