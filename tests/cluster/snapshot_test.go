package cluster

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
)

// A replica that spans several value files is copied to a node. The node is killed during the copy,
// loses power during the next attempt, and again once it has the only replica. It must keep every
// value.
func TestLargeSnapshotUnderFaults(t *testing.T) {
	longtest.SkipUnlessFull(t)
	const mib = 96
	p := launchWith(t, framework.ClusterConfig{Nodes: 2, DiskBytes: 1 << 30, Args: []string{"--replication-factor", "1", "--split-bytes", "0",
		"--memtable-bytes", "33554432", "--log-segment-bytes", "8388608"}})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err, p.Logs())
		}
	}
	fill(t, p, mib)
	want, err := digest(p, 0)
	must(err)
	_, err = p.Do(0, time.Minute, "PARTITION", "MOVE", "1", "FROM", framework.Name(0), "TO", framework.Name(1))
	must(err)
	moved := func() error {
		r, err := p.Do(1, 10*time.Second, "PARTITION", "INFO", "1")
		if err == nil && (r.Field("leader").Text != framework.Name(1) || len(r.Field("members").Parts) != 1) {
			err = fmt.Errorf("it has not moved: %s", r)
		}
		return err
	}
	kill := func(nodes ...int) error { p.Kill(nodes...); return nil }
	for _, fault := range []func(...int) error{kill, p.PowerCut} {
		since := time.Now()
		must(p.Await(2*time.Minute, func() error {
			if moved() == nil {
				t.Skip("the copy has ended before a fault could meet it")
			}
			return makesValueFiles(p.DataDir(1), since)
		}))
		must(fault(1))
		must(p.Start(1))
	}
	must(p.Await(2*time.Minute, moved))
	must(p.PowerCut(1))
	must(p.Start(1))
	var got string
	must(p.Await(time.Minute, func() (err error) { got, err = digest(p, 1); return err }))
	if got != want || !strings.HasPrefix(got, fmt.Sprint(mib<<20, " ")) {
		t.Errorf("it has %s, and had %s", got, want)
	}
}

// makesValueFiles returns nil if the store has written a quarter of the values since the given time.
func makesValueFiles(dir string, since time.Time) error {
	files, _ := filepath.Glob(filepath.Join(dir, "store", "*.val"))
	var bytes int64
	for _, path := range files {
		if f, err := os.Stat(path); err == nil && f.ModTime().After(since) {
			bytes += f.Size()
		}
	}
	if bytes < 24<<20 {
		return fmt.Errorf("the new value files have only %d bytes", bytes)
	}
	return nil
}

// digest hashes the values of all keys, in the order of the key index.
func digest(p *framework.Cluster, node int) (string, error) {
	sum, size := sha256.New(), 0
	for from := ""; ; {
		r, err := p.Do(node, time.Minute, "KRANGE", from, "", "LIMIT", "32")
		if err != nil {
			return "", err
		}
		for _, row := range r.Parts[1].Parts {
			fmt.Fprintln(sum, row.Parts[0].Text, row.Parts[1].Text)
			size += len(row.Parts[1].Text)
		}
		if r.Parts[0].Nil() {
			return fmt.Sprintf("%d bytes with the sum %x", size, sum.Sum(nil)), nil
		}
		from = r.Parts[0].Text + "\x00"
	}
}
