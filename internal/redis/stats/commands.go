package stats

import (
	"math"
	"math/bits"
	"sync/atomic"
	"time"
)

// Counter accumulates the statistics of one command. Commands that ran together, in a pipeline or
// in EXEC, each count the duration of the whole batch or transaction, because that is how long the client waited.
type Counter struct {
	name     string
	calls    atomic.Int64
	micros   atomic.Int64
	rejected atomic.Int64 // refused before execution: wrong arity or no permission
	failed   atomic.Int64 // returned an error
	times    atomic.Pointer[histogram]
}

// histogram counts calls by duration. It has eight buckets per power of two, so percentiles are
// accurate to one eighth.
type histogram [numBuckets]atomic.Int64

const (
	precisionBits = 3  // 2^3 buckets per power of two
	MaxLatencyBit = 36 // the highest bit of a duration in microseconds; 2^36 is 19 hours
	numBuckets    = (MaxLatencyBit - precisionBits + 2) << precisionBits
)

func bucketOf(micros int64) int {
	v := uint64(min(max(micros, 0), 1<<(MaxLatencyBit+1)-1))
	if v < 1<<precisionBits {
		return int(v)
	}
	shift := bits.Len64(v) - 1 - precisionBits
	return (shift+1)<<precisionBits + int(v>>shift)&(1<<precisionBits-1)
}

// upperBound returns the longest duration in a bucket, in microseconds.
func upperBound(bucket int) int64 {
	if bucket < 1<<precisionBits {
		return int64(bucket)
	}
	shift := bucket>>precisionBits - 1
	return int64(1<<precisionBits+bucket&(1<<precisionBits-1)+1)<<shift - 1
}

// Reject counts a call that was refused before execution.
func (c *Counter) Reject() { c.rejected.Add(1) }

// Record counts calls that each lasted took, of which failed returned an error. If timed is true,
// it also adds them to the latency histogram.
func (c *Counter) Record(calls, failed int64, took time.Duration, timed bool) {
	c.calls.Add(calls)
	c.micros.Add(calls * took.Microseconds())
	if failed > 0 {
		c.failed.Add(failed)
	}
	if !timed {
		return
	}
	times := c.times.Load()
	if times == nil {
		c.times.CompareAndSwap(nil, new(histogram))
		if times = c.times.Load(); times == nil { // reset concurrently
			return
		}
	}
	times[bucketOf(took.Microseconds())].Add(calls)
}

func (c *Counter) snapshot() Command {
	s := Command{
		Name:     c.name,
		Calls:    c.calls.Load(),
		Took:     time.Duration(c.micros.Load()) * time.Microsecond,
		Rejected: c.rejected.Load(),
		Failed:   c.failed.Load(),
	}
	if times := c.times.Load(); times != nil {
		s.counts = make([]int64, numBuckets)
		for i := range times {
			s.counts[i] = times[i].Load()
		}
	}
	return s
}

func (c *Counter) reset() {
	for _, n := range []*atomic.Int64{&c.calls, &c.micros, &c.rejected, &c.failed} {
		n.Store(0)
	}
	c.times.Store(nil)
}

// Command holds the statistics of one command since the start or CONFIG RESETSTAT.
type Command struct {
	Name     string
	Calls    int64
	Took     time.Duration // total duration of all calls
	Rejected int64
	Failed   int64
	counts   []int64 // by histogram bucket; nil if no call was timed
}

// Within returns the number of timed calls that took at most d.
func (c *Command) Within(d time.Duration) (n uint64) {
	for bucket, count := range c.counts {
		if upperBound(bucket) > d.Microseconds() {
			break
		}
		n += uint64(count)
	}
	return n
}

// Timed returns the number of calls in the histogram.
func (c *Command) Timed() uint64 { return c.Within(math.MaxInt64) }

// Percentile returns an upper bound of the p-th latency percentile, in microseconds.
func (c *Command) Percentile(p float64) int64 {
	rank := max(uint64(math.Ceil(float64(c.Timed())*p/100)), 1)
	for bucket, count := range c.counts {
		if uint64(count) >= rank {
			return upperBound(bucket)
		}
		rank -= uint64(count)
	}
	return 0
}
