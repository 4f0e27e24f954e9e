package partition

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/op"
)

// admitNext registers an entry with one timestamp. It returns 0 if the entry is not admitted.
func (f *maxReadTimestamp) admitNext(ts op.Timestamp) entryTicket {
	ticket := f.register(writeSet{})
	if !f.admit(ticket, ts, 1) {
		f.end(ticket)
		return 0
	}
	return ticket
}

func TestMaxReadRefusesOlderWrites(t *testing.T) {
	var f maxReadTimestamp
	if err := f.raise(t.Context(), 10); err != nil {
		t.Fatal(err)
	}
	if err := f.raise(t.Context(), 5); err != nil {
		t.Fatal(err)
	}
	for ts := op.Timestamp(6); ts <= 11; ts++ {
		if got := f.admitNext(ts) != 0; got != (ts > 10) {
			t.Fatalf("admit(%d) is %v with a max read timestamp of 10", ts, got)
		}
	}
}

// raise waits for exactly the entries admitted before it.
func TestMaxReadWaitsForEntriesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f maxReadTimestamp
		first, second := f.admitNext(1), f.admitNext(2)
		raised := make(chan error, 1)
		go func() { raised <- f.raise(context.Background(), 2) }()
		synctest.Wait()
		third := f.admitNext(3)
		f.end(first)
		synctest.Wait()
		if len(raised) > 0 {
			t.Fatal("raised while an entry at or below was in flight")
		}
		f.end(second)
		if err := <-raised; err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		if err := f.raise(ctx, 3); !errors.Is(err, context.Canceled) {
			t.Errorf("a caller that is gone gets %v", err)
		}
		f.end(third)
	})
}

// In a model of a partition, writers admit, write and end in order. After raise, a reader at S
// already sees everything that it will ever see at or below S.
func TestMaxReadAgainstModel(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) { maxReadModel(t, seed) })
	}
}

func maxReadModel(t *testing.T, seed uint64) {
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
	type write struct {
		ticket entryTicket
		ts     op.Timestamp
	}
	flight, done := make(chan write, 4), make(chan struct{})
	go func() { // the proposer
		for range 300 {
			w := write{f.register(writeSet{}), tick()}
			if !f.admit(w.ticket, w.ts, 1) {
				t.Errorf("a read has overtaken the entry at %d", w.ts)
			}
			flight <- w
		}
		close(flight)
	}()
	go func() { // the log
		for w := range flight {
			mu.Lock()
			written = append(written, w.ts)
			mu.Unlock()
			f.end(w.ticket)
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
		ticket := f.admitNext(10)
		first, second := make(chan error, 1), make(chan error, 1)
		go func() { first <- f.raise(context.Background(), 20) }()
		synctest.Wait()
		go func() { second <- f.raise(context.Background(), 15) }() // below a raise that has not finished
		synctest.Wait()
		if len(first)+len(second) > 0 {
			t.Fatal("raised while an entry at or below was in flight")
		}
		f.end(ticket)
		if err := errors.Join(<-first, <-second); err != nil {
			t.Fatal(err)
		}
		ticket = f.admitNext(21)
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
		f.end(ticket)
		if err := <-above; err != nil {
			t.Error(err)
		}
	})
}

// Other entries that end meanwhile do not prolong a read's wait for an entry without timestamps.
func TestReadOvertakesAfterAFixedTime(t *testing.T) {
	for name, read := range map[string]func(context.Context, *maxReadTimestamp) error{
		"at a timestamp": func(ctx context.Context, f *maxReadTimestamp) error { return f.raise(ctx, 10) },
		"of the current state": func(ctx context.Context, f *maxReadTimestamp) error {
			return f.awaitWrites(ctx, f.arrive(), getsOf("k"))
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var f maxReadTimestamp
			f.register(writeSet{all: true})
			ended := make(chan error, 1)
			go func() { ended <- read(t.Context(), &f) }()
			for range 4 {
				time.Sleep(overtakeAfter / 3)
				f.end(f.register(writeSet{}))
			}
			if len(ended) == 0 {
				t.Errorf("a read %s still waits", name)
			}
		})
	}
}
