package e2e

import (
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/workload/durability"
)

// TestKill kills a server at random moments under load and during start-up, and restarts it on the
// same data. Acknowledged writes must survive, others must be atomic, and no number may go back.
func TestKill(t *testing.T) {
	t.Parallel()
	r, seed := newRand(t)
	kills := *killsFlag
	t.Run("default settings", func(t *testing.T) {
		longtest.SkipIfQuick(t)
		killOften(t, r, seed, kills/3, nil)
	})
	t.Run("small files", func(t *testing.T) { killOften(t, r, seed+1, kills-kills/3, small) })
}

type killed struct{ kills, whileStarting, whileStopping, torn, ackless int }

func killOften(t *testing.T, r *rand.Rand, seed uint64, kills int, args []string) {
	o := framework.ServerConfig{Dir: t.TempDir(), Args: args}
	w := durability.New("", 16, seed)
	w.ValueBytesMax = 6000
	var did killed
	for did.kills < kills {
		s := start(t, o)
		check(t, w, s, durability.Depth{Resolve: true}, "after a kill")
		killUnderLoad(t, r, w, s, &did)
		if (did.torn == 0 || r.IntN(2) == 0) && tearTail(t, r, o.Dir) {
			did.torn++
		}
		if r.IntN(5) == 0 {
			killWhileStarting(t, r, o, &did)
		}
		meaningful := w.Counts().Unknown > 0 && did.torn > 0
		if meaningful && longtest.Quick() {
			break
		}
	}
	s := start(t, o)
	check(t, w, s, durability.Depth{Resolve: true, All: true}, "at the end")
	stop(t, s)
	c := w.Counts()
	t.Logf("%d kills, %d of them while starting, %d while stopping, %d torn tails added; %v; %d journal keys; error replies: %s", did.kills,
		did.whileStarting, did.whileStopping, did.torn, c, w.Keys(), w.Rejections())
	if c.Unknown == 0 || did.ackless > 0 || did.torn == 0 {
		t.Errorf("vacuous: %d unknown ends, %d kills without an acknowledgement, %d torn tails", c.Unknown, did.ackless, did.torn)
	}
}

func killUnderLoad(t *testing.T, r *rand.Rand, w *durability.Workload, s *framework.Server, did *killed) {
	before := w.Counts()
	k := work(w, s.Listen)
	k.until(t, int64(20+r.IntN(1000)))
	<-time.After(time.Duration(r.IntN(20_000)) * time.Microsecond) // not only right after an acknowledgement
	w.End()
	if r.IntN(5) == 0 {
		stopFor(t, s, time.Duration(r.IntN(60_000))*time.Microsecond)
		did.whileStopping++
	}
	s.Kill()
	<-k.done
	requireNoViolations(t, w, "under load")
	if w.Counts().Sub(before).Acked == 0 {
		did.ackless++
	}
	did.kills++
}

// stopFor sends SIGTERM and gives the server a short time to stop.
func stopFor(t *testing.T, s *framework.Server, d time.Duration) {
	t.Helper()
	if err := s.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	select {
	case <-time.After(d):
	case <-s.Ended():
	}
}

// killWhileStarting kills a server at a random moment before it is ready.
func killWhileStarting(t *testing.T, r *rand.Rand, o framework.ServerConfig, did *killed) {
	o.Binary = program
	s, err := framework.Spawn(o)
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-time.After(time.Duration(r.IntN(400)) * time.Millisecond):
	case <-s.Ready():
	case <-s.Ended():
		t.Fatalf("the server ended by itself:\n%s", s.Log())
	}
	s.Kill()
	did.kills++
	did.whileStarting++
}
