package router

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/base/memory"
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

// AccountOf returns the account of the context's meter, or nil.
func AccountOf(ctx context.Context) *memory.Account {
	m := meterOf(ctx)
	if m == nil {
		return nil
	}
	return m.Account
}

// ErrDeferred is the outcome of an operation that did not run because of Meter.StopBytes. No later
// operation on its partition has run either.
var ErrDeferred = fmt.Errorf("%w: earlier replies must be read first"+Unchanged, ErrTryAgain)

const (
	// passBytes is the size of results after which a metered call charges them before it continues.
	passBytes = 1 << 20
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

// Reservation is the part of a Meter's charge that was added after Reserve.
type Reservation struct {
	account *memory.Account
	earlier int
}

// Reserve starts a Reservation on the context's meter. Without a meter, it has no limit.
func Reserve(ctx context.Context) *Reservation {
	m := meterOf(ctx)
	if m == nil {
		return &Reservation{}
	}
	return &Reservation{m.Account, m.Account.Held(memory.Reply)}
}

// Resize replaces the reserved charge with that of a result of a size, and waits for the memory if
// necessary.
func (r *Reservation) Resize(ctx context.Context, bytes int) error {
	if err := r.account.Wait(ctx, memory.Reply, r.earlier+bytes*resultCopies); err != nil {
		return MemoryError(err)
	}
	return nil
}

// bill counts the results of one request, in bytes.
type bill struct{ total, charged int }

// charge charges the results of a pass to the context's meter, once those of the request are large.
// It reports whether the request has reached Meter.StopBytes.
//
// If there is no memory for the results of reads, charge drops them, waits, and repeats the pass. The
// results of writes cannot be repeated, so they are charged in any case.
func (b *bill) charge(ctx context.Context, q *request, pass []int) (stop bool) {
	earlier := b.total
	b.total += q.resultBytes(pass)
	if b.total*resultCopies <= memory.FreeBytes {
		return false
	}
	m := meterOf(ctx)
	if m == nil {
		return false
	}
	held := m.Account.Held(memory.Reply)
	need := func() int { return held + (b.total-b.charged)*resultCopies }
	writes := slices.ContainsFunc(pass, func(i int) bool { return !q.ops[i].ReadOnly() })
	if !m.Account.Try(memory.Reply, need()) && !writes {
		q.reset(pass, ErrDeferred)
		if err := m.Account.Wait(ctx, memory.Reply, need()); err != nil {
			q.reset(pass, MemoryError(err))
			return true
		}
		q.pass(ctx, pass)
		b.total = earlier + q.resultBytes(pass)
	}
	m.Account.Set(memory.Reply, need())
	b.charged = b.total
	return m.StopBytes > 0 && b.total >= m.StopBytes
}

func (q *request) resultBytes(indexes []int) (n int) {
	for _, i := range indexes {
		n += q.out[i].DataBytes()
	}
	return n
}

// passFull reports whether a call with results of this size must defer its other operations.
func passFull(ctx context.Context, resultBytes int) bool {
	return resultBytes >= passBytes && meterOf(ctx) != nil
}
