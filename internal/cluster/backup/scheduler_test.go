package backup_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/backup/target"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/node"
)

func plan(t *testing.T, dir, full, incremental string, keep int) backup.Plan {
	t.Helper()
	p := backup.Plan{KeepChains: keep}
	var errs [3]error
	p.Target, errs[0] = target.New(dir, "test", target.S3Options{})
	p.Full, errs[1] = backup.ParseSchedule(full)
	p.Incremental, errs[2] = backup.ParseSchedule(incremental)
	if err := errors.Join(errs[:]...); err != nil {
		t.Fatal(err)
	}
	return p
}

// schedule runs a Scheduler until stop is called.
func schedule(t *testing.T, n backup.Node, name string, p backup.Plan) (s *backup.Scheduler, stop func()) {
	s = backup.NewScheduler(backup.Options{Node: n, NodeName: name, Logger: zerolog.Nop()}, p)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	return s, func() { cancel(); running.Wait() }
}

// kinds returns a letter for each backup in a target: F for a full and i for an incremental one.
func kinds(t *testing.T, dir string) (letters string) {
	t.Helper()
	clusters, _ := target.ListBackups(t.Context(), plan(t, dir, "", "", 0).Target)
	for _, all := range clusters {
		for _, b := range all {
			letters += map[bool]string{true: "F", false: "i"}[b.Since == 0]
		}
	}
	return letters
}

func status(t *testing.T, s *backup.Scheduler) backup.Status {
	t.Helper()
	status, err := s.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return status
}

// Old chains are deleted whole, and no time between two chains is uncovered.
func TestScheduleAndRetention(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		s, stop := schedule(t, old, "n1", plan(t, dir, "10s", "4s", 2))
		defer stop()
		time.Sleep(19 * time.Second)
		do(t, old, set("k", "between the chains"))
		at := clustertest.Now(t, old)
		do(t, old, set("k", "later"))
		time.Sleep(6 * time.Second)
		if got := kinds(t, dir); got != "FiiiFi" {
			t.Errorf("the target has %s", got)
		}
		if got := status(t, s); got.LastError != "" || got.NextRunKind != "incremental" || len(got.Recent) != 5 || got.Recent[0].ID != got.LastSuccessID {
			t.Errorf("the status is %+v", got)
		}
		n := fresh(1)
		if _, err := restore(t, n, backup.LoadOptions{At: at}, dir); err != nil {
			t.Fatal(err)
		}
		if got := do(t, n, clustertest.Get("k"))[0].Value; string(got) != "between the chains" {
			t.Errorf("restored %q", got)
		}
	})
}

// The history is held between runs. If it is lost anyway, or a file is, a new chain starts.
func TestScheduleContinuesAChainIfItCan(t *testing.T) {
	dir := t.TempDir()
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		s, stop := schedule(t, n, "n1", plan(t, dir, "@daily", "@every 2h", 0))
		defer stop()
		run := func(full bool, want string) {
			t.Helper()
			if err := s.RunNow(t.Context(), full); err != nil {
				t.Fatal(err)
			}
			if time.Sleep(time.Second); kinds(t, dir) != want {
				t.Fatalf("the target has %s, want %s; the status is %+v", kinds(t, dir), want, status(t, s))
			}
		}
		time.Sleep(time.Second)
		history, first := n.GC().History(), status(t, s).LastSuccessID
		if err := history.SetRetention(t.Context(), time.Millisecond); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		if safe, holds := history.Local(); safe != first || holds != 1 {
			t.Errorf("the safe point is %d with %d holds; the last backup is %d", safe, holds, first)
		}
		run(false, "Fi")
		if err := history.Begin(t.Context()); err != nil {
			t.Fatal(err)
		}
		run(false, "FiF")
		run(true, "FiFiF")
		run(false, "FiFiFi")
		run(false, "FiFiFii")
		if err := os.Remove(status(t, s).Recent[1].Path); err != nil {
			t.Fatal(err)
		}
		run(false, "FiFiFiF")
	})
}

func TestBrokenTargetIsReportedAndRetried(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "mount", "backups")
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		s, stop := schedule(t, n, "n1", plan(t, dir, "@daily", "off", 1))
		defer stop()
		time.Sleep(100 * time.Millisecond)
		if got := s.LocalStatus(); !strings.Contains(got.LastError, dir) || got.LastSuccessMilli != 0 {
			t.Errorf("the status is %+v", got)
		}
		if err := s.RunNow(t.Context(), false); !errors.Is(err, backup.ErrFile) {
			t.Errorf("RunNow returned %v", err)
		}
		if err := os.Mkdir(filepath.Dir(dir), 0o700); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if got := status(t, s); got.LastError != "" || got.LastSuccessMilli == 0 || kinds(t, dir) != "F" {
			t.Errorf("after the repair, the status is %+v", got)
		}
	})
}

// writeOnlyTarget is a target whose credentials lack the permission to read.
type writeOnlyTarget struct{ target.Target }

func (writeOnlyTarget) Open(context.Context, string) (io.ReadCloser, error) {
	return nil, os.ErrPermission
}

// Incremental backups that cannot read their base fail. As full backups, they would displace it.
func TestUnreadableTargetKeepsItsChains(t *testing.T) {
	dir := t.TempDir()
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		p := plan(t, dir, "@daily", "1s", 0)
		p.Target = writeOnlyTarget{p.Target}
		s, stop := schedule(t, n, "n1", p)
		defer stop()
		time.Sleep(12 * time.Second)
		if got := status(t, s); kinds(t, dir) != "F" || !strings.Contains(got.LastError, "cannot read the last backup") {
			t.Errorf("the target has %s, and the status is %+v", kinds(t, dir), got)
		}
		if err := s.RunNow(t.Context(), false); !errors.Is(err, os.ErrPermission) {
			t.Errorf("RunNow returned %v", err)
		}
	})
}

// stallingTarget counts the backups that are started, and blocks the first one in mid-file.
type stallingTarget struct {
	target.Target
	started *atomic.Int32
}

func (s stallingTarget) Put(ctx context.Context, name string, bytes int64, write func(io.Writer) error) error {
	if _, isBackup := target.ParseName(name); !isBackup || s.started.Add(1) > 1 {
		return s.Target.Put(ctx, name, bytes, write)
	}
	return s.Target.Put(ctx, name, bytes, func(w io.Writer) error {
		fmt.Fprint(w, "the start")
		<-ctx.Done()
		return ctx.Err()
	})
}

// Three nodes make one backup. Another node takes over only when the running one has stopped.
func TestOneRunPerClusterAndFailover(t *testing.T) {
	dir := t.TempDir()
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		var started atomic.Int32
		var schedulers [3]*backup.Scheduler
		var stops [3]func()
		for i, n := range c.Nodes {
			p := plan(t, dir, "@daily", "5s", 1)
			p.Target = stallingTarget{p.Target, &started}
			schedulers[i], stops[i] = schedule(t, n, fmt.Sprint(i), p)
			defer stops[i]()
		}
		time.Sleep(15 * time.Second)
		got := status(t, schedulers[0])
		if !got.Running || started.Load() != 1 {
			t.Fatalf("%d backups were started; the status is %+v", started.Load(), got)
		}
		failed := int(got.RunningNode[0] - '0')
		stops[failed]()
		c.Stop(failed)
		other := schedulers[(failed+1)%3]
		c.Wait(func() error {
			if got := kinds(t, dir); got != "Fii" || other.LocalStatus().Running {
				return fmt.Errorf("the target has %q", got)
			}
			return nil
		})
		if recent := status(t, other).Recent; started.Load() != 4 || recent[0].Node != recent[2].Node {
			t.Errorf("%d backups were started, and these completed: %+v", started.Load(), recent)
		}
	})
}

func TestParseSchedule(t *testing.T) {
	for text, valid := range map[string]bool{
		"": true, "OFF": true, "false": true, "90s": true, "@every 1h": true, "@Daily": true, "*/5 3 * * MON": true,
		"10ms": false, "-1h": false, "often": false, "* * * *": false, "0 0 30 2 *": false, "TZ=UTC": false,
	} {
		if _, err := backup.ParseSchedule(text); (err == nil) != valid {
			t.Errorf("ParseSchedule(%q): %v", text, err)
		}
	}
}

// foundingNode has no cluster ID until a time, like a node that is creating its cluster.
type foundingNode struct {
	*node.Node
	blank *membership.Identity
	until time.Time
}

func (n foundingNode) Identity() *membership.Identity {
	if time.Now().Before(n.until) {
		return n.blank
	}
	return n.Node.Identity()
}

func TestFirstBackupWaitsForTheClusterID(t *testing.T) {
	dir := t.TempDir()
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		blank, err := membership.OpenIdentity(t.TempDir(), n.Identity().Node)
		if err != nil {
			t.Fatal(err)
		}
		s, stop := schedule(t, foundingNode{n, blank, time.Now().Add(time.Second)}, "n1", plan(t, dir, "@daily", "off", 0))
		defer stop()
		time.Sleep(3 * time.Second)
		if got := kinds(t, dir); got != "F" {
			t.Errorf("the target has %q, want F; the status is %+v", got, status(t, s))
		}
	})
}
