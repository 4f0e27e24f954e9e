//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/workload/durability"
)

// disk creates a disk, or skips the test.
func disk(t *testing.T, bytes int64) *framework.Disk {
	t.Helper()
	longtest.SkipUnlessFull(t)
	dir := t.TempDir()
	// otherwise other tests' mount namespaces keep the disk alive after a cut
	if err := framework.Share(dir); err != nil {
		t.Skip(err) // not root, or in a container
	}
	t.Cleanup(func() {
		if err := framework.Unmount(dir); err != nil {
			t.Error(err)
		}
	})
	d, err := framework.NewDisk(dir, bytes)
	if errors.Is(err, framework.ErrNoLoop) {
		t.Skip(err) // a kernel limitation, so it is not required
	}
	if err != nil {
		t.Fatalf("a disk can't be made: %v", err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d
}

// TestPowerCut cuts the power of a server under load and restarts it with a new boot id. Only
// replies that arrived before the cut count as acknowledgements.
func TestPowerCut(t *testing.T) {
	t.Run("one volume", func(t *testing.T) { powerCuts(t, newVolumes(t, 1<<30, 0)) })
	t.Run("two volumes", func(t *testing.T) { powerCuts(t, newVolumes(t, 1<<30, 256<<20)) })
}

func powerCuts(t *testing.T, d volumes) {
	r, seed := newRand(t)
	w := durability.New("", 16, seed)
	w.ValueBytesMax = 6000
	var did cutOff
	cuts := *cutsFlag
	o := framework.ServerConfig{Dir: d.dataDir(), Args: small}
	for did.cuts < cuts {
		o.BootID = fmt.Sprintf("boot-%d", did.cuts)
		o.Env = []string{fmt.Sprint("GOMAXPROCS=", 1+did.cuts%2)}
		s := start(t, o)
		check(t, w, s, durability.Depth{Resolve: true}, "after "+o.BootID)
		cut(t, r, w, s, d, &did)
		if r.IntN(4) == 0 {
			o.BootID = fmt.Sprintf("boot-%d", did.cuts)
			cutWhileStarting(t, r, o, d, &did)
		}
	}
	o.BootID = "boot-last"
	s := start(t, o)
	check(t, w, s, durability.Depth{Resolve: true, All: true}, "at the end")
	stop(t, s)
	if b, err := os.ReadFile(filepath.Join(o.Dir, "store", "CHECKPOINT")); err != nil || !strings.Contains(string(b), o.BootID) {
		t.Errorf("the server did not see the boot id %s: %q, %v", o.BootID, b, err)
	}
	t.Logf("%d power cuts, %d of them while starting, %d while stopping; %v; %d journal keys; error replies: %s", did.cuts, did.whileStarting,
		did.whileStopping, w.Counts(), w.Keys(), w.Rejections())
	if did.ackless > 0 || w.Counts().Unknown == 0 {
		t.Errorf("vacuous: %d cuts without an acknowledgement, %d unknown ends", did.ackless, w.Counts().Unknown)
	}
}

type cutOff struct{ cuts, whileStarting, whileStopping, ackless int }

// cut cuts the power under load or during a shutdown.
func cut(t *testing.T, r *rand.Rand, w *durability.Workload, s *framework.Server, d volumes, did *cutOff) {
	before := w.Counts()
	k := work(w, s.Listen)
	k.until(t, int64(200+r.IntN(2500)))
	<-time.After(time.Duration(r.IntN(20_000)) * time.Microsecond)
	w.End()
	if r.IntN(4) == 0 {
		stopFor(t, s, time.Duration(r.IntN(150_000))*time.Microsecond)
		did.whileStopping++
	}
	if err := d.each((*framework.Disk).Mark); err != nil {
		t.Fatal(err)
	}
	w.Freeze()
	cutNow(t, s, d)
	<-k.done
	requireNoViolations(t, w, "under load")
	if err := d.each((*framework.Disk).Lost); err != nil {
		t.Error(err)
	}
	if w.Counts().Sub(before).Acked == 0 {
		did.ackless++
	}
	did.cuts++
}

// cutWhileStarting cuts the power at a random moment before a server is ready.
func cutWhileStarting(t *testing.T, r *rand.Rand, o framework.ServerConfig, d volumes, did *cutOff) {
	o.Binary = program
	s, err := framework.Spawn(o)
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-time.After(time.Duration(r.IntN(300)) * time.Millisecond):
	case <-s.Ready():
	case <-s.Ended():
		t.Fatalf("the server ended by itself:\n%s", s.Log())
	}
	cutNow(t, s, d)
	did.cuts++
	did.whileStarting++
}

func cutNow(t *testing.T, s *framework.Server, d volumes) {
	t.Helper()
	if err := d.each((*framework.Disk).Cut); err != nil {
		t.Fatal(err)
	}
	s.Kill()
	if err := d.restore(); err != nil {
		t.Fatal(err)
	}
}
