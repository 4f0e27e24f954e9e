package recovery_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/backup/recovery"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
	"kahuna/txn/coord"
)

const accounts = 8

// fixture is a cluster whose clients move money between accounts in different partitions.
type fixture struct {
	*clustertest.Cluster
	t   *testing.T
	dir string
}

func withCluster(t *testing.T, nodes, replication int, test func(f fixture)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, nodes, 4, 1)
		c.Tune = func(_ int, cfg *node.Config) { cfg.Replication, cfg.Log.SegmentBytes = replication, 1<<20 }
		c.OpenAll()
		defer c.Close()
		test(fixture{c, t, dir})
	})
}

func (f fixture) dataDir(i int) string { return filepath.Join(f.dir, fmt.Sprint(i)) }

// transfer runs transactions of both commit paths on node 0 until the returned function is called.
func (f fixture) transfer() (stop func()) {
	c := coord.New(f.Nodes[0].Router(), coord.DefaultOptions())
	ctx, cancel := context.WithCancel(f.t.Context())
	var working sync.WaitGroup
	for client := range 3 {
		working.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				from, to := fmt.Append(nil, "account", (client+i)%accounts), fmt.Append(nil, "account", (client+3*i+1)%accounts)
				ops := []op.Op{&op.Incr{Key: from, Delta: -int64(i + 1)}, &op.Incr{Key: to, Delta: int64(i + 1)}}
				if i%2 == 0 { // A history read needs the snapshot protocol.
					ops = append(ops, &op.History{Key: from, Limit: 1})
				}
				_, _, _ = c.Atomic(ctx, ops, nil) // Any outcome must be atomic.
				time.Sleep(time.Millisecond)
			}
		})
	}
	return func() { cancel(); working.Wait(); c.Close() }
}

// transferBriefly runs some transactions, and waits until all replicas have resolved them.
func (f fixture) transferBriefly() {
	stop := f.transfer()
	time.Sleep(50 * time.Millisecond)
	stop()
	time.Sleep(3 * time.Second)
}

// recovered is the outcome of a recovery.
type recovered struct {
	values   map[string]string
	report   string
	lossless bool
}

func (f fixture) recover(allowMissing bool, dirs ...string) (recovered, error) {
	return f.recoverWith(recovery.Options{Dirs: dirs, AllowMissing: allowMissing})
}

func (f fixture) recoverWith(o recovery.Options) (got recovered, err error) {
	o.Scratch, err = os.MkdirTemp(f.dir, "scratch")
	if err != nil {
		return got, err
	}
	var file bytes.Buffer
	report, err := recovery.Salvage(f.t.Context(), o, &file)
	if err != nil {
		return got, err
	}
	in, err := archive.NewReader(&file, "salvaged", "")
	if err != nil {
		return got, err
	}
	text := strings.Join(report.Lines, "\n")
	got = recovered{map[string]string{}, text, !strings.Contains(text, "may be lost") && !strings.Contains(text, "lost write")}
	return got, in.Contents(func(rows []op.RowVersion) error {
		for _, row := range rows {
			got.values[string(row.Name.Key)] = string(row.Value)
		}
		return nil
	}, nil)
}

func (r recovered) balance() (sum int) {
	for i := range accounts {
		n, _ := strconv.Atoi(r.values[fmt.Sprint("account", i)])
		sum += n
	}
	return sum
}

func (f fixture) recoverWhole(dirs ...string) recovered {
	f.t.Helper()
	got, err := f.recover(false, dirs...)
	if err != nil || got.balance() != 0 || len(got.values) < accounts {
		f.t.Fatalf("recovering %v gives %v with balance %d, %v\n%s", dirs, got.values, got.balance(), err, got.report)
	}
	return got
}

// The followers are cut off in the middle of transactions, with different delays per message.
func TestRecoverFromOneReplica(t *testing.T) {
	longtest.SkipIfShort(t)
	withCluster(t, 3, 3, func(f fixture) {
		f.Net.SetFaults(simnet.Faults{DelayMax: 5 * time.Millisecond})
		stop := f.transfer()
		time.Sleep(700 * time.Millisecond)
		f.Net.Isolate(clustertest.Address(2))
		time.Sleep(2 * time.Second)
		f.Do(0, clustertest.Set("last", "acknowledged"))
		f.Net.Isolate(clustertest.Address(1))
		stop()
		for i := range 3 {
			f.Stop(i)
		}
		for i := range 3 {
			if got := f.recoverWhole(f.dataDir(i)); !strings.Contains(got.report, "may be lost") || i == 2 && got.values["last"] != "" {
				t.Errorf("node %d has %v:\n%s", i, got.values, got.report)
			}
		}
		if got := f.recoverWhole(f.dataDir(2), f.dataDir(1), f.dataDir(0)); got.values["last"] == "" || strings.Contains(got.report, "may be lost") {
			t.Errorf("all nodes together have %v:\n%s", got.values, got.report)
		}
	})
}

// With one replica per partition, an old copy of a node lacks its part of later transactions.
func TestRecoverRangesThatEndAtDifferentTimes(t *testing.T) {
	longtest.SkipIfShort(t)
	withCluster(t, 2, 1, func(f fixture) {
		f.transferBriefly()
		for i := 1; i < accounts; i++ { // Afterwards no part of the accounts balances by chance.
			amount := int64(1) << (20 + i)
			f.Do(0, &op.Incr{Key: []byte("account0"), Delta: -amount}, &op.Incr{Key: fmt.Append(nil, "account", i), Delta: amount})
		}
		f.Do(0, clustertest.Set("early", "x"))
		f.Stop(1)
		old := filepath.Join(f.dir, "old")
		if err := os.CopyFS(old, os.DirFS(f.dataDir(1))); err != nil {
			t.Fatal(err)
		}
		f.Open(1)
		f.WaitReady(1)
		f.WaitPlaced()
		f.transferBriefly()
		child := f.Split(0, 1, nil)
		f.Merge(0, 1, child)
		f.Split(0, 2, nil)
		f.Do(0, clustertest.Set("late", "x"))
		f.Stop(0)
		f.Stop(1)

		if got := f.recoverWhole(f.dataDir(0), old); got.values["early"] == "" || got.values["late"] != "" || !strings.Contains(got.report, "LOST: all writes") {
			t.Errorf("with the old copy: %v\n%s", got.values, got.report)
		}
		if got := f.recoverWhole(old, f.dataDir(0), f.dataDir(1)); got.values["late"] == "" || strings.Contains(got.report, "LOST") {
			t.Errorf("with both copies: %v\n%s", got.values, got.report)
		}
		if _, err := f.recover(false, f.dataDir(0)); !errors.Is(err, recovery.ErrMissing) || !strings.Contains(err.Error(), " on n1") {
			t.Errorf("without node 1: %v", err)
		}
		// This is also the negative control for the balance.
		if got, err := f.recover(true, f.dataDir(0)); err != nil || got.balance() == 0 || !strings.Contains(got.report, "LOST: all of slots") {
			t.Errorf("without node 1, continuing: %v, %v\n%s", got.values, err, got.report)
		}
	})
}

// A node that is killed before its first checkpoint has its partitions only in the log.
func TestRecoverAfterCrash(t *testing.T) {
	withCluster(t, 1, 1, func(f fixture) {
		stop := f.transfer()
		time.Sleep(20 * time.Millisecond)
		stop()
		f.Do(0, clustertest.Set("last", "acknowledged"))
		synctest.Wait()
		crashed := filepath.Join(f.dir, "crashed")
		if err := os.CopyFS(crashed, os.DirFS(f.dataDir(0))); err != nil {
			t.Fatal(err)
		}
		if got := f.recoverWhole(crashed); got.values["last"] == "" {
			t.Errorf("recovered %v:\n%s", got.values, got.report)
		}
	})
}

// One range survives only on a node that stopped early, and the other logs no longer show the
// transactions that it lacks.
func TestRecoverWithoutEvidence(t *testing.T) {
	longtest.SkipIfShort(t)
	withCluster(t, 4, 3, func(f fixture) {
		early := -1
		f.Wait(func() error {
			for _, r := range f.Nodes[0].Router().State().Ranges {
				if f.Nodes[0].Replica(r.ID) == nil {
					early = slices.IndexFunc(f.Nodes, func(n *node.Node) bool { return n.Replica(r.ID) != nil })
					return nil
				}
			}
			return errors.New("node 0 has all partitions")
		})
		f.WaitPlaced()
		f.transferBriefly()
		f.Stop(early)
		time.Sleep(12 * time.Second)
		f.transferBriefly()
		for _, r := range f.Nodes[0].Replicas() {
			if err := errors.Join(r.Group().Compact(), r.Group().CompactPast(r.Group().Status().SnapshotIndex-1)); err != nil {
				t.Fatal(err)
			}
		}
		f.Stop(0)
		if got := f.recoverWhole(f.dataDir(0), f.dataDir(early)); !strings.Contains(got.report, "LOST: all writes") {
			t.Errorf("the report is:\n%s", got.report)
		}
	})
}

// A range without recent writes looks like one whose replica lags, once the other logs are truncated.
func TestRangeThatMayLagNeedsAChoice(t *testing.T) {
	longtest.SkipIfShort(t)
	withCluster(t, 3, 3, func(f fixture) {
		f.WaitPlaced()
		f.transferBriefly()
		for range 5 {
			f.Do(0, clustertest.Set("late", "v"))
		}
		time.Sleep(3 * time.Second)
		f.Stop(1)
		if got := f.recoverWhole(f.dataDir(1)); strings.Contains(got.report, "UNVERIFIED") {
			t.Errorf("with complete logs, the report is:\n%s", got.report)
		}
		for _, r := range f.Nodes[0].Replicas() {
			if err := errors.Join(r.Group().Compact(), r.Group().CompactPast(r.Group().Status().SnapshotIndex-1)); err != nil {
				t.Fatal(err)
			}
		}
		f.Stop(0)
		if _, err := f.recover(false, f.dataDir(0)); !errors.Is(err, recovery.ErrUnverified) {
			t.Errorf("without a choice, the recovery returned %v", err)
		}
		got, err := f.recover(true, f.dataDir(0))
		if err != nil || !strings.Contains(got.report, "UNVERIFIED") || got.values["late"] != "v" {
			t.Errorf("with missing ranges allowed, recovered %v, %v with the report:\n%s", got.values, err, got.report)
		}
		got, err = f.recoverWith(recovery.Options{Dirs: []string{f.dataDir(0)}, WholeTransactions: true})
		if err != nil || strings.Contains(got.report, "UNVERIFIED") || got.values["late"] != "" || got.balance() != 0 {
			t.Errorf("with whole transactions, recovered %v, %v with the report:\n%s", got.values, err, got.report)
		}
	})
}

// The coordinators of three parallel commits have died. One may have replied, one lacks a part, and the
// third has removed an intent after an abort of which the survivors have no other trace.
func TestRecoverStagingTransactions(t *testing.T) {
	withCluster(t, 1, 1, func(f fixture) {
		n := f.Nodes[0]
		stage := func(name string, parts int) (id op.TxnID, anchors []op.Name) {
			id, anchors = clustertest.Now(f.t, n), []op.Name{op.Key([]byte("{a}" + name)), op.Key([]byte("{b}" + name))}
			for i, listed := range [][]op.Name{anchors, nil}[:parts] {
				f.Do(0, &op.Prepare{Ops: []op.Op{clustertest.Set(string(anchors[i].Key), "v")}, Txn: id, Primary: anchors[0],
					Part: &op.Part{Anchors: listed, Deadline: id.Add(2000)}})
			}
			return id, anchors
		}
		stage("whole", 2)
		stage("partial", 1)
		id, anchors := stage("aborted", 2)
		f.Do(0, &op.Resolve{Txn: id, Names: anchors[1:]})
		for _, r := range n.Replicas() {
			f.Do(0, clustertest.Set("{b}later", "v"))
			if err := errors.Join(r.Group().Compact(), r.Group().CompactPast(r.Group().Status().SnapshotIndex-1)); err != nil {
				t.Fatal(err)
			}
		}
		f.Stop(0)
		got, err := f.recover(false, f.dataDir(0))
		delete(got.values, "{b}later")
		if err != nil || fmt.Sprint(got.values) != "map[{a}whole:v {b}whole:v]" {
			t.Errorf("recovered %v, %v with the report:\n%s", got.values, err, got.report)
		}
	})
}
