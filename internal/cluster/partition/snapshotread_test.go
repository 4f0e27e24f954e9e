package partition

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/guard"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

// slowClock runs a function while one of its responses is in flight.
type slowClock struct {
	counterClock
	meanwhile func()
}

func (c *slowClock) Next(ctx context.Context, n int) (op.Timestamp, error) {
	ts, err := c.counterClock.Next(ctx, n)
	if f := c.meanwhile; f != nil {
		c.meanwhile = nil
		f()
	}
	return ts, err
}

func (c *slowClock) NextForEntry(ctx context.Context, n int, _ *guard.Notice) (op.Timestamp, guard.Answers, error) {
	first, err := c.Next(ctx, n)
	return first, nil, err
}

// valueAt returns a key's value at a timestamp.
func (r *Replica) valueAt(t *testing.T, at op.Timestamp, key string) string {
	t.Helper()
	results, err := r.Read(context.Background(), at, []op.Op{&op.Get{Key: []byte(key)}})
	if err != nil {
		t.Fatal(err)
	}
	return string(results[0].Value)
}

// A snapshot is read after a write has its timestamp but before it is admitted. The write gets a
// new timestamp, and the snapshot does not change.
func TestSnapshotReadWhileAWriteGetsItsTimestamp(t *testing.T) {
	c := &slowClock{}
	onReplica(t, c, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		if _, err := r.Write(t.Context(), setTo("a", "1")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		var at op.Timestamp
		c.meanwhile = func() {
			at, _ = c.counterClock.Next(context.Background(), 1)
			if got := r.valueAt(t, at, "a"); got != "1" {
				t.Errorf("before the write it is %q", got)
			}
		}
		if _, err := r.Write(t.Context(), setTo("a", "2")); err != nil || at == 0 {
			t.Fatal(at, err)
		}
		if got := r.valueAt(t, at, "a"); got != "1" {
			t.Errorf("the snapshot at %d has changed to %q", at, got)
		}
	})
}

// gated opens groups whose Propose blocks until the gate channel, if there is one, is closed.
type gated struct {
	Groups
	gate *chan struct{}
}

func (g gated) Open(cfg raftgroup.GroupConfig) (Group, error) {
	group, err := g.Groups.Open(cfg)
	return gatedGroup{group, g.gate}, err
}

type gatedGroup struct {
	Group
	gate *chan struct{}
}

func (g gatedGroup) Propose(data []byte) raftgroup.Proposal {
	if *g.gate != nil {
		<-*g.gate
	}
	return g.Group.Propose(data)
}

// A snapshot read waits for a write in flight with an earlier timestamp.
func TestSnapshotReadWaitsForWriteInFlight(t *testing.T) {
	c, gate := &counterClock{}, (chan struct{})(nil)
	onReplicaOf(t, func(cfg *Config) { cfg.Timestamps, cfg.Groups = c, gated{cfg.Groups, &gate} }, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		if _, err := r.Write(t.Context(), setTo("a", "1")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		gate = make(chan struct{})
		p, err := r.Submit(setTo("a", "2"))
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		at, _ := c.Next(t.Context(), 1)
		read := make(chan string, 1)
		go func() { read <- r.valueAt(t, at, "a") }()
		synctest.Wait()
		early := len(read) > 0
		close(gate)
		if _, err := p.Await(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := <-read; early || got != "2" {
			t.Errorf("the snapshot has %q; it was answered before the write: %v", got, early)
		}
	})
}

// A read that meets an intent waits for a resolution in flight, but not for long.
func TestReadWaitsForAResolutionInFlight(t *testing.T) {
	for delay, want := range map[time.Duration]op.Status{0: op.OK, 2 * resolutionWait: op.Blocked} {
		c, gate := &counterClock{}, (chan struct{})(nil)
		onReplicaOf(t, func(cfg *Config) { cfg.Timestamps, cfg.Groups = c, gated{cfg.Groups, &gate} }, func(t *testing.T, r *Replica) {
			r.awaitLead(t)
			x := op.Key([]byte("x"))
			id, _ := c.Next(t.Context(), 1)
			prewrite := &op.Prewrite{Txn: id, Primary: x, Writes: []op.Write{{Name: x, Type: op.TypeString}}}
			if _, err := r.Write(t.Context(), []op.Op{prewrite}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			gate = make(chan struct{})
			at, _ := c.Next(t.Context(), 1)
			if _, err := r.Submit([]op.Op{&op.Resolve{Txn: id, Names: []op.Name{x}, Committed: true, At: at}}); err != nil {
				t.Fatal(err)
			}
			read := r.startRead(getsOf("x")[0])
			time.Sleep(delay)
			close(gate)
			if out := <-read; out.Err != nil || out.Status != want || out.Found != (want == op.OK) {
				t.Errorf("with a delay of %v the read returns %+v", delay, out)
			}
		})
	}
}
