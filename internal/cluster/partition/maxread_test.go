package partition

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"

	"kahuna/internal/op"
)

func TestMaxReadRefusesOlderWrites(t *testing.T) {
	var f maxReadTimestamp
	if err := f.raise(t.Context(), 10); err != nil {
		t.Fatal(err)
	}
	for ts, want := range map[op.Timestamp]bool{9: false, 10: false, 11: true} {
		if got := f.admit(ts); got != want {
			t.Fatalf("admit(%d) is %v with a max read timestamp of 10", ts, got)
		}
	}
	f.end()
	if err := f.raise(t.Context(), 5); err == nil && f.admit(6) {
		t.Error("the max read timestamp decreased")
	}
}

// raise waits for exactly the entries admitted before it.
func TestMaxReadWaitsForEntriesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f maxReadTimestamp
		f.admit(1)
		f.admit(2)
		raised := make(chan error, 1)
		go func() { raised <- f.raise(context.Background(), 2) }()
		synctest.Wait()
		f.admit(3)
		f.end()
		synctest.Wait()
		if len(raised) > 0 {
			t.Fatal("raised while an entry at or below was in flight")
		}
		f.end()
		if err := <-raised; err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		if err := f.raise(ctx, 3); !errors.Is(err, context.Canceled) {
			t.Errorf("a caller that is gone gets %v", err)
		}
		f.end()
	})
}

// In a model of a partition, writers admit, write and end in order. After raise, a reader at S
// already sees everything that it will ever see at or below S.
func TestMaxReadAgainstModel(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) { floorModel(t, seed) })
	}
}

func floorModel(t *testing.T, seed uint64) {
	var f maxReadTimestamp
	var mu sync.Mutex
	var clock op.Timestamp
	var written []op.Timestamp
	tick := func() op.Timestamp { mu.Lock(); defer mu.Unlock(); clock++; return clock }
	below := func(s op.Timestamp) (n int) {
		mu.Lock()
		defer mu.Unlock()
		for _, w := range written {
			if w <= s {
				n++
			}
		}
		return n
	}
	flight, done := make(chan op.Timestamp, 4), make(chan struct{})
	go func() { // the proposer
		for range 300 {
			ts := tick()
			for !f.admit(ts) {
				ts = tick()
			}
			flight <- ts
		}
		close(flight)
	}()
	go func() { // the log
		for ts := range flight {
			mu.Lock()
			written = append(written, ts)
			mu.Unlock()
			f.end()
		}
		close(done)
	}()
	type look struct {
		at   op.Timestamp
		seen int
	}
	var looks []look
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 100 {
		s := tick()
		if err := f.raise(context.Background(), s); err != nil {
			t.Fatal(err)
		}
		looks = append(looks, look{s, below(s)})
		for range rng.IntN(3) {
			tick()
		}
	}
	<-done
	for _, l := range looks {
		if n := below(l.at); n != l.seen {
			t.Fatalf("a read at %d saw %d writes, and later there are %d", l.at, l.seen, n)
		}
	}
}

// After raise has returned, readers at or below its timestamp do not wait for later entries. Until
// then they wait.
func TestMaxReadFastPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f maxReadTimestamp
		f.admit(10)
		first, second := make(chan error, 1), make(chan error, 1)
		go func() { first <- f.raise(context.Background(), 20) }()
		synctest.Wait()
		go func() { second <- f.raise(context.Background(), 15) }() // below a raise that has not finished
		synctest.Wait()
		if len(first)+len(second) > 0 {
			t.Fatal("raised while an entry at or below was in flight")
		}
		f.end()
		if err := errors.Join(<-first, <-second); err != nil {
			t.Fatal(err)
		}
		f.admit(21)
		for _, at := range []op.Timestamp{20, 15, 1} {
			if err := f.raise(t.Context(), at); err != nil {
				t.Fatal(err)
			}
		}
		above := make(chan error, 1)
		go func() { above <- f.raise(context.Background(), 22) }()
		synctest.Wait()
		if len(above) > 0 {
			t.Error("a timestamp above the complete one was taken for complete")
		}
		f.end()
		if err := <-above; err != nil {
			t.Error(err)
		}
	})
}
