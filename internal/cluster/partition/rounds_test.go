package partition

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/round"
	"kahuna/internal/guard"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// pair is two partitions that share their rounds. It is their oracle and their Groups.
type pair struct {
	counterClock
	Groups
	left, right *Replica
	// oracleTakes delays the requests for entries, and leftBlocks the proposals of the left partition.
	oracleTakes, leftBlocks atomic.Int64

	mu       sync.Mutex
	notices  []guard.Notice
	expected [][]uint32
}

func (p *pair) NextForEntry(ctx context.Context, n int, notice *guard.Notice) (op.Timestamp, guard.Answers, error) {
	p.mu.Lock()
	p.notices = append(p.notices, *notice)
	p.mu.Unlock()
	select {
	case <-time.After(time.Duration(p.oracleTakes.Load())):
	case <-ctx.Done():
	}
	return p.counterClock.NextForEntry(ctx, n, notice)
}

func (p *pair) Expect(groups []uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expected = append(p.expected, groups)
}

func (p *pair) Open(cfg raftgroup.GroupConfig) (Group, error) {
	g, err := p.Groups.Open(cfg)
	if cfg.ID == 1 {
		g = blocking{g, &p.leftBlocks}
	}
	return g, err
}

type blocking struct {
	Group
	takes *atomic.Int64
}

func (b blocking) Propose(data []byte) raftgroup.Proposal {
	time.Sleep(time.Duration(b.takes.Load()))
	return b.Group.Propose(data)
}

func onPair(t *testing.T, test func(t *testing.T, p *pair)) {
	p, border := new(pair), op.Position{Slot: 8000}
	var cfg Config
	tune := func(c *Config) {
		p.Groups = c.Groups
		c.Groups, c.Timestamps, c.Rounds = p, p, NewRounds()
		cfg = *c
	}
	onReplicaUpTo(t, border, tune, func(t *testing.T, left *Replica) {
		defer cfg.Rounds.Close()
		cfg.ID, cfg.Dir = 2, cfg.Dir+"2"
		if err := fsm.Create(cfg.Store, cfg.ID, border, op.Position{}); err != nil {
			t.Fatal(err)
		}
		right, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer right.Close()
		p.left, p.right = left, right
		left.awaitLead(t)
		right.awaitLead(t)
		time.Sleep(time.Second)
		p.notices, p.expected = nil, nil
		test(t, p)
	})
}

// The names "b" and "a" are in the left and the right partition.
func acquire(name string) fsm.RequestBatch {
	return fsm.RequestBatch{&op.LockAcquire{Name: []byte(name), Owner: []byte("o"), TTLMilli: 60_000}}
}

func timed(t *testing.T, r *Replica, batch fsm.RequestBatch) time.Duration {
	began := time.Now()
	if results, err := r.Write(t.Context(), batch); err != nil || results[0].Status != op.OK {
		t.Errorf("the write got %+v, %v", results, err)
	}
	return time.Since(began)
}

// The entries of a round get distinct timestamps from one request, which announces each change at its own timestamp.
func TestRoundMakesOneRequest(t *testing.T) {
	onPair(t, func(t *testing.T, p *pair) {
		p.oracleTakes.Store(int64(time.Millisecond))
		var writers sync.WaitGroup
		writers.Go(func() { timed(t, p.left, setTo("b", "first")) })
		synctest.Wait()
		var tokens [2]op.Timestamp
		for i, r := range []*Replica{p.right, p.left} {
			writers.Go(func() {
				results, err := r.Write(t.Context(), slices.Concat(setTo("ab"[i:i+1], "v"), acquire("ab"[i:i+1])))
				if err != nil || !results[1].Done {
					t.Errorf("got %+v, %v", results, err)
					return
				}
				results, err = r.Read(t.Context(), 0, getsOf("ab"[i:i+1]))
				if err != nil {
					t.Error(err)
					return
				}
				tokens[i] = results[0].TS + 1
			})
			synctest.Wait()
		}
		writers.Wait()
		if len(p.notices) != 2 || !slices.EqualFunc(p.expected, [][]uint32{{2, 1}}, slices.Equal) {
			t.Fatalf("%d requests, and the announcements %v", len(p.notices), p.expected)
		}
		first := op.Timestamp(p.last.Load()) - 3
		var announced []op.Timestamp
		for _, a := range p.notices[1].Announcements {
			announced = append(announced, first+op.Timestamp(a.Offset))
		}
		if want := [2]op.Timestamp{first + 1, first + 3}; tokens != want || !slices.Equal(slices.Compact(announced), want[:]) {
			t.Errorf("the locks have the timestamps %v and are announced at %v, want %v", tokens, announced, want)
		}
	})
}

func TestBlockedPartitionDelaysTheOtherOnce(t *testing.T) {
	renewal := fsm.RequestBatch{&op.LockExtend{Name: []byte("a"), Owner: []byte("o"), TTLMilli: 60_000}}
	for want, batch := range map[time.Duration]fsm.RequestBatch{round.Patience: setTo("a", "v"), 0: renewal} {
		onPair(t, func(t *testing.T, p *pair) {
			timed(t, p.right, acquire("a"))
			p.leftBlocks.Store(int64(time.Second))
			for i := range 3 {
				var writer sync.WaitGroup
				writer.Go(func() { timed(t, p.left, setTo("b", "v")) })
				synctest.Wait()
				if took := timed(t, p.right, batch); took != want {
					t.Errorf("write %d took %v, want %v", i, took, want)
				}
				writer.Wait()
				want = 0
			}
		})
	}
}

// A replica closes at once, although its draft waits for the oracle together with that of another partition.
func TestCloseLeavesTheRound(t *testing.T) {
	onPair(t, func(t *testing.T, p *pair) {
		p.oracleTakes.Store(int64(time.Second))
		var writers sync.WaitGroup
		writers.Go(func() { timed(t, p.right, setTo("a", "first")) })
		synctest.Wait()
		writers.Go(func() { timed(t, p.right, setTo("a", "second")) })
		writers.Go(func() {
			if _, err := p.left.Write(t.Context(), setTo("b", "v")); !errors.Is(err, ErrNotLeader) {
				t.Errorf("the write of the closed replica got %v", err)
			}
		})
		time.Sleep(1500 * time.Millisecond)
		began := time.Now()
		if err := p.left.CloseRemoved(); err != nil || time.Since(began) > 0 {
			t.Errorf("closing took %v: %v", time.Since(began), err)
		}
		writers.Wait()
	})
}

// The backlog of a partition includes the time for which its full queue waits for another one, but no idle time.
func TestBacklogInRounds(t *testing.T) {
	onPair(t, func(t *testing.T, p *pair) {
		large := fsm.RequestBatch{&op.Set{Key: []byte("a"), Value: make([]byte, backlogBytes)}}
		timed(t, p.right, large)
		time.Sleep(time.Minute)
		p.oracleTakes.Store(int64(time.Millisecond))
		p.leftBlocks.Store(int64(2 * time.Millisecond))
		var writers sync.WaitGroup
		writers.Go(func() { timed(t, p.left, setTo("b", "v")) })
		synctest.Wait()
		writers.Go(func() { timed(t, p.left, setTo("b", "v")) })
		writers.Go(func() {
			timed(t, p.right, large)
			timed(t, p.right, large)
		})
		writers.Wait()
		if got := time.Duration(p.right.stats.backlog.Load()); got != 3*time.Millisecond {
			t.Errorf("the backlog is %v, want the 3ms of one round", got)
		}
	})
}
