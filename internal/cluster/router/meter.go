package router

import (
	"context"
	"errors"
	"fmt"

	"kahuna/internal/base/memory"
	"kahuna/internal/op"
)

// Meter charges the results of a client's operations to its memory account. The router finds it in
// the context, and looks for it only when results are large.
type Meter struct {
	Account *memory.Account
	// StopBytes, if positive, makes a call return once its results have reached this size. The
	// operations that have not run fail with ErrDeferred.
	StopBytes int
}

type meterKey struct{}

// WithMeter returns a context in which operations are charged to m. It must not be used for
// concurrent calls.
func WithMeter(ctx context.Context, m *Meter) context.Context {
	return context.WithValue(ctx, meterKey{}, m)
}

func meterOf(ctx context.Context) *Meter {
	m, _ := ctx.Value(meterKey{}).(*Meter)
	return m
}

// ErrDeferred is the outcome of an operation that did not run because of Meter.StopBytes. No later
// operation on its partition has run either.
var ErrDeferred = fmt.Errorf("%w: earlier replies must be read first; nothing was changed", ErrTryAgain)

const (
	// stepBytes is the size of results after which a metered call charges them before it continues.
	stepBytes = 1 << 20
	// resultCopies is how often a result is in memory: as itself and in the reply.
	resultCopies = 2
)

// MemoryError converts an error of memory.Account.Wait to ErrTooLarge or ErrTryAgain.
func MemoryError(err error) error {
	if errors.Is(err, memory.ErrTooLarge) {
		return fmt.Errorf("%w: %w", ErrTooLarge, err)
	}
	return fmt.Errorf("%w: %w", ErrTryAgain, err)
}

func outcomeBytes(out []op.Outcome) (n int) {
	for i := range out {
		n += out[i].DataBytes()
	}
	return n
}

// run runs operations and charges large results to the context's meter.
func (r *Router) run(ctx context.Context, at op.Timestamp, ops []op.Op, how mode) []op.Outcome {
	out := r.runStep(ctx, at, ops, how)
	if outcomeBytes(out)*resultCopies <= memory.FreeBytes {
		return out
	}
	m := meterOf(ctx)
	if m == nil {
		return out
	}
	step := func(ops []op.Op) []op.Outcome { return r.runStep(ctx, at, ops, how) }
	total := m.charge(ctx, ops, out, step)
	for m.StopBytes <= 0 || total < m.StopBytes {
		var index []int
		var rest []op.Op
		for i := range out {
			if out[i].Err == ErrDeferred {
				index, rest = append(index, i), append(rest, ops[i])
			}
		}
		if len(rest) == 0 {
			break
		}
		more := step(rest)
		total += m.charge(ctx, rest, more, step)
		for k, i := range index {
			out[i] = more[k]
		}
	}
	return out
}

// charge charges the results in out and returns their size. If there is no memory for the results
// of reads, it drops them, waits, and replaces them by reading again. The results of writes cannot
// be repeated, so they are charged in any case.
func (m *Meter) charge(ctx context.Context, ops []op.Op, out []op.Outcome, step func([]op.Op) []op.Outcome) int {
	before := m.Account.Held(memory.Reply)
	size := outcomeBytes(out)
	if m.Account.Try(memory.Reply, before+size*resultCopies) {
		return size
	}
	if readsOnly(ops) {
		clear(out)
		if err := m.Account.Wait(ctx, memory.Reply, before+size*resultCopies); err != nil {
			for i := range out {
				out[i].Err = MemoryError(err)
			}
			return 0
		}
		copy(out, step(ops))
		size = outcomeBytes(out)
	}
	m.Account.Set(memory.Reply, before+size*resultCopies)
	return size
}

func readsOnly(ops []op.Op) bool {
	for _, o := range ops {
		if !o.ReadOnly() {
			return false
		}
	}
	return true
}

// stepFull reports whether a call with results of this size must defer its other operations.
func stepFull(ctx context.Context, resultBytes int) bool {
	return resultBytes >= stepBytes && meterOf(ctx) != nil
}
