// Package committest provides a router whose outcomes a test chooses.
package committest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/upgrade/clusterversion"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Router is a commit.Router without a cluster. It records each call, and applies every operation unless the test
// has given it another outcome. The keys a and d are in one partition, and b and c in another.
type Router struct {
	pace pace.Meter

	Last  op.Timestamp // the last timestamp that it has allocated
	Rules op.ClusterVersion
	state placement.State

	mu       sync.Mutex
	outcomes Outcomes
	trace    []string
	sent     []op.Op
}

// NewRouter returns a Router for use in a synctest bubble.
func NewRouter(outcomes Outcomes) *Router {
	middle := op.Position{Slot: 8192}
	s := &Router{Rules: op.Newest, outcomes: Outcomes{}, state: placement.State{Ranges: []placement.Range{{ID: 1, To: middle}, {ID: 2, From: middle}}}}
	maps.Copy(s.outcomes, outcomes)
	return s
}

// Outcomes has the outcomes of the next operations with a description, or of the next requests for "now". The last
// one repeats. Usual stands for the outcome without a fault.
type Outcomes map[string][]op.Outcome

// Common outcomes.
var (
	Usual           = op.Outcome{Err: errors.New("the usual outcome")}
	Uncertain       = op.Outcome{Err: router.ErrUncertain}
	Down            = op.Outcome{Err: router.ErrClusterDown}
	Split           = op.Outcome{Err: router.ErrParted}
	Conflicting     = WithStatus(op.Conflict)
	CommittedRecord = WithRecord(op.TxnState{Status: op.TxnCommitted, At: 7, Deadline: 9})
)

// WithStatus returns an outcome that has only a status.
func WithStatus(s op.Status) op.Outcome { return op.Outcome{Status: s} }

// WithRecord returns the outcome of an operation that finds a transaction record.
func WithRecord(s op.TxnState) op.Outcome {
	return op.Outcome{Done: true, Found: true, Txn: &s}
}

// Names returns the names of keys.
func Names(keys ...string) (names []op.Name) {
	for _, key := range keys {
		names = append(names, op.Key([]byte(key)))
	}
	return names
}

// Ops returns a Set for each word, or a Get if it ends with a question mark.
func Ops(words string) (ops []op.Op) {
	for word := range strings.FieldsSeq(words) {
		if key, read := strings.CutSuffix(word, "?"); read {
			ops = append(ops, &op.Get{Key: []byte(key)})
		} else {
			ops = append(ops, &op.Set{Key: []byte(key), Value: []byte("v")})
		}
	}
	return ops
}

// Describe returns a verb for an operation, followed by its keys.
func Describe(o op.Op) string {
	verb, names := strings.ToLower(strings.TrimPrefix(fmt.Sprintf("%T", o), "*op.")), []op.Name{o.Target()}
	if since, ok := o.(*op.PrewriteSince); ok {
		return Describe(&since.Prewrite)
	}
	switch o := o.(type) {
	case *op.Version:
		verb = "read"
	case *op.Prewrite:
		names = intentTargets(o)
		verb = map[bool]string{true: "pending", false: verb}[o.AtPrimary]
		verb = map[bool]string{true: "part", false: verb}[o.Part != nil]
	case *op.Prepare:
		names = intentTargets(o)
		verb = map[bool]string{true: "part", false: verb}[o.Part != nil]
	case *op.PushTxn:
		verb = map[bool]string{true: "abort", false: "push"}[o.Abort]
	case *op.Resolve:
		verb, names = map[bool]string{true: "apply", false: "undo"}[o.Committed], o.Names
	case *op.ValidateReads:
		verb, names = "validate", nil
		for _, r := range o.Reads {
			names = append(names, r.Name)
		}
	case *op.ExtendTxn:
		verb = "extend"
	case *op.DeleteRecord:
		verb = "forget"
	}
	var keys []string
	for _, n := range names {
		key, _, _ := strings.Cut(string(n.Key), ":")
		keys = append(keys, map[bool]string{true: "txn", false: key}[n.Space == op.SpaceTxn])
	}
	return verb + "(" + strings.Join(slices.Compact(keys), ",") + ")"
}

// intentTargets returns the names that an op.Prepare or an op.Prewrite uses.
func intentTargets(o op.Op) (names []op.Name) {
	if p, ok := o.(*op.Prepare); ok {
		for _, sub := range p.Ops {
			if sub.Kind() != op.KindPipeline {
				names = append(names, sub.Target())
			}
		}
		return names
	}
	for _, w := range o.(*op.Prewrite).Writes {
		names = append(names, w.Name)
	}
	return names
}

// usualResult returns the result of an operation that succeeds, or that reads a missing name.
func usualResult(o op.Op, now op.Timestamp) op.Result {
	res := op.Result{Done: true, TS: now}
	part := func(p *op.Part) *op.TxnState {
		return &op.TxnState{At: now, Names: intentTargets(o), Anchors: cmp.Or(p, new(op.Part)).Anchors}
	}
	switch o := o.(type) {
	case *op.Version, *op.Get, *op.TxnRead, *op.LockQueue:
		return op.Result{}
	case *op.PrewriteSince:
		return usualResult(&o.Prewrite, now)
	case *op.Prewrite:
		if o.Part != nil {
			res.Txn = part(o.Part)
		}
	case *op.Prepare:
		res.Txn, res.Sub = part(o.Part), slices.Repeat([]op.Result{res}, len(o.Ops))
	case *op.Multi:
		res.Sub = slices.Repeat([]op.Result{res}, len(o.Ops))
	case *op.PushTxn:
		res.Txn = &op.TxnState{Status: op.TxnAborted}
	case *op.FindIntents:
		res.Txn = &op.TxnState{}
	}
	return res
}

// next returns the next outcome for a description, and a timestamp. The caller holds s.mu.
func (s *Router) next(description string) (op.Outcome, op.Timestamp) {
	s.Last = max(s.Last+1024, op.Timestamp(1<<20).Add(time.Since(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).Milliseconds()))
	list := s.outcomes[description]
	if len(list) == 0 {
		return Usual, s.Last
	}
	s.outcomes[description] = list[min(1, len(list)-1):]
	return list[0], s.Last
}

// call takes a millisecond, so that the trace shows what a reply waits for. The trace omits the sequences that
// are read in advance, and the renewals and releases of latches.
func (s *Router) call(prefix string, ops []op.Op) []op.Outcome {
	time.Sleep(time.Millisecond)
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []string
	out := make([]op.Outcome, len(ops))
	for i, o := range ops {
		latch, _ := o.(*op.KeyLatch)
		if o.Target().Space == op.SpaceSeq || latch != nil && latch.Act != op.LatchAcquire {
			continue
		}
		all, s.sent = append(all, Describe(o)), append(s.sent, o)
		outcome, now := s.next(Describe(o))
		if outcome.Err == Usual.Err {
			outcome = op.Outcome{Result: usualResult(o, now)}
		}
		out[i] = outcome
	}
	if len(all) > 0 {
		s.trace = append(s.trace, prefix+strings.Join(slices.Compact(all), " "))
	}
	return out
}

// Do marks the intents that may wait for others.
func (s *Router) Do(_ context.Context, ops []op.Op) []op.Outcome {
	return s.call(map[bool]string{true: "waiting "}[len(ops) > 0 && ops[0].Kind() == op.KindPrepare], ops)
}

func (s *Router) Try(_ context.Context, ops []op.Op) []op.Outcome { return s.call("", ops) }

func (s *Router) ReadAt(_ context.Context, at op.Timestamp, ops []op.Op, _ bool) []op.Outcome {
	return s.call(map[bool]string{true: "latest "}[at == mvcc.Latest], ops)
}

func (s *Router) Now(context.Context, int) (op.Timestamp, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out, now := s.next("now")
	if out.Err == Usual.Err {
		return now, nil
	}
	return out.TS, out.Err
}

func (s *Router) Partition(n op.Name) uint32 { return s.state.Find(n.Key).ID }
func (s *Router) State() *placement.State    { return &s.state }
func (s *Router) Pace() *pace.Meter          { return &s.pace }
func (s *Router) Timeout() time.Duration     { return router.DefaultTimeout }

func (s *Router) Version() *clusterversion.Tracker { return clusterversion.New(s.Rules) }

// Set changes the outcomes for a description.
func (s *Router) Set(description string, out ...op.Outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outcomes[description] = out
}

// Note adds an entry to the trace.
func (s *Router) Note(what string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trace = append(s.trace, what)
}

// Sent returns the operations of a type that the Router has received.
func Sent[T op.Op](s *Router) (all []T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.sent {
		if o, ok := o.(T); ok {
			all = append(all, o)
		}
	}
	return all
}

// Check takes the error of a call that has just returned, waits for its background work, and compares the error and
// the trace. In the trace, "reply" marks the return, and a call that is repeated at once appears once. A trace that
// ends with three dots leaves the later calls open.
func (s *Router) Check(t *testing.T, err, want error, trace string) {
	t.Helper()
	s.Note("reply")
	time.Sleep(90 * time.Second)
	if !errors.Is(err, want) || errors.Is(err, router.ErrUncertain) != errors.Is(want, router.ErrUncertain) {
		t.Errorf("got the error %v, want %v", err, want)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	got := strings.Join(slices.Compact(s.trace), "; ")
	if start, open := strings.CutSuffix(trace, "..."); got != trace && !(open && strings.HasPrefix(got, start)) {
		t.Errorf("the calls are\n%.600s\nand not\n%s", got, trace)
	}
}
