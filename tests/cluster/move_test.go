package cluster

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

var (
	moveFlag      = flag.Int("move-mib", 0, "size of the partition that TestMove moves, in MiB; 0 skips it")
	moveRateFlag  = flag.Int("move-rate-mib", 32, "snapshot rate limit of TestMove's nodes, in MiB per second")
	moveDirFlag   = flag.String("move-dir", "", "data directory of TestMove, on the disk to measure (default: the temporary directory)")
	moveValueFlag = flag.Int("move-value-bytes", 64<<10, "size of TestMove's values")
	movesFlag     = flag.Int("moves", 3, "number of moves that TestMove measures without load")
)

// TestMove measures how fast a replica is copied to another node, compared with the disk and
// loopback bandwidth, and how much throughput 50 clients keep meanwhile. It asserts nothing.
func TestMove(t *testing.T) {
	if *moveFlag == 0 {
		t.Skip("-move-mib says how much to move")
	}
	dir := cmp.Or(*moveDirFlag, os.TempDir())
	p := launchIn(t, dir, 3, "--partitions", "2", "--replication-factor", "2", "--split-bytes", "0", "--merge-after-ms", "0",
		"--copy-bytes-per-second", fmt.Sprint(*moveRateFlag<<20))
	began := time.Now()
	fill(t, p, *moveFlag)
	t.Logf("%d MiB were written by clients in %v", *moveFlag, time.Since(began).Round(time.Millisecond))
	var took time.Duration
	for range *movesFlag {
		time.Sleep(10 * time.Second) // let the stores finish their background work
		disk, loopback := diskRate(t, dir, *moveFlag), loopbackRate(t, *moveFlag)
		took = move(t, p)
		rate := float64(*moveFlag) / took.Seconds()
		t.Logf("moved in %v, %.0f MiB/s: %.2f of the slower of the disk (%.0f MiB/s, written and synced) and the loopback interface (%.0f MiB/s)",
			took.Round(time.Millisecond), rate, rate/min(disk, loopback), disk, loopback)
	}

	w := newSplitWriters(t, p, func(i int) string { return fmt.Sprint("load", i) })
	defer w.stop()
	time.Sleep(2 * time.Second)
	before := w.rate(func() { time.Sleep(10 * time.Second) })
	meanwhile := w.rate(func() { took = move(t, p) })
	after := w.rate(func() { time.Sleep(10 * time.Second) })
	t.Logf("under load it took %v: %.0f writes/s before, %.0f meanwhile (%.2f), %.0f after", took.Round(time.Millisecond), before, meanwhile, meanwhile/before, after)
}

// fill writes incompressible values to the first partition through all nodes.
func fill(t *testing.T, p *framework.Cluster, mib int) {
	t.Helper()
	const writers = 6
	members := p.Members()
	var writing sync.WaitGroup
	for w := range writers {
		c, err := wire.Dial(p.Addr(members[w%len(members)], framework.ClientPort), time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		writing.Go(func() {
			defer c.Close()
			noise := rand.NewChaCha8([32]byte{byte(w)})
			value := make([]byte, *moveValueFlag)
			together := max(1, 64<<10/len(value))
			for i := w; i < mib<<20/len(value)/together; i += writers {
				command, tag := []string{"MSET"}, lowKey(i)
				for j := range together {
					noise.Read(value)
					command = append(command, fmt.Sprintf("{%s}%d", tag, j), string(value))
				}
				// a slow disk makes some writes uncertain; repeating them is harmless
				for done := false; !done; {
					r, err := c.Do(command...)
					if err != nil {
						t.Error(err)
						return
					}
					done = r.Err() == ""
				}
			}
		})
	}
	writing.Wait()
	if t.Failed() {
		t.Fatal(p.Logs())
	}
}

// lowKey returns the i-th key in the first half of the slots.
func lowKey(i int) string {
	for n := 0; ; n++ {
		if key := fmt.Sprintf("big%d.%d", i, n); op.Slot([]byte(key)) < op.Slots/2 {
			return key
		}
	}
}

// move moves a follower of the first partition to the node without a replica, and returns the
// duration.
func move(t *testing.T, p *framework.Cluster) time.Duration {
	t.Helper()
	from, to := "", ""
	look := func() (replicas []string, err error) {
		r, err := p.Do(0, 10*time.Second, "PARTITION", "INFO", "1")
		if err != nil {
			return nil, err
		}
		for _, node := range r.Field("replicas").Parts {
			replicas = append(replicas, node.Text)
		}
		for i := range p.Size() {
			switch name := framework.Name(i); {
			case !slices.Contains(replicas, name):
				to = name
			case r.Field("leader").Text != name:
				from = name
			}
		}
		if step := r.Field("step").Text; step != "" || len(r.Field("members").Parts) != 2 {
			return nil, fmt.Errorf("partition 1 is in a step: %s", r)
		}
		return replicas, nil
	}
	await := func(missing func() error) {
		if err := p.Await(10*time.Minute, missing); err != nil {
			t.Fatal(err)
		}
	}
	await(func() error { _, err := look(); return err })
	began, target := time.Now(), to
	if _, err := p.Do(0, 10*time.Second, "PARTITION", "MOVE", "1", "FROM", from, "TO", to); err != nil {
		t.Fatal(err)
	}
	await(func() error {
		replicas, err := look()
		if err == nil && !slices.Contains(replicas, target) {
			err = fmt.Errorf("%s has no replica", target)
		}
		return err
	})
	return time.Since(began)
}

// diskRate measures the speed of writing and syncing a file.
func diskRate(t *testing.T, dir string, mib int) (mibPerSec float64) {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, fmt.Sprint("kahuna-disk-", os.Getpid())))
	if err != nil {
		t.Fatal(err)
	}
	defer os.Remove(f.Name())
	defer f.Close()
	block := make([]byte, 1<<20)
	rand.NewChaCha8([32]byte{}).Read(block)
	began := time.Now()
	for range mib {
		if _, err := f.Write(block); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	return float64(mib) / time.Since(began).Seconds()
}

// loopbackRate measures the bandwidth of a loopback connection.
func loopbackRate(t *testing.T, mib int) (mibPerSec float64) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	began := time.Now()
	go func() {
		if c, err := net.Dial("tcp", l.Addr().String()); err == nil {
			defer c.Close()
			block := make([]byte, 256<<10)
			for range 4 * mib {
				if _, err := c.Write(block); err != nil {
					return
				}
			}
		}
	}()
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	block := make([]byte, 256<<10)
	if n, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{c}, block); err != nil || n != int64(mib)<<20 {
		t.Fatal(n, err)
	}
	return float64(mib) / time.Since(began).Seconds()
}
