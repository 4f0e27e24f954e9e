package workload

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker/listappend"
)

// Appends runs transactions of every mode that append to lists and read them, and checks that they
// are strictly serializable. Step needs a TxnTarget; Contend, Pipeline and Observe need Conns.
type Appends struct {
	w      *Workload
	prefix string       // of the keys
	value  atomic.Int64 // last element appended
	clock  atomic.Int64 // logical time, because virtual time does not order concurrent calls

	finishing time.Time // first call of Finish

	mu      sync.Mutex
	txns    []listappend.Txn
	inDoubt []inDoubt
	states  map[op.Timestamp]string // final states that TXNSTATUS has returned
	read    map[string]bool         // every list that was used; true once Finish has read it
}

// inDoubt is an interactive transaction whose commit had an unknown outcome.
type inDoubt struct {
	txn   int // index into txns
	start op.Timestamp
}

// NewAppends returns the list-append workload.
func NewAppends(w *Workload) *Appends {
	return &Appends{w: w, prefix: w.prefix, states: map[op.Timestamp]string{}, read: map[string]bool{}}
}

// NewContendedAppends returns a list-append workload for Contend that can run beside another. Its keys are outside
// the workload's prefix.
func NewContendedAppends(w *Workload) *Appends {
	a := NewAppends(w)
	a.prefix = "contended." + w.prefix
	return a
}

const (
	listsPerSet  = 6
	valuesPerSet = 160 // the workload then moves to new lists, which keeps them short
)

// key returns the key of list k in the current set. Half of the lists share a hash slot.
func (a *Appends) key(k int) string {
	set := a.value.Load() / valuesPerSet
	if k < listsPerSet/2 {
		return fmt.Sprintf("%sx%d.{%d}.%d", a.prefix, set, set, k)
	}
	return fmt.Sprintf("%sx%d.%d", a.prefix, set, k)
}

// appendModes is the distribution of the modes.
var appendModes = []TxnMode{Plain, Exec, Exec, Script, Optimistic, Optimistic, Pessimistic, ReadOnly}

// Step runs one random transaction.
func (a *Appends) Step(c *Client) {
	mode, n := appendModes[c.Rng.IntN(len(appendModes))], 1+c.Rng.IntN(4)
	if mode == Plain {
		n = 1
	}
	var ops []listappend.Op
	for range n {
		o := listappend.Op{Key: a.key(c.Rng.IntN(listsPerSet)), Append: mode != ReadOnly && c.Rng.IntN(2) == 0}
		if o.Append {
			o.Value = int(a.value.Add(1))
		}
		ops = append(ops, o)
	}
	if a.run(c, mode, ops) {
		a.w.countAck(c.target().Name(), "append "+string(mode))
	}
}

// run runs and records a transaction, and reports whether it was acknowledged.
func (a *Appends) run(c *Client, mode TxnMode, listOps []listappend.Op) bool {
	var ops []op.Op
	for _, o := range listOps {
		if o.Append {
			ops = append(ops, &op.AppendTo{Key: []byte(o.Key), Value: fmt.Append(nil, o.Value, ","), MaxBytes: 1 << 20})
		} else {
			ops = append(ops, &op.Get{Key: []byte(o.Key)})
		}
	}
	x := listappend.Txn{Ops: listOps, Start: a.clock.Add(1)}
	values, start, end := c.txnTarget().Txn(mode, ops, c.Rng)
	x.End = a.clock.Add(1)
	for i, v := range values {
		if !x.Ops[i].Append {
			x.Ops[i].List = parseList(v)
		}
	}
	switch end {
	case Rejected:
		x.Status = listappend.Aborted
	case Unknown:
		x.Status, x.End = listappend.Unknown, math.MaxInt64
	}
	doubt := end == Unknown && start > 0
	a.mu.Lock()
	if doubt {
		a.inDoubt = append(a.inDoubt, inDoubt{len(a.txns), start})
	}
	a.add(x)
	a.mu.Unlock()
	if !c.ok(end) && doubt {
		a.status(c, start) // Finish must later get the same final state
	}
	return end == Acked
}

// add records a transaction. The caller must hold a.mu.
func (a *Appends) add(x listappend.Txn) {
	for _, o := range x.Ops {
		a.read[o.Key] = false
	}
	a.txns = append(a.txns, x)
}

// parseList decodes a stored list. Garbage becomes -1, which the checker reports.
func parseList(s string) (list []int) {
	for part := range strings.SplitSeq(s, ",") {
		if v, err := strconv.Atoi(part); err == nil {
			list = append(list, v)
		} else if part != "" {
			list = append(list, -1)
		}
	}
	return list
}

// status returns the state of a transaction and checks that a final state never changes.
func (a *Appends) status(c *Client, start op.Timestamp) (state string, ok bool) {
	state, end := c.txnTarget().TxnStatus(start)
	if ok = c.ok(end); !ok || state != "committed" && state != "aborted" {
		return state, ok
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if before := a.states[start]; before != "" && before != state {
		a.w.Fail("TXNSTATUS %d returned %s, and later %s", start, before, state)
	}
	a.states[start] = state
	return state, true
}

// pendingMax bounds how long a transaction with a record may stay pending. One whose coordinator
// died before writing a record stays pending until its maximum lifetime, so it remains Unknown.
const pendingMax = 30 * time.Second

// Finish resolves the in-doubt transactions and reads every list.
func (a *Appends) Finish(c *Client) error {
	if a.finishing.IsZero() {
		a.finishing = time.Now()
	}
	for ; len(a.inDoubt) > 0; a.inDoubt = a.inDoubt[1:] {
		start, x := a.inDoubt[0].start, &a.txns[a.inDoubt[0].txn]
		state, ok := a.status(c, start)
		switch {
		case !ok:
			return fmt.Errorf("TXNSTATUS %d was not acknowledged", start)
		case state == "committed":
			x.Status, x.End = listappend.Committed, a.clock.Add(1)
		case state == "aborted":
			x.Status = listappend.Aborted
		case state == "pending" && time.Since(a.finishing) < pendingMax:
			return fmt.Errorf("transaction %d is still pending", start)
		}
		a.w.Count("txnstatus "+state, 1)
	}
	for _, key := range a.Keys() {
		if !a.read[key] && !a.run(c, Plain, []listappend.Op{{Key: key}}) {
			return fmt.Errorf("GET %s was not acknowledged", key)
		}
		a.read[key] = true
	}
	return nil
}

// Check returns the anomalies, and counts the transactions and their dependencies.
func (a *Appends) Check() (found []string) {
	v := listappend.Check(a.txns)
	for _, an := range v.Anomalies {
		found = append(found, "append: "+an.Kind+": "+an.Text)
	}
	a.w.Count("append transactions", len(a.txns))
	a.w.Count("dependencies ww", v.WW)
	a.w.Count("dependencies wr", v.WR)
	a.w.Count("dependencies rw", v.RW)
	return found
}

// Keys returns the lists that were used.
func (a *Appends) Keys() []string { return slices.Sorted(maps.Keys(a.read)) }

// Txns returns the recorded transactions.
func (a *Appends) Txns() []listappend.Txn { return a.txns }
