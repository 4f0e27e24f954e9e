package commands

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/base/glob"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/status/keyspace"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
	"kahuna/txn/coord"
)

// fake is a single-partition Backend that applies the real rules for keys, locks and sequences to
// maps.
type fake struct {
	now    func() time.Time
	behind bool // the cluster is at the oldest version
	// feedHasRead makes blocking reads of the change feed wait without reading first.
	feedHasRead bool

	mu    sync.Mutex
	state *state
	last  op.Timestamp
	calls []int // the number of operations in each call of Do
	fail  error // if set, every call fails with it
	begun map[op.Timestamp]coord.Status
	moved chan struct{} // closed after each call of Do

	runLength int // if positive, the most operations that RunPipelined runs
	conflicts int // number of transaction attempts that conflict
	late      int // number of snapshots that find NOREV values replaced
}

// state holds all versions of all keys, oldest first.
type state struct {
	rows    map[string]*history
	changes int
}

type history struct {
	name     op.Name
	versions []mvcc.Record
}

func newFake(now func() time.Time) *fake {
	return &fake{moved: make(chan struct{}), now: now, state: &state{rows: map[string]*history{}}}
}

func rowKey(n op.Name) string {
	return string(rune(n.Space)) + "/" + string(n.Key) + "/" + string(n.Sub)
}

func (s *state) clone() *state {
	c := &state{rows: make(map[string]*history, len(s.rows)), changes: s.changes}
	for k, h := range s.rows {
		c.rows[k] = &history{h.name, slices.Clone(h.versions)}
	}
	return c
}

func (f *fake) tick() op.Timestamp {
	f.last = max(f.last+1, op.FromUnixMilli(f.now().UnixMilli()))
	return f.last
}

func (f *fake) Timestamps(_ context.Context, n int) (op.Timestamp, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	first := f.tick()
	f.last += op.Timestamp(n - 1)
	return first, f.fail
}

func (f *fake) Do(_ context.Context, ops []op.Op) []op.Outcome {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls = append(f.calls, len(ops))
	defer func() {
		close(f.moved)
		f.moved = make(chan struct{})
	}()
	out := make([]op.Outcome, len(ops))
	for i, o := range ops {
		if out[i].Err = f.fail; f.fail == nil {
			out[i].Result = f.state.run(o, f.tick())
		}
	}
	return out
}

// RunPipelined leaves every transaction to run alone.
func (f *fake) RunPipelined(ctx context.Context, _ *coord.Pipeline, b coord.Batch) ([]op.Outcome, bool) {
	ops := plainOps(b)
	if len(ops) == 0 {
		return nil, false
	}
	if f.runLength > 0 {
		ops = ops[:min(len(ops), f.runLength)]
	}
	return f.Do(ctx, ops), false
}

// plainOps returns the operations before the first transaction of a batch.
func plainOps(b coord.Batch) []op.Op {
	if n := slices.Index(b.Ops, nil); n >= 0 {
		return b.Ops[:n]
	}
	return b.Ops
}

// Wait retries after every call of Do.
func (f *fake) Wait(ctx context.Context, l wait.Lock, done func(op.Outcome)) {
	go func() { done(f.wait(ctx, l)) }()
}

func (f *fake) LockSince([]byte) op.Timestamp { return 0 }

func (f *fake) wait(ctx context.Context, l wait.Lock) op.Outcome {
	for {
		f.mu.Lock()
		out, moved := op.Outcome{Err: f.fail}, f.moved
		if f.fail == nil && l.Attach == nil {
			out.Result = f.state.run(l.Acquire, f.tick())
		}
		f.mu.Unlock()
		if out.Err == nil && l.Attach != nil {
			out = l.Attach(ctx, l.Acquire)
			f.mu.Lock()
			moved = f.moved // The attempt itself has closed the earlier channel.
			f.mu.Unlock()
		}
		if out.Err != nil || out.Done || out.Status != op.OK {
			return out
		}
		select {
		case <-moved:
		case <-ctx.Done():
			if ctx.Err() == context.Canceled {
				out.Err = fmt.Errorf("%w: the wait was ended", router.ErrTryAgain)
			}
			return out
		}
	}
}

func (f *fake) Transact(ctx context.Context, job *coord.Job) (coord.Outcome, error) {
	if job.Run == nil {
		results, done, err := f.Atomic(ctx, job.Ops, job.Watches)
		return coord.Outcome{Done: done, Results: results}, err
	}
	done, err := f.transact(ctx, job.Watches, func(tx command.Doer) error { return job.Run(tx) })
	return coord.Outcome{Done: done}, err
}

func (f *fake) transact(_ context.Context, watches []op.ReadVersion, fn func(tx command.Doer) error) (bool, error) {
	for {
		f.mu.Lock()
		base, before, ts, err := f.state, f.state.changes, f.tick(), f.fail
		copied := base.clone()
		f.mu.Unlock()
		if err != nil {
			return false, err
		}
		if !copied.hold(watches, ts) {
			return false, nil
		}
		if err := fn(fakeTxn{copied, base, ts}); err != nil {
			return false, err
		}
		f.mu.Lock()
		if f.conflicts--; f.conflicts < 0 && f.state == base && base.changes == before {
			f.state = copied
			f.mu.Unlock()
			return true, nil
		}
		f.mu.Unlock()
	}
}

func (f *fake) Atomic(ctx context.Context, ops []op.Op, watches []op.ReadVersion) (results []op.Result, done bool, err error) {
	if len(ops) == 0 {
		panic("a log entry without operations")
	}
	for _, o := range ops {
		if get, ok := o.(*op.Get); o.Target().Key == nil || o.Kind() == op.KindHistory || o.Kind() == op.KindVersion || ok && get.AtRev > 0 {
			panic("an operation that cannot be part of a log entry")
		}
	}
	done, err = f.transact(ctx, watches, func(tx command.Doer) error {
		results = nil
		for _, o := range tx.Do(ctx, ops) {
			results = append(results, o.Result)
		}
		return nil
	})
	return results, done, err
}

func (f *fake) Snapshot(_ context.Context, at op.Timestamp) (command.Doer, op.Timestamp, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.tick()
	if at == 0 {
		at = now
	}
	if at > now {
		return nil, 0, router.ErrFuture
	}
	copied := f.state.clone()
	if f.late--; f.late >= 0 {
		return lateReads{}, at, f.fail
	}
	return fakeTxn{copied, copied, at}, at, f.fail
}

// lateReads reports every value as collected.
type lateReads struct{}

func (lateReads) Do(_ context.Context, ops []op.Op) []op.Outcome {
	out := make([]op.Outcome, len(ops))
	for i := range out {
		out[i].Status = op.Collected
	}
	return out
}

func (f *fake) ClusterVersion() op.ClusterVersion {
	if f.behind {
		return op.Oldest
	}
	return op.Newest
}

func (f *fake) Keyspace(bool) keyspace.Totals { return keyspace.Totals{} }

func (f *fake) Info() command.NodeInfo {
	return command.NodeInfo{Program: "server", Version: "0.0.1", RedisVersion: "7.4.0", NodeID: "0123456789012345678901234567890123456789", NodeName: "n1", RunID: "r1",
		ClusterID: "c1", Started: f.now(), Port: 6379, ClusterPort: 6380, PeerPort: 6381, AdminPort: 6382, ClientsMax: 100, Nodes: 1, Partitions: 4, Leaders: 4, Replicas: 1}
}

// fakeTxn runs everything at one timestamp on a copy of the state.
type fakeTxn struct {
	state, base *state
	ts          op.Timestamp
}

func (t fakeTxn) Do(_ context.Context, ops []op.Op) []op.Outcome {
	out := make([]op.Outcome, len(ops))
	for i, o := range ops {
		on := t.state
		if _, ok := o.(*op.Version); ok {
			on = t.base // Version reads the state before the transaction
		}
		out[i].Result = on.run(o, t.ts)
	}
	return out
}

func (s *state) hold(watches []op.ReadVersion, now op.Timestamp) bool {
	for _, w := range watches {
		if seen := s.seen(w.Name, now); seen.TS != w.TS || seen.Found != w.Live {
			return false
		}
	}
	return true
}

func (s *state) seen(n op.Name, now op.Timestamp) op.Result {
	r, live := s.at(n, now)
	res := op.Result{TS: r.TS, Found: live}
	if !live && !r.Deleted {
		res.ExpireAt = r.ExpireAt
	}
	return res
}

func (s *state) sweep(o *op.DeleteExpired, now op.Timestamp) op.Result {
	if seen := s.seen(o.Name, now); seen.TS != o.TS || seen.ExpireAt == 0 {
		return op.Result{}
	}
	_, _ = (&fakeView{s, now}).Delete(o.Name)
	return op.Result{Done: true}
}

// at returns the version of a key at a time and whether it is live.
func (s *state) at(n op.Name, now op.Timestamp) (mvcc.Record, bool) {
	h := s.rows[rowKey(n)]
	if h == nil {
		return mvcc.Record{}, false
	}
	for i := len(h.versions) - 1; i >= 0; i-- {
		if r := h.versions[i]; r.TS <= now {
			return r, !r.Deleted && (r.ExpireAt == 0 || r.ExpireAt > now)
		}
	}
	return mvcc.Record{}, false
}

func (s *state) run(o op.Op, now op.Timestamp) op.Result {
	switch o := o.(type) {
	case *op.Version:
		r := s.seen(o.Name, now)
		if rec, live := s.at(o.Name, now); live && o.Full {
			r.Value = rec.Value
		}
		return r
	case *op.Multi: // Only a precondition and a write.
		res := op.Result{Sub: []op.Result{s.run(o.Ops[0], now), {}}}
		if res.Sub[0].Done {
			res.Done, res.Sub[1] = true, s.run(o.Ops[1], now)
		}
		return res
	case *op.DeleteExpired:
		return s.sweep(o, now)
	case *op.Scan:
		return s.scan(o, now)
	case *op.LeaseNames:
		return s.leaseNames(o, now)
	case *op.Count:
		return op.Result{Int: int64(len(s.scan(&op.Scan{Space: o.Space, From: o.From, To: o.To, Limit: 1 << 30}, now).Items))}
	case *op.CountDatabase:
		return op.Result{Int: int64(len(s.scan(&op.Scan{Space: o.Space, Prefix: o.DB.Prefix(), From: o.From, To: o.To, Limit: 1 << 30}, now).Items))}
	case *op.Usage: // Each live key takes one byte.
		res := s.scan(&op.Scan{Space: o.Space, Prefix: o.Prefix, Limit: 1 << 30}, now)
		for i := range res.Items {
			res.Items[i].Rev, res.Items[i].Deleted = 1, o.Old
		}
		return res
	case *op.BeginFlush:
		return s.flush(o, now)
	case *op.History:
		return s.list(o, now)
	case *op.HistoryBefore:
		all := s.list(&op.History{Key: o.Key, Limit: 1 << 30}, now).Items
		all = slices.DeleteFunc(all, func(it op.Item) bool { return it.Rev >= o.Before })
		return op.Result{Items: all[:min(len(all), int(o.Limit))]}
	case *op.Get:
		if o.AtRev > 0 {
			return s.revision(&op.GetRaw{Key: o.Key, AtRev: o.AtRev, Values: true}, now)
		}
	case *op.GetRaw:
		if o.AtRev > 0 {
			return s.revision(o, now)
		}
	}
	res, err := fsm.RunOn(&fakeView{s, now}, o)
	if err != nil {
		panic(err)
	}
	return res
}

// whole returns the whole value of a version of a key, or nil for a collection that is too large.
func (s *state) whole(key []byte, r mvcc.Record) []byte {
	value, err := collection.Flatten(&fakeView{s, r.TS}, key, r.Type, r.Value)
	if err != nil {
		panic(err)
	}
	return value
}

// fakeView is the mvcc.View of one operation.
type fakeView struct {
	*state
	now op.Timestamp
}

func (v *fakeView) Now() op.Timestamp { return v.now }

func (v *fakeView) Version() op.ClusterVersion { return op.Newest }

func (v *fakeView) Get(n op.Name) (mvcc.Record, bool, error) {
	r, live := v.at(n, v.now)
	if !live {
		r = mvcc.Record{Rev: r.Rev}
	}
	return r, live, nil
}

func (v *fakeView) write(n op.Name, r mvcc.Record) mvcc.Record {
	v.changes++
	n.Key, n.Sub = bytes.Clone(n.Key), bytes.Clone(n.Sub)
	h := v.rows[rowKey(n)]
	if h == nil {
		h = &history{name: n}
		v.rows[rowKey(n)] = h
	}
	r.TS, r.Value = v.now, bytes.Clone(r.Value)
	if last := len(h.versions) - 1; last >= 0 && h.versions[last].TS == v.now {
		h.versions = h.versions[:last]
	}
	h.versions = append(h.versions, r)
	return r
}

func (v *fakeView) Put(n op.Name, r mvcc.Record) (mvcc.Record, error) {
	before, _ := v.at(n, v.now-1)
	r.Rev, r.Deleted = before.Rev+1, false
	return v.write(n, r), nil
}

func (v *fakeView) PutExpiry(n op.Name, at op.Timestamp) error {
	r, _ := v.at(n, v.now)
	r.ExpireAt = at
	v.write(n, r)
	return nil
}

func (v *fakeView) Delete(n op.Name) (uint64, error) {
	before, _ := v.at(n, v.now-1)
	return v.write(n, mvcc.Record{Rev: before.Rev + 1, Deleted: true}).Rev, nil
}

func (s *state) list(o *op.History, now op.Timestamp) (res op.Result) {
	h := s.rows[rowKey(op.Key(o.Key))]
	if h == nil {
		return res
	}
	newest := len(h.versions) - 1
	for i := newest; i >= 0 && len(res.Items) < int(o.Limit); i-- {
		r := h.versions[i]
		if n := len(res.Items); r.TS > now || n > 0 && res.Items[n-1].Rev == r.Rev {
			continue
		}
		res.Items = append(res.Items, op.Item{Value: s.whole(o.Key, r), Rev: r.Rev, TS: r.TS, Deleted: r.Deleted, Lost: r.NoRev && i < newest,
			Type: fsm.ItemType(r.Type)})
	}
	return res
}

func (s *state) revision(o *op.GetRaw, now op.Timestamp) op.Result {
	for _, it := range s.list(&op.History{Key: o.Key, Limit: 1 << 30}, now).Items {
		switch {
		case it.Rev != o.AtRev:
		case it.Lost:
			return op.Result{Status: op.Collected}
		default:
			return op.Result{Found: !it.Deleted, Int: int64(max(it.Type, 1)), Value: it.Value, Rev: it.Rev, TS: it.TS}
		}
	}
	return op.Result{}
}

func (s *state) scan(o *op.Scan, now op.Timestamp) (res op.Result) {
	bySlot := func(a, b op.Name) int {
		return cmp.Or(cmp.Compare(a.Slot(), b.Slot()), bytes.Compare(a.Key, b.Key))
	}
	order := bySlot
	if o.ByName {
		order = func(a, b op.Name) int { return bytes.Compare(a.Key, b.Key) }
	}
	var names []op.Name
	for _, h := range s.rows {
		if _, live := s.at(h.name, now); live && h.name.Space == o.Space && inScan(o, h.name) {
			names = append(names, h.name)
		}
	}
	slices.SortFunc(names, order)
	for i, n := range names {
		if i == int(o.Limit) {
			res.Next = &op.Position{Slot: n.Slot(), Name: n.Key}
			if o.ByName {
				res.Next = &op.Position{Name: names[i-1].Key}
			}
			break
		}
		r, _ := s.at(n, now)
		it := op.Item{Key: n.Key, Rev: r.Rev, TS: r.TS, ExpireAt: r.ExpireAt, Type: fsm.ItemType(r.Type)}
		if o.Values {
			it.Value = s.whole(n.Key, r)
		}
		res.Items = append(res.Items, it)
	}
	return res
}

func inScan(o *op.Scan, n op.Name) bool {
	if !op.Selects(o.Prefix, n.Key) || len(o.Match) > 0 && !glob.Match(o.Match, op.ClientName(n.Key)) {
		return false
	}
	if o.ByName {
		c := bytes.Compare(n.Key, o.Start)
		return (c > 0 || c == 0 && !o.After) && (len(o.End) == 0 || bytes.Compare(n.Key, o.End) < 0)
	}
	before := func(p op.Position) bool { // n is before p
		return cmp.Or(cmp.Compare(n.Slot(), p.Slot), bytes.Compare(n.Key, p.Name)) < 0
	}
	return !before(o.From) && (o.To.Slot == 0 && o.To.Name == nil || before(o.To))
}

func (s *state) flush(o *op.BeginFlush, now op.Timestamp) op.Result {
	v := &fakeView{s, now}
	for db := range op.DB(op.Databases) {
		if !o.Databases.Has(db) {
			continue
		}
		for _, it := range s.scan(&op.Scan{Space: op.SpaceKey, Prefix: db.Prefix(), Limit: 1 << 30}, now).Items {
			v.Delete(op.Key(it.Key))
		}
	}
	return op.Result{Done: true}
}

// fakeInteractive is an interactive transaction on a copy of the state. It conflicts with any
// concurrent change.
type fakeInteractive struct {
	f     *fake
	tx    fakeTxn
	was   int // state.changes at BEGIN
	only  bool
	ended error
}

func (f *fake) Begin(_ context.Context, o coord.BeginOptions) (command.Txn, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.tick()
	at := now
	if o.AsOf != 0 {
		at = o.AsOf
	}
	if at > now {
		return nil, router.ErrFuture
	}
	x := &fakeInteractive{f: f, tx: fakeTxn{f.state.clone(), f.state, at}, was: f.state.changes, only: o.ReadOnly}
	if f.begun == nil {
		f.begun = map[op.Timestamp]coord.Status{}
	}
	f.begun[at] = coord.Status{State: op.TxnPending}
	return x, f.fail
}

func (f *fake) TxnStatus(_ context.Context, start op.Timestamp) (coord.Status, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.begun[start], f.fail
}

func (x *fakeInteractive) Snapshot() op.Timestamp { return x.tx.ts }

func (x *fakeInteractive) Step(_ context.Context, fn func(d command.Doer) error) error {
	if x.ended != nil {
		return x.ended
	}
	before := x.tx.state.clone()
	err := fn(x)
	if err != nil {
		x.tx.state = before
	}
	return err
}

func (x *fakeInteractive) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	for _, o := range ops {
		if x.only && !o.ReadOnly() || x.f.fail != nil {
			out := make([]op.Outcome, len(ops))
			for i := range out {
				out[i].Err = cmp.Or(x.f.fail, coord.ErrReadOnly)
			}
			return out
		}
	}
	return x.tx.Do(ctx, ops)
}

func (x *fakeInteractive) Commit(context.Context) (op.Timestamp, error) {
	f := x.f
	f.mu.Lock()
	defer f.mu.Unlock()
	if x.ended != nil {
		return 0, x.ended
	}
	x.ended = errors.New("over")
	if f.state != x.tx.base || f.state.changes != x.was {
		f.begun[x.tx.ts] = coord.Status{State: op.TxnAborted}
		return 0, coord.ErrConflict
	}
	f.state = x.tx.state
	at := f.tick()
	f.begun[x.tx.ts] = coord.Status{State: op.TxnCommitted, At: at}
	return at, nil
}

func (x *fakeInteractive) Rollback() {
	if x.ended == nil {
		x.ended = errors.New("over")
		x.f.begun[x.tx.ts] = coord.Status{State: op.TxnAborted}
	}
}
