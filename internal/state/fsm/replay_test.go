package fsm

import (
	"bytes"
	"compress/gzip"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc/storetest"
)

// During an upgrade, replicas of two releases apply the same log. Each file in testdata holds a log
// together with the results and the state that a release computed from it, and this build must compute
// the same. A difference means that a change of the rules lacks a version gate.
//
// tests/compat/release/doc.go has the command that records a log.

// recordedEntry is a log entry and its outcome. A recording is a gzipped gob of a slice of them.
type recordedEntry struct {
	Partition uint32
	Entry     LogEntry
	// Results has the encoded result of each operation.
	Results [][]byte
	// Digest is that of the partition after the entry, as replicas compare it.
	Digest Digest
}

var (
	errResultDiffers = errors.New("the result differs from the recording")
	errStateDiffers  = errors.New("the state differs from the recording")
)

// replayNode is a store with the meta group, partition 1 and the partitions that the log splits off.
type replayNode struct {
	t        *testing.T
	store    *storage.Store
	machines map[uint32]*Machine
}

func newReplayNode(t *testing.T) *replayNode {
	storetest.AllowLargeBatches(t)
	store := newReplica(t, op.Position{}, op.Position{}).store
	if err := Create(store, Meta, op.Position{}, op.Position{}); err != nil {
		t.Fatal(err)
	}
	return &replayNode{t: t, store: store, machines: map[uint32]*Machine{}}
}

func (n *replayNode) machine(id uint32) *Machine {
	if n.machines[id] == nil {
		m, err := Open(n.store, id)
		if err != nil {
			n.t.Fatal(err)
		}
		n.machines[id] = m
	}
	return n.machines[id]
}

// apply applies an entry to a partition and returns the outcome.
func (n *replayNode) apply(id uint32, e LogEntry) recordedEntry {
	m := n.machine(id)
	results, err := m.Apply([]LogEntry{e})
	if err != nil {
		n.t.Fatal(err)
	}
	applied := recordedEntry{Partition: id, Entry: e}
	for i := range results[0] {
		applied.Results = append(applied.Results, op.AppendResult(nil, &results[0][i]))
	}
	state := ChecksumSnapshot{Index: e.Index, machine: m, snap: n.store.Snapshot()}
	defer state.Close()
	applied.Digest, err = state.Digest(func(int) error { return nil })
	if err != nil {
		n.t.Fatal(err)
	}
	return applied
}

func (r *recordedEntry) String() string {
	return fmt.Sprintf("partition %d, entry %d", r.Partition, r.Entry.Index)
}

func (r *recordedEntry) decode(t *testing.T) Entry {
	e, err := DecodeEntry(r.Entry.Data)
	if err != nil {
		t.Fatalf("%s: %v", r, err)
	}
	return e
}

func (r *recordedEntry) result(t *testing.T, i int) op.Result {
	res, _, err := op.DecodeResult(r.Results[i])
	if err != nil {
		t.Fatalf("%s, result %d: %v", r, i, err)
	}
	return res
}

// replayLog applies a recording to a new store and returns the first difference.
func replayLog(t *testing.T, log []recordedEntry) error {
	n := newReplayNode(t)
	for _, want := range log {
		got := n.apply(want.Partition, want.Entry)
		version := n.machine(want.Partition).Version()
		var kinds []string
		for i, o := range slices.Concat(want.decode(t).Batches...) {
			if !bytes.Equal(got.Results[i], want.Results[i]) {
				return fmt.Errorf("%s: %w at cluster version %s\noperation %d: %T%+v\n got %+v\nwant %+v",
					&want, errResultDiffers, version, i, o, o, got.result(t, i), want.result(t, i))
			}
			kinds = append(kinds, o.Kind().Info().Name)
		}
		if got.Digest != want.Digest {
			return fmt.Errorf("%s: %w at cluster version %s, after %v", &want, errStateDiffers, version, kinds)
		}
	}
	return nil
}

func recordingPath(v op.ClusterVersion) string {
	return filepath.Join("testdata", fmt.Sprintf("log-v%s.gob.gz", v))
}

// loadRecording reads the log of the release whose newest cluster version is v.
func loadRecording(t *testing.T, v op.ClusterVersion) (log []recordedEntry) {
	data, err := os.ReadFile(recordingPath(v))
	if err != nil {
		t.Fatalf("%v; record the log as tests/compat/release/doc.go describes", err)
	}
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	if err := gob.NewDecoder(r).Decode(&log); err != nil {
		t.Fatal(err)
	}
	return log
}

// Each cluster version from firstRecorded to lastRecorded has a recording of the release that introduced it.
const (
	firstRecorded = op.V7
	lastRecorded  = max(op.V10, op.Newest-1)
)

func TestReplayOfReleasedLogs(t *testing.T) {
	for v := firstRecorded; v <= lastRecorded; v++ {
		t.Run(v.String(), func(t *testing.T) {
			log := loadRecording(t, v)
			checkCoverage(t, log, v)
			if err := replayLog(t, log); err != nil {
				t.Errorf("%v\nApply the changed rule only from a new cluster version on.", err)
			}
		})
	}
}

// The replay names the entry that has another result or only stores another value, and the coverage
// check names what a log lacks.
func TestReplayFindsDifferences(t *testing.T) {
	for want, change := range map[error]func(*op.MetaPut){
		errResultDiffers: func(o *op.MetaPut) { o.IfVersion++ },
		errStateDiffers:  func(o *op.MetaPut) { o.Value = nil },
	} {
		log := loadRecording(t, firstRecorded)
		changed := &log[slices.IndexFunc(log, func(r recordedEntry) bool { return r.Partition == Meta })]
		e := changed.decode(t)
		change(e.Batches[0][0].(*op.MetaPut))
		changed.Entry.Data = AppendEntry(nil, &e)
		if err := replayLog(t, log); !errors.Is(err, want) || !strings.HasPrefix(err.Error(), changed.String()+":") {
			t.Errorf("got %v, want %s: %v", err, changed, want)
		}
	}
	metaOnly := slices.DeleteFunc(loadRecording(t, firstRecorded), func(r recordedEntry) bool { return r.Partition != Meta })
	gaps := coverageGaps(t, metaOnly, firstRecorded)
	for gap, want := range map[string]bool{"Set": true, fmt.Sprint("status ", op.Conflict): true, "MetaPut": false} {
		if slices.Contains(gaps, gap) != want {
			t.Errorf("%s is reported as missing: %t, want %t", gap, !want, want)
		}
	}
}

// unloggedKinds are the reads that only a leader or a storage snapshot serves. Other reads enter the
// log when they follow a write in a request batch.
var unloggedKinds = []op.Kind{
	op.KindChanges, op.KindExport, op.KindExportVersions, op.KindUsage, op.KindLockHistory, op.KindLockQueue,
	op.KindKeyLatch, op.KindPessimisticLock, op.KindWriterTurn,
}

// introduced has the versions of the kinds that need no MinVersion any more, but that older recordings lack.
var introduced = map[op.Kind]op.ClusterVersion{op.KindGuard: op.V9, op.KindStringLength: op.V10, op.KindStringRange: op.V10}

// loggedKinds returns the kinds that a log can contain at a cluster version.
func loggedKinds(v op.ClusterVersion) (kinds []op.Kind) {
	for i := range 256 {
		k := op.Kind(i)
		exists := k.Info().Name != "" && max(k.Info().MinVersion, introduced[k]) <= v
		if exists && !slices.Contains(unloggedKinds, k) {
			kinds = append(kinds, k)
		}
	}
	return kinds
}

// requiredStatuses must each occur at both cluster versions of a recording. CollectionFull is
// absent because it needs too much data.
var requiredStatuses = []op.Status{
	op.Moved, op.Blocked, op.Again, op.Barred, op.WrongType, op.NotInteger, op.NotFloat, op.Overflow, op.NotFinite,
	op.TooLarge, op.Exists, op.NotFound, op.Exhausted, op.IdemMismatch, op.WrongDirection, op.OutOfBounds, op.Mismatch,
	op.Collected, op.Conflict, op.Aborted, op.BadSettings, op.Unsupported, op.Unknown, op.LeaseEnded, op.LeaseDenied,
	op.LeaseFull, op.ReadLimit, op.Oversized, op.NoGroup, op.IDTooLow, op.IDBelowDeleted,
}

// succeeded reports whether a write has taken effect, or a read has found something.
func succeeded(o op.Op, res *op.Result) bool {
	switch o := o.(type) {
	case *op.Reject:
		return res.Status == o.Status
	case *op.BufferedWrite:
		return res.Status == op.OK
	case *op.LeaseEnd:
		return res.TS != 0
	case *op.DecideTxn:
		return res.Found && res.Txn.Status.Final()
	case *op.SafePoint, *op.Pipeline:
		return res.TS != 0
	}
	if o.ReadOnly() {
		return res.Status == op.OK && !bytes.Equal(op.AppendResult(nil, res), op.AppendResult(nil, &op.Result{}))
	}
	return res.Status == op.OK && (res.Done || res.Int > 0)
}

// coverageGaps returns the kinds that never succeed, and the statuses that never occur, in the entries
// of a cluster version.
func coverageGaps(t *testing.T, log []recordedEntry, v op.ClusterVersion) (gaps []string) {
	var successes, seen [256]bool
	var count func(op.Op, op.Result)
	count = func(o op.Op, res op.Result) {
		seen[res.Status] = true
		if succeeded(o, &res) {
			successes[o.Kind()] = true
		}
		if m := op.MultiOf(o); m != nil && res.Done && len(res.Sub) > 0 {
			for i, sub := range m.Ops {
				count(sub, res.Sub[i])
			}
		}
	}
	for _, r := range log {
		if e := r.decode(t); e.Version == v {
			for i, o := range slices.Concat(e.Batches...) {
				count(o, r.result(t, i))
			}
		}
	}
	for _, k := range loggedKinds(v) {
		if !successes[k] {
			gaps = append(gaps, k.Info().Name)
		}
	}
	for _, s := range requiredStatuses {
		if !seen[s] {
			gaps = append(gaps, fmt.Sprint("status ", s))
		}
	}
	return gaps
}

// checkCoverage checks the two cluster versions that a release serves.
func checkCoverage(t *testing.T, log []recordedEntry, newest op.ClusterVersion) {
	for v := newest - 1; v <= newest; v++ {
		if gaps := coverageGaps(t, log, v); len(gaps) > 0 {
			t.Errorf("at cluster version %s, the log lacks %q; set MinVersion of a new kind, or extend the recorder", v, gaps)
		}
	}
}
