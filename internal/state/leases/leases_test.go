package leases

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
	"kahuna/mvcc/viewtest"
)

// partition applies operations to a batch of a real store, as the state machine does.
type partition struct {
	*testing.T
	batch mvcc.Batch
	now   op.Timestamp
}

func newPartition(t *testing.T) *partition {
	b := storetest.Open(t, disktest.Dir(t)).NewBatch()
	t.Cleanup(b.Discard)
	return &partition{T: t, batch: b}
}

// apply runs commands of a script as one operation, and returns the last result.
func (p *partition) apply(commands ...string) (res op.Result) {
	p.Helper()
	p.now++
	var w mvcc.Working
	w.Reset(p.batch, p.now)
	for _, command := range commands {
		var err error
		res, _, err = Run(&w, parse(viewtest.NewArgs(strings.Fields(command))))
		p.check(err)
	}
	var changes []mvcc.Change
	p.check(w.Flush(mvcc.Writer{Batch: p.batch, Notify: func(c mvcc.Change) { changes = append(changes, c) }}))
	p.check(Count(mvcc.Writer{Batch: p.batch}, changes))
	return res
}

func (p *partition) check(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p *partition) view() *mvcc.At { return mvcc.NewAt(p.batch, p.now) }

func (p *partition) get(n op.Name) mvcc.Record {
	rec, _, err := p.view().Get(n)
	p.check(err)
	return rec
}

func TestOnlyNewLengthMakesVersion(t *testing.T) {
	p := newPartition(t)
	p.apply("grant 7 ann 50 0")
	for _, step := range []struct {
		command string
		rev     uint64
	}{{"renew 7 ann 0", 1}, {"renew 7 ann 50 slack 5", 1}, {"attach 7 key k ann waits", 1}, {"renew 7 ann 60", 2}} {
		before := string(p.get(op.LeaseID(7).Name()).Value)
		p.apply(step.command)
		if rec := p.get(op.LeaseID(7).Name()); rec.Rev != step.rev || string(rec.Value) == before {
			t.Errorf("%s left %+v, want a new value at revision %d", step.command, rec, step.rev)
		}
	}
}

func TestStart(t *testing.T) {
	v := viewtest.New()
	id, user := op.LeaseID(7), []byte(strings.Repeat("u", 100))
	// start calls Start on the stored record and returns the lease's start.
	start := func(clock int64, restart bool) int64 {
		rec, _, _ := v.Get(id.Name())
		value, err := Start(rec.Value, clock, restart)
		if err != nil {
			t.Fatal(err)
		}
		rec.Value = value
		if _, err := v.Put(id.Name(), rec); err != nil {
			t.Fatal(err)
		}
		s, _ := op.DecodeLease(value)
		return s.Started
	}
	viewtest.Exec(t, v, &op.LeaseGrant{ID: id, User: user, TTLMilli: 50}, Run)
	got := []int64{start(10, false), start(20, false), start(30, true)}
	viewtest.Exec(t, v, &op.LeaseRenew{ID: id, Caller: op.Caller{User: user}}, Run)
	got = append(got, start(40, false))
	if want := []int64{10, 10, 30, 40}; !slices.Equal(got, want) {
		t.Errorf("the lease started at %v, want %v", got, want)
	}
}

func TestStartOfShortestRecord(t *testing.T) {
	value, err := Start(op.AppendLease(nil, &op.LeaseState{TTLMilli: 1}), 10, false)
	if s, _ := op.DecodeLease(value); err != nil || s.Started != 10 {
		t.Errorf("got %+v, %v", s, err)
	}
}

func TestDamagedLeaseIsFatal(t *testing.T) {
	v, damaged := viewtest.New(), []byte{0xff}
	if _, err := v.Put(op.LeaseID(7).Name(), mvcc.Record{Type: op.TypeString, Value: damaged}); err != nil {
		t.Fatal(err)
	}
	if _, _, err := Run(v, &op.LeaseGet{ID: 7}); !errors.Is(err, mvcc.ErrDamaged) {
		t.Errorf("LeaseGet: %v", err)
	}
	if _, err := Start(damaged, 1, false); !errors.Is(err, mvcc.ErrDamaged) {
		t.Errorf("Start: %v", err)
	}
}

// A break leaves the records of a holder list. Nothing but the lease deletes an attached one.
func TestUnattachedDeletesStaleHolder(t *testing.T) {
	v, lock := viewtest.New(), []byte("l")
	owner := func(c string) []byte { return []byte(strings.Repeat(c, 3000)) }
	for _, c := range []string{"x", "y"} {
		viewtest.Exec(t, v, &op.LockAcquire{Name: lock, Owner: owner(c), Shared: true, Lease: 7}, runAny)
	}
	viewtest.Exec(t, v, &op.LockBreak{Name: lock, AnyOwner: true}, runAny)
	holder := op.Holder(lock, owner("x"))
	_, before, _ := v.Get(holder)
	res := viewtest.Exec(t, v, &op.LeaseUnattached{ID: 7, Name: holder}, Run)
	if _, after, _ := v.Get(holder); !res.Done || !before || after {
		t.Errorf("unattached: %v; the record existed before: %v, and after: %v", res.Done, before, after)
	}
}

func TestCount(t *testing.T) {
	p := newPartition(t)
	p.apply("grant 7 ann 50 0", "grant 8 ann 50 0")
	for _, step := range []struct {
		commands string
		want     [2]int64
	}{
		{"attach 7 key a ann, attach 7 key b ann, attach 8 key a ann, attach 7 key c ann", [2]int64{3, 1}},
		{"renew 7 ann 60, attach 7 key a ann, attach 8 key b ann", [2]int64{3, 2}},
		{"detach 7 key a, attach 7 key d ann, detach 8 key a", [2]int64{3, 1}},
		{"detach 7 key b, attach 7 key b ann, detach 8 key b", [2]int64{3, 0}},
	} {
		p.apply(strings.Split(step.commands, ",")...)
		got := [2]int64{mvcc.CounterValue(p.get(op.LeaseID(7).Counter())), mvcc.CounterValue(p.get(op.LeaseID(8).Counter()))}
		if got != step.want {
			t.Errorf("after %s the counters are %v, want %v", step.commands, got, step.want)
		}
	}
	for _, step := range []struct {
		ahead int
		want  op.Status
	}{{op.LeaseNamesMax - 3, op.LeaseFull}, {op.LeaseNamesMax - 4, op.OK}} {
		if res := p.apply(fmt.Sprint("attach 7 key e ann ahead ", step.ahead)); res.Status != step.want {
			t.Errorf("with 3 names and %d ahead the status is %d, want %d", step.ahead, res.Status, step.want)
		}
	}
}

// pages returns the names of lease 7 in pages of a limit.
func (p *partition) pages(limit uint32) (pages [][]string) {
	o := &op.LeaseNames{ID: 7, Limit: limit}
	for {
		res, err := Names(p.view(), o)
		p.check(err)
		var page []string
		for _, item := range res.Items {
			page = append(page, string(op.AttachedName(item.Key).Key))
		}
		pages = append(pages, page)
		if res.Done {
			return pages
		}
		o.After = res.Items[len(res.Items)-1].Key
	}
}

func TestNames(t *testing.T) {
	p := newPartition(t)
	p.apply("grant 7 ann 50 0", "grant 70 ann 50 0", "attach 70 key other ann")
	p.apply("attach 7 key a ann", "attach 7 key b ann", "attach 7 key gone ann", "attach 7 hold l x ann")
	p.apply("detach 7 key gone")
	for limit, want := range map[uint32]string{0: "[[a] [b] [l]]", 2: "[[a b] [l]]", 3: "[[a b l]]"} {
		if got := fmt.Sprint(p.pages(limit)); got != want {
			t.Errorf("limit %d: %s, want %s", limit, got, want)
		}
	}
}

func TestNamesEndsPageAtOneMiB(t *testing.T) {
	p := newPartition(t)
	p.apply("grant 7 ann 50 0")
	for i := range 257 {
		p.apply(fmt.Sprintf("attach 7 key %04095d ann", i)) // A byte for the space precedes the key.
	}
	if pages := p.pages(1000); len(pages) != 2 || len(pages[0]) != 256 {
		t.Errorf("%d pages, the first with %d names; want 2 and 256", len(pages), len(pages[0]))
	}
}
