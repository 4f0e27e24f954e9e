package fsm

import (
	"bytes"
	"compress/gzip"
	"encoding/gob"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

var recordDir = flag.String("record", "", "write this build's log to testdata in this `directory`")

// TestRecordLog generates a log for the cluster versions that this build serves. It also runs without
// -record, so that the recorder covers a new kind before its release.
func TestRecordLog(t *testing.T) {
	longtest.SkipIfShort(t)
	log := recordLog(t)
	checkCoverage(t, log, op.Newest)
	if *recordDir == "" || t.Failed() {
		return
	}
	var data bytes.Buffer
	w := gzip.NewWriter(&data)
	if err := errors.Join(gob.NewEncoder(w).Encode(log), w.Close()); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(*recordDir, recordingPath(op.Newest)), data.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}

// logRecorder generates log entries, applies them and keeps the outcomes.
type logRecorder struct {
	*replayNode
	load
	log     []recordedEntry
	version op.ClusterVersion // of the next entry
	term    uint64
	clock   op.Timestamp // above the timestamps of all entries
	kinds   []op.Kind    // those that the random entries contain
	subject opSubject
}

// The partitions of a recording. The scripted operations have their own, which owns the hash tag {a},
// so that their outcome does not depend on the random ones.
const (
	randomPartition   = 1
	scriptedPartition = 2
)

func recordLog(t *testing.T) []recordedEntry {
	r := &logRecorder{replayNode: newReplayNode(t), version: op.Oldest, term: testTerm, clock: 1 << 20}
	r.load = load{r: rand.New(rand.NewPCG(1, 1)), now: func() op.Timestamp { return r.clock }}
	r.begin(op.Key(r.key()))
	r.split(scriptedPartition, loadEnd)
	r.propose(Meta, &op.MetaPut{Key: []byte("key"), Value: []byte("value")})
	r.recordVersion(3)

	// One partition is frozen during the upgrade, so the merge upgrades it.
	r.split(4, op.Position{Slot: 7000})
	r.freeze(4)
	r.version = op.Newest
	r.propose(4, &op.Checksum{})
	r.merge(4)
	r.recordVersion(5)

	// A leader that has not heard of the upgrade does not bring back the old rules.
	r.version = op.Oldest
	r.scriptConflict()
	return r.log
}

// recordVersion records every kind at the current version. child is an unused partition ID.
func (r *logRecorder) recordVersion(child uint32) {
	r.kinds = slices.DeleteFunc(loggedKinds(r.version), func(k op.Kind) bool {
		scripted := []op.Kind{op.KindResolve, op.KindBeginFlush, op.KindLockImport, op.KindBufferedWrite, op.KindLeaseEnd}
		return k.Info().Flags&op.Admin != 0 || slices.Contains(scripted, k)
	})
	r.randomRounds(24)
	r.split(child, op.Position{Slot: 7000})
	r.term++
	r.randomRounds(3)
	attempt := r.freeze(child)
	r.propose(randomPartition, &op.Fence{Epoch: attempt})
	r.propose(child, &op.Unfreeze{By: randomPartition, Left: attempt, Epoch: r.machine(child).Epoch()})
	r.freeze(child)
	r.merge(child)
	r.randomRounds(3)

	r.scriptFlush()
	r.scriptDeduplication()
	r.scriptTransactions()
	r.scriptLocksAndLeases()
	if r.version >= op.V11 {
		r.scriptSingleEntries()
	}
	r.scriptCollections()
	r.scriptStreams()
	r.scriptNumbers()
	r.scriptLimits()
}

// append records an entry, and advances the clock by a millisecond.
func (r *logRecorder) append(id uint32, e Entry) *recordedEntry {
	e.Version = r.version
	e.First = r.clock + 1
	e.ServedMilli = int64(len(r.log))
	r.clock = r.clock.Add(1)
	le := LogEntry{Index: r.machine(id).Applied() + 1, Term: r.term, Data: AppendEntry(nil, &e), Members: three, Member: true}
	r.log = append(r.log, r.apply(id, le))
	return &r.log[len(r.log)-1]
}

// propose records an entry with a request batch for each operation, and returns the last result. The
// entry has a request id, so its results become part of the state.
func (r *logRecorder) propose(id uint32, ops ...op.Op) op.Result {
	e := Entry{Term: r.term, RequestIDs: []RequestID{{Batches: len(ops), Incarnation: 1, Seq: uint64(len(r.log) + 1)}}}
	for _, o := range ops {
		e.Batches = append(e.Batches, RequestBatch{o})
	}
	return r.append(id, e).result(r.t, len(ops)-1)
}

// route returns the partition that owns an operation, or one that refuses it.
func (r *logRecorder) route(o op.Op) uint32 {
	for _, id := range slices.Sorted(maps.Keys(r.machines)) {
		if s := r.machine(id).State(); id != scriptedPartition && owns(id, &s, o) {
			return id
		}
	}
	return randomPartition
}

// proposeAll records an entry in each partition that owns some of the operations.
func (r *logRecorder) proposeAll(ops []op.Op) {
	routed := map[uint32][]op.Op{}
	for _, o := range ops {
		id := r.route(o)
		routed[id] = append(routed[id], o)
	}
	for _, id := range slices.Sorted(maps.Keys(routed)) {
		r.propose(id, routed[id]...)
	}
}

func (r *logRecorder) read(o op.Op) op.Result {
	snap := r.store.Snapshot()
	defer snap.Close()
	res, err := r.machine(r.route(o)).Read(snap, r.clock, o)
	if err != nil {
		r.t.Fatal(err)
	}
	return res
}

// randomRounds records, in each round, one operation of every kind and some from load.any, in random order.
func (r *logRecorder) randomRounds(rounds int) {
	for range rounds {
		r.r.Shuffle(len(r.kinds), func(i, j int) { r.kinds[i], r.kinds[j] = r.kinds[j], r.kinds[i] })
		for kinds := range slices.Chunk(r.kinds, 24) {
			var ops []op.Op
			for i, k := range kinds {
				ops = append(ops, r.generate(k))
				if i%3 == 0 {
					ops = append(ops, r.any())
				}
			}
			// A Resolve from load.any omits the pages of a collection, and large values slow every later digest.
			ops = slices.DeleteFunc(ops, func(o op.Op) bool {
				return o.Kind() == op.KindResolve || op.Size(o) > 16<<10 || op.MinVersion(o) > r.version
			})
			r.proposeAll(append(r.resolutions(), ops...))
		}
	}
}

// resolutions returns the operations that resolve all intents. Two thirds of the transactions commit.
func (r *logRecorder) resolutions() (ops []op.Op) {
	snap := r.store.Snapshot()
	defer snap.Close()
	for _, space := range op.DataSpaces {
		err := mvcc.Intents(snap, space, op.Position{}, func(i op.Intent) (bool, error) {
			ops = append(ops, &op.Resolve{Txn: i.Txn, Names: []op.Name{i.Name.Clone()}, Committed: i.Txn%3 != 0, At: r.clock})
			return true, nil
		})
		if err != nil {
			r.t.Fatal(err)
		}
	}
	return ops
}

func (r *logRecorder) split(child uint32, at op.Position) {
	r.propose(randomPartition, &op.Split{Child: child, At: at, Epoch: r.machine(randomPartition).Epoch()})
	for _, id := range []uint32{randomPartition, child} {
		o, err := r.machine(id).Recount()
		if err != nil {
			r.t.Fatal(err)
		}
		r.propose(id, o, &op.Checksum{})
	}
}

// freeze freezes a child for a merge, and returns the epoch that identifies the attempt.
func (r *logRecorder) freeze(child uint32) uint64 {
	left := r.machine(randomPartition).State()
	r.propose(child, &op.Freeze{By: randomPartition, Left: left.Epoch, From: left.To, Epoch: r.machine(child).Epoch()})
	return left.Epoch
}

// merge proposes a Merge twice. The partition refuses the second one.
func (r *logRecorder) merge(child uint32) {
	o := &op.Merge{Right: child, Epoch: r.machine(randomPartition).Epoch(), Members: idsOf(three)}
	r.propose(randomPartition, o, o)
	delete(r.machines, child)
}

// The scripts reach the states that random operations reach rarely or never.

func (r *logRecorder) script(ops ...op.Op) op.Result { return r.propose(scriptedPartition, ops...) }

func (r *logRecorder) scriptedKey(name string) []byte {
	return fmt.Appendf(nil, "{a}%s%s", name, r.version)
}

// scriptFlush flushes the keys of the previous version's scripts, and collects their history.
func (r *logRecorder) scriptFlush() {
	key := r.scriptedKey("flushed")
	r.script(&op.Set{Key: key}, &op.BeginFlush{From: loadEnd, Databases: 1}, &op.Get{Key: key})
	snap := r.store.Snapshot()
	defer snap.Close()
	s := r.machine(scriptedPartition).State()
	deletes, _, err := HiddenKeys(snap, &s, nil)
	if err != nil {
		r.t.Fatal(err)
	}
	r.script(append(deletes, &op.EndFlush{UpTo: r.clock})...)
	r.script(&op.SafePoint{At: r.clock}, &op.Collect{Space: op.SpaceKey, From: loadEnd}, &op.Collect{Space: op.SpacePage, From: loadEnd})
}

// scriptDeduplication records a request, its retry, an older request and an entry from another term.
func (r *logRecorder) scriptDeduplication() {
	key := r.scriptedKey("counter")
	batches := []RequestBatch{{&op.Incr{Key: key, Delta: 1}, get("elsewhere{b}"), &op.Get{Key: key}}}
	incarnation := r.clock
	for _, seq := range []uint64{2, 2, 1} {
		ids := []RequestID{{Batches: 1, Incarnation: incarnation, Seq: seq}}
		r.append(scriptedPartition, Entry{Term: r.term, Batches: batches, RequestIDs: ids})
	}
	r.append(scriptedPartition, Entry{Term: r.term - 1, Batches: batches})
	request := op.RequestID{Incarnation: incarnation, Slot: 1, Seq: 1}
	effects := &op.Effects{Request: request, Reply: key, Writes: []op.Write{{Name: op.Key(key), Type: op.TypeString}}}
	r.script(effects, effects, &op.CancelRequest{Request: request})
}

// scriptConflict records a prewrite of a key that has changed since the transaction began.
func (r *logRecorder) scriptConflict() {
	name := op.Key(r.scriptedKey("conflict"))
	r.script(&op.Set{Key: name.Key}, &op.Prewrite{Txn: r.clock, Primary: name, Writes: []op.Write{{Name: name, Deleted: true}}})
}

func (r *logRecorder) scriptTransactions() {
	r.scriptConflict()
	name := op.Key(r.scriptedKey("txn"))
	names := []op.Name{name}

	// A two-phase commit.
	id := r.clock
	prewrite := op.Prewrite{Txn: id, Primary: name, AtPrimary: true, Deadline: id.Add(50), Names: names,
		Writes: []op.Write{{Name: name, Type: op.TypeString, Value: []byte("1")}}}
	r.script(&op.PrewriteSince{Prewrite: prewrite, Snapshot: id}, &op.FindIntents{Txn: id, From: loadEnd}, &op.PushTxn{Txn: id, Primary: name})
	r.script(&op.CommitRecord{Txn: id, Primary: name, At: r.clock}, &op.Resolve{Txn: id, Names: names, Committed: true, At: r.clock},
		&op.DeleteRecord{Txn: id, Primary: name})
	validate := op.ValidateReads{Txn: r.clock, At: r.clock, Scans: []op.ScannedRange{{Space: op.SpaceKey, From: loadEnd}}}
	r.script(&validate, &op.ValidateReadsSince{ValidateReads: validate, Snapshot: r.clock})

	// A parallel commit of a pipeline.
	id = r.clock
	incr := &op.Incr{Key: name.Key, Delta: 1}
	pipeline := op.Multi{Ops: []op.Op{incr, incr, &op.Pipeline{Name: name, Behind: []uint32{1, 0}}}}
	r.script(&op.Prepare{Multi: pipeline, Txn: id, Primary: name, Part: &op.Part{Anchors: names, Deadline: id.Add(50), Commands: 2}})
	r.script(&op.DecideTxn{Txn: id, Primary: name, At: r.clock, Names: names}, &op.Resolve{Txn: id, Names: names, Committed: true, At: r.clock},
		&op.Multi{Ops: []op.Op{incr}, Watches: []op.ReadVersion{{Name: name}}})

	// The record of an aborted interactive transaction.
	primary := op.Name{Space: op.SpaceTxn, Key: name.Key}
	r.script(&op.PushTxn{Txn: id, Primary: primary, Abort: true}, &op.DeleteOldRecords{Primary: primary, Before: r.clock, Limit: 1})
}

func (r *logRecorder) scriptLocksAndLeases() {
	name, owner := r.scriptedKey("lock"), []byte("owner")
	r.script(&op.LockRelease{Name: name, Owner: owner}, &op.LockAcquire{Name: name, Owner: owner, TTLMilli: 50, Since: r.clock})
	r.script(&op.LockImport{Name: name, Owner: owner, Token: r.clock, TTLMilli: 50, Shared: true})

	// Long owners move the holds into a holder list.
	var token op.Timestamp
	for i := range byte(5) {
		owner = bytes.Repeat([]byte{'a' + i}, 1500)
		token = op.Timestamp(r.script(&op.LockAcquire{Name: name, Owner: owner, TTLMilli: 4, Shared: true}).Int)
	}
	// The hold is checked while it is valid, under an intent, and after its time has run out.
	held, id := &op.LockHeld{Name: name, Token: token}, r.clock
	extend := &op.LockExtend{Name: name, Owner: owner, TTLMilli: 50}
	breakOther := &op.LockBreak{Name: name, Owner: []byte("owner")}
	r.script(held, &op.Prepare{Ops: []op.Op{breakOther}, Txn: id, Primary: op.Lock(name)}, held)
	r.script(r.resolutions()...)
	for range 4 {
		r.script(held)
	}
	r.script(&op.LockExpire{Name: name, Owner: owner, Granted: token}, extend, &op.LockBreak{Name: name, AnyOwner: true})

	lease := op.LeaseID(r.clock)
	for !r.machine(scriptedPartition).Owns(lease.Name().Key) {
		lease++
	}
	key, hold := op.Member{ID: lease, Name: op.Key(name)}, op.Member{ID: lease, Name: op.Holder(name, owner)}
	acquire := &op.LockAcquire{Name: name, Owner: owner, Lease: lease}
	r.script(&op.LeaseGrant{ID: lease, TTLMilli: 50}, &op.LeaseHeld{ID: lease}, &op.LeaseGet{ID: lease, Caller: op.Caller{User: name}},
		&op.Multi{Ops: []op.Op{&op.LeaseAttach{Member: key}, &op.Set{Key: name, Lease: lease}}},
		&op.Multi{Ops: []op.Op{&op.LeaseAttach{Member: hold, Waits: true}, acquire}}, (*op.LockRenew)(acquire),
		&op.LeaseAttach{ID: lease, Name: op.Key(owner), Ahead: op.LeaseNamesMax})
	r.script(&op.Multi{Ops: []op.Op{&op.Guard{At: name, Since: 1, Cells: []op.Cell{2}}, &op.LeaseHeld{ID: lease}}})
	r.script(&op.LeaseRenew{ID: lease, Rebind: true}, &op.LeaseHeld{ID: lease}, &op.LeaseAttached{Member: key}, &op.LeaseNames{ID: lease, Limit: 9})
	r.script(&op.LeaseSeal{ID: lease}, &op.LeaseAttach{Member: key},
		&op.LeaseRelease{Member: key}, &op.LeaseRelease{Member: hold, Cause: op.EndRevoke},
		&op.LeaseDetach{Member: key}, &op.LeaseDetach{Member: hold}, &op.LeaseDelete{ID: lease})
}

// scriptSingleEntries records the extension of a record, a commit in one entry, and the end of a lease, first with an outdated list.
func (r *logRecorder) scriptSingleEntries() {
	name := op.Key(r.scriptedKey("entry"))
	r.script(append(r.resolutions(), &op.Get{Key: name.Key})...)
	primary, id := op.Name{Space: op.SpaceTxn, Key: name.Key}, r.clock
	r.script(&op.Prewrite{Txn: id, Primary: primary, AtPrimary: true, Deadline: id.Add(5)},
		&op.ExtendTxn{Txn: id, Primary: primary, Milli: 50, Limit: id.Add(20)})
	write := &op.BufferedWrite{Write: op.Write{Name: name, Type: op.TypeString, Value: []byte("1")}}
	commit := &op.CommitMulti{Ops: []op.Op{write}, Watches: []op.ReadVersion{{Name: name}}, Txn: r.clock, Primary: primary, Deadline: r.clock.Add(50)}
	r.script(commit, commit)

	for _, names := range [][]op.Name{nil, {name}} {
		lease := op.LeaseID(r.clock)
		for !r.machine(scriptedPartition).Owns(lease.Name().Key) {
			lease++
		}
		r.script(&op.LeaseGrant{ID: lease, TTLMilli: 50}, &op.LeaseAttach{ID: lease, Name: name}, &op.Set{Key: name.Key, Lease: lease},
			&op.LeaseSeal{ID: lease, Binding: new(op.Timestamp(1))})
		r.script(op.NewLeaseEnd(&op.LeaseSeal{ID: lease}, names))
	}
}

// scriptCollections grows a collection of each type to several pages, and shrinks it again.
func (r *logRecorder) scriptCollections() {
	var elements [][]byte
	var fields []op.Field
	var scored []op.Scored
	for i := range 80 {
		e := fmt.Appendf(nil, "%0100d", i)
		elements = append(elements, e)
		fields = append(fields, op.Field{Name: e, Value: e})
		scored = append(scored, op.Scored{Member: e, Score: float64(i % 7)})
	}
	hash, list, members, ranked := r.scriptedKey("hash"), r.scriptedKey("list"), r.scriptedKey("set"), r.scriptedKey("sorted")
	r.script(&op.HashSet{Key: hash, Fields: fields, MaxBytes: 1 << 20}, &op.ListPush{Key: list, Elements: elements},
		&op.SetAdd{Key: members, Members: elements}, &op.SortedAdd{Key: ranked, Members: scored}, &op.Dump{Key: list, MaxBytes: 1})
	dump := r.script(&op.Dump{Key: list, MaxBytes: 1 << 20})
	r.script(&op.Restore{Key: r.scriptedKey("copy"), Type: op.TypeList, Value: dump.Value})
	r.script(&op.ListInsert{Key: list, Pivot: elements[40], Element: list}, &op.ListSet{Key: list, Index: -30, Element: list},
		&op.ListFind{Key: list, Element: list, Rank: -1}, &op.ListRemove{Key: list, Element: list}, &op.ListTrim{Key: list, Start: 30, Stop: -30})
	r.script(&op.HashDelete{Key: hash, Fields: elements[5:]}, &op.SetPop{Key: members, Count: 60, Seed: 1},
		&op.SortedRemoveRange{Key: ranked, Range: op.Range{Min: op.Bound{Rank: 10}, Max: op.Bound{Rank: -10}}})
}

func (r *logRecorder) scriptStreams() {
	key, group, first, second := r.scriptedKey("stream"), []byte("group"), []byte("first"), []byte("second")
	ids := []op.StreamID{{Milli: uint64(r.clock.UnixMilli())}, {Milli: uint64(r.clock.UnixMilli()), Seq: 39}}
	add := &op.StreamAdd{Key: key, Fields: [][]byte{key, make([]byte, 200)}}
	r.script(slices.Repeat([]op.Op{add}, 40)...)
	r.script(&op.GroupCreate{Key: key, Group: group}, &op.GroupProbe{Key: key, Group: group},
		&op.ConsumerCreate{Key: key, Group: group, Consumer: first}, &op.GroupRead{Key: key, Group: group, Consumer: first, Count: 40})
	r.script(&op.GroupClaim{Key: key, Group: group, Consumer: second, IDs: ids}, &op.StreamDelete{Key: key, IDs: ids},
		&op.GroupAutoClaim{Key: key, Group: group, Consumer: second, Count: 5}, &op.GroupAck{Key: key, Group: group, IDs: ids},
		&op.GroupPending{Key: key, Group: group, Last: ids[1], Count: 9}, &op.StreamInfo{Key: key, Full: true, Count: 3})
	r.script(&op.StreamSetID{Key: key, ID: ids[0], EntriesAdded: 40}, &op.StreamSetID{Key: key, ID: ids[1], EntriesAdded: 50},
		&op.ConsumerDelete{Key: key, Group: group, Consumer: first}, &op.StreamTrim{Key: key, Trim: op.Trim{By: op.TrimByLength, MaxLen: 3}},
		&op.GroupDestroy{Key: key, Group: group})
}

// scriptNumbers takes counters and a sequence to their bounds.
func (r *logRecorder) scriptNumbers() {
	key := r.scriptedKey("number")
	incr := &op.Incr{Key: key, Delta: math.MaxInt64}
	r.script(incr, incr, &op.IncrFloat{Key: key, Delta: math.Inf(1)}, &op.HistoryBefore{Key: key, Limit: 1, Before: 2})
	r.script(&op.SeqCreate{Name: key, Start: 1, Step: 1, Min: 1, Max: 3},
		&op.SeqNext{Name: key, Count: 3, Idem: key, IdemMilli: 50}, &op.SeqNext{Name: key, Count: 1, Idem: key, IdemMilli: 50},
		&op.SeqNext{Name: key, Count: 1}, &op.SeqSet{Name: key, Value: 1}, &op.SeqSet{Name: key, Value: 9},
		&op.SeqAlter{Name: key, Cycle: new(true)}, &op.SeqNext{Name: key, Count: 1})
}

// scriptLimits exhausts the limits of an entry, so that the results show what the operations cost.
func (r *logRecorder) scriptLimits() {
	key := r.scriptedKey("large")
	r.script(&op.ListPush{Key: key, Elements: slices.Repeat([][]byte{make([]byte, 520)}, 3000)})
	r.script(&op.SetRange{Key: key, Offset: 256 << 10, Value: key, MaxBytes: 1 << 20})
	// The read is free if the Set has loaded the value.
	readBit := &op.BitFieldRead{Key: key, Accesses: []op.BitAccess{{Width: 1}}}
	r.script(slices.Repeat([]op.Op{&op.Multi{Ops: []op.Op{&op.Set{Key: key, Cond: op.IfNone}, readBit}}}, 100)...)
	r.script(slices.Repeat([]op.Op{&op.Set{Key: key, Value: make([]byte, 128<<10), NoRev: true}}, 37)...)
	list := r.scriptedKey("copy") // from scriptCollections
	r.script(slices.Repeat([]op.Op{&op.ListFind{Key: list, Element: key, Rank: 1}}, 1000)...)
	r.script(&op.SetRange{Key: key, Offset: EntryWriteBytesMax, Value: key, MaxBytes: 2 * EntryWriteBytesMax}, &op.Set{Key: key})
}
