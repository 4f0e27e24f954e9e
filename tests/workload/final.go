package workload

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"kahuna/internal/op"
	"kahuna/tests/checker"
	"kahuna/tests/checker/history"
)

// finalState is the content of the healed cluster after all clients have stopped.
type finalState struct {
	versions            map[string][]op.Item // of the registers
	counters, sequences map[string]int64
}

// Ask runs one operation, retrying it up to some time limit.
type Ask func(o op.Op) (op.Result, error)

// Asker returns an Ask that uses the client. await must call try until it returns nil.
func (c *Client) Asker(await func(try func() error) error) Ask {
	return func(o op.Op) (res op.Result, err error) {
		err = await(func() error {
			var end Outcome
			if res, end = c.target().Do(o); !c.ok(end) {
				return fmt.Errorf("%T on %s was not acknowledged", o, o.Target().Key)
			}
			return nil
		})
		return res, err
	}
}

// LocksFree returns an error while any lock is held. Leases must expire after Stop.
func (w *Workload) LocksFree(ask Ask) error {
	for _, name := range slices.Concat(w.Locks, []string{w.sharedLock(), w.semaphore()}) {
		res, err := ask(&op.LockInfo{Name: []byte(name)})
		if err != nil {
			return err
		}
		if res.Found {
			return fmt.Errorf("lock %s is still held", name)
		}
	}
	return nil
}

// Versions returns all versions of the given keys.
func Versions(ask Ask, keys []string) (map[string][]op.Item, error) {
	const limit = 10_000 // the most that KHISTORY returns
	all := map[string][]op.Item{}
	for _, key := range keys {
		res, err := ask(&op.History{Key: []byte(key), Limit: limit})
		if err != nil {
			return nil, err
		}
		all[key] = res.Items
	}
	return all, nil
}

// Finish reads the final state of the mixed workload. Call it after Stop, on a healed cluster.
func (w *Workload) Finish(ask Ask) (err error) {
	read := func(o op.Op) (res op.Result) {
		if err == nil {
			res, err = ask(o)
		}
		return res
	}
	f := finalState{counters: map[string]int64{}, sequences: map[string]int64{}}
	for _, key := range w.Registers {
		e := &history.Event{Client: -1, Node: "final", Op: &op.Get{Key: []byte(key)}, Call: w.Now()}
		if res := read(e.Op); err == nil {
			w.Record(e, res, Acked)
		}
	}
	for _, key := range append([]string{w.transferCount()}, w.Counters...) {
		f.counters[key] = w.number(read(&op.Get{Key: []byte(key)}))
	}
	for _, name := range w.Sequences {
		if res := read(&op.SeqGet{Name: []byte(name)}); res.Found {
			f.sequences[name] = res.Seq.Last
		}
	}
	call := w.Now()
	var accounts []op.Result
	for _, o := range w.accountReads() {
		accounts = append(accounts, read(o))
	}
	if err != nil {
		return err
	}
	w.recordAccountReads(call, accounts)
	f.versions, err = Versions(ask, w.Registers)
	w.final = f
	return err
}

// Check returns the violations of the mixed workload and those recorded by Fail. Call it after
// Finish and outside a synctest bubble. It writes a visualisation of a failing register to dir.
func (w *Workload) Check(dir string) []string {
	events := w.Events()
	of := func(kinds ...op.Kind) []*history.Event {
		return slices.DeleteFunc(slices.Clone(events), func(e *history.Event) bool { return !slices.Contains(kinds, e.Op.Kind()) })
	}
	registers := of(op.KindSet, op.KindGet, op.KindDelete)
	locks := of(op.KindLock, op.KindLockExtend, op.KindUnlock, op.KindLockInfo)
	refusals := checker.Refusals(locks)
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Concat(
		checker.Registers(registers, checker.SearchMax, filepath.Join(dir, "register.html")),
		checker.Versions(registers, w.final.versions),
		checker.Locks(locks),
		refusals,
		checker.Sequences(of(op.KindSeqNext), w.final.sequences),
		checker.Counters(of(op.KindIncr), w.final.counters),
		checker.Monotonic("timestamps", w.timestamps),
		checker.Bank(w.transfers),
		checker.Rejected(w.rejected, events, w.final.versions),
		w.failures,
	)
}

// Checked returns how many operations Check covers.
func (w *Workload) Checked() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.Events()) + len(w.timestamps) + len(w.transfers)
}

// Summary formats the first few violations.
func Summary(found []string) string {
	const shown = 12
	return fmt.Sprintf("%d violations:\n%s", len(found), strings.Join(found[:min(shown, len(found))], "\n"))
}
