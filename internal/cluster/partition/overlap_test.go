package partition

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/guard"
	"kahuna/internal/op"
)

const oracleRoundTrip = 40 * time.Millisecond

// distantOracle is a Host and a TimestampSource whose requests take oracleRoundTrip.
type distantOracle struct {
	Nop
	counterClock
	requests atomic.Int64
	// The next request is delayed by this much before or after its allocation.
	lateRequest, lateResponse atomic.Int64
}

func (*distantOracle) OracleIsNear() bool { return false }

func (o *distantOracle) Next(ctx context.Context, n int) (op.Timestamp, error) {
	o.requests.Add(1)
	before, after := time.Duration(o.lateRequest.Swap(0)), time.Duration(o.lateResponse.Swap(0))
	time.Sleep(oracleRoundTrip/2 + before)
	defer time.Sleep(oracleRoundTrip/2 + after)
	return o.counterClock.Next(ctx, n)
}

func (o *distantOracle) NextForEntry(ctx context.Context, n int, _ *guard.Notice) (op.Timestamp, guard.Answers, error) {
	first, err := o.Next(ctx, n)
	return first, nil, err
}

func withDistantOracle(t *testing.T, test func(t *testing.T, r *Replica, o *distantOracle)) {
	o := new(distantOracle)
	onReplicaOf(t, func(cfg *Config) { cfg.Timestamps, cfg.Host = o, o }, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		if _, err := r.Write(t.Context(), setTo("k", "old")); err != nil {
			t.Fatal(err)
		}
		test(t, r, o)
	})
}

// writeSteadily writes a key every 10 ms. It returns the latency of each write, and checks that their
// timestamps ascend.
func writeSteadily(t *testing.T, r *Replica, count int) []time.Duration {
	took, reads := make([]time.Duration, count), make([]op.Op, count)
	var writers sync.WaitGroup
	for i := range count {
		reads[i] = &op.Get{Key: []byte(strconv.Itoa(i))}
		writers.Go(func() {
			began := time.Now()
			if _, err := r.Write(t.Context(), setTo(strconv.Itoa(i), "v")); err != nil {
				t.Error(err)
			}
			took[i] = time.Since(began)
		})
		time.Sleep(10 * time.Millisecond)
	}
	writers.Wait()
	results, err := r.Read(t.Context(), 0, reads)
	for i := 1; i < count; i++ {
		if err != nil || results[i].TS <= results[i-1].TS {
			t.Fatalf("write %d is not above its predecessor: %v", i, err)
		}
	}
	return took
}

func TestTimestampRequestsOverlap(t *testing.T) {
	withDistantOracle(t, func(t *testing.T, r *Replica, _ *distantOracle) {
		for i, took := range writeSteadily(t, r, 20) {
			if took > oracleRoundTrip*3/2 {
				t.Errorf("write %d took %v", i, took)
			}
		}
	})
}

// The oracle serves a request after later ones. The log stays in timestamp order, and the latency recovers.
func TestReorderedTimestampRequests(t *testing.T) {
	withDistantOracle(t, func(t *testing.T, r *Replica, o *distantOracle) {
		o.lateRequest.Store(int64(oracleRoundTrip * 5 / 8))
		if took := writeSteadily(t, r, 60); took[59] > oracleRoundTrip*3/2 {
			t.Errorf("the writes took %v", took)
		}
	})
}

// A read is above the timestamps of an entry that has not received them yet. It waits for the entry, or
// overtakes it if the oracle does not respond. Either way it is repeatable.
func TestReadDuringATimestampRequest(t *testing.T) {
	for late, want := range map[time.Duration]string{0: "new", time.Minute: "old"} {
		withDistantOracle(t, func(t *testing.T, r *Replica, o *distantOracle) {
			o.lateResponse.Store(int64(late))
			before := o.requests.Load()
			write, err := r.Submit(setTo("k", "new"))
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(oracleRoundTrip * 3 / 4)
			synctest.Wait()
			at := op.Timestamp(o.last.Add(1))
			for range 2 {
				results, err := r.Read(t.Context(), at, getsOf("k"))
				if err != nil || string(results[0].Value) != want {
					t.Errorf("with a delay of %v the read returns %+v, %v, want %s", late, results, err, want)
				}
				<-write.Done()
			}
			if got := o.requests.Load() - before; late == 0 && got != 1 {
				t.Errorf("the entry has requested timestamps %d times", got)
			}
		})
	}
}
