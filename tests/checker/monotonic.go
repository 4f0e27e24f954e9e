package checker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

// Range is N consecutive numbers that one request received from a sequence, a counter or the
// timestamp oracle.
type Range struct {
	Call, Return time.Duration
	First, N     int64
	Event        *history.Event // optional, for messages
}

func (r Range) last() int64 { return r.First + r.N - 1 }

// Monotonic checks that numbers are positive, that none was issued twice, and that a request that
// started after another had returned received larger ones.
func Monotonic(name string, ranges []Range) (found []string) {
	ranges = slices.SortedStableFunc(slices.Values(ranges), func(a, b Range) int { return cmp.Compare(a.First, b.First) })
	for i := 1; i < len(ranges); i++ {
		if a, b := ranges[i-1], ranges[i]; b.First <= a.last() {
			found = append(found, fmt.Sprintf("%s: a number was issued twice: %+v, %+v", name, a, b))
		}
	}
	if len(found) > 0 {
		return found // the order check would report the same pairs
	}
	var largest Range
	inRealTime(ranges, func(r Range) span { return span{r.Call, r.Return} }, func(r Range) {
		if r.First > largest.First {
			largest = r
		}
	}, func(r Range) {
		if r.First <= largest.First {
			found = append(found, fmt.Sprintf("%s: a later request received smaller numbers: %+v after %+v", name, r, largest))
		}
	})
	return found
}

// Sequences checks SeqNext on sequences that start at 1 with step 1. final holds the last number
// of each. In addition to Monotonic, it checks that a retry with an idempotency key received the
// same numbers, and that only requests with an unknown outcome leave gaps.
func Sequences(events []*history.Event, final map[string]int64) []string {
	return allocations("sequences", events, final, func(e *history.Event) (string, int64, int64) {
		o := e.Op.(*op.SeqNext)
		return string(o.Idem), e.Result.Int, int64(o.Count)
	})
}

// Counters checks positive increments of counters that start at 0 in the same way as Sequences.
func Counters(events []*history.Event, final map[string]int64) []string {
	return allocations("counters", events, final, func(e *history.Event) (string, int64, int64) {
		delta := e.Op.(*op.Incr).Delta
		return "", e.Result.Int - delta + 1, delta
	})
}

// allocations implements Sequences and Counters. Attempts with the same idempotency key are one
// request, which lasts from the earliest call to the earliest reply.
func allocations(name string, events []*history.Event, final map[string]int64,
	parse func(*history.Event) (idem string, first, n int64)) (found []string) {
	for key, attempts := range history.ByName(history.ByCall(events)) {
		acked, unknown, called := map[string]Range{}, map[string]int64{}, map[string]time.Duration{}
		for i, e := range attempts {
			idem, first, n := parse(e)
			request := cmp.Or(idem, "#"+strconv.Itoa(i))
			if _, retry := called[request]; !retry {
				called[request] = e.Call
			}
			switch old, retry := acked[request]; {
			case !e.Known():
				unknown[request] = n
			case e.Result.Status != op.OK:
				found = append(found, violation(name, []*history.Event{e}, "no number was issued"))
			case retry && (old.First != first || old.N != n):
				found = append(found, violation(name, []*history.Event{old.Event, e}, "a retry received other numbers"))
			case !retry || e.Return < old.Return:
				acked[request] = Range{called[request], e.Return, first, n, e}
			}
		}
		found = append(found, Monotonic(name, slices.Collect(maps.Values(acked)))...)

		var sum, slack int64
		for request, r := range acked {
			sum += r.N
			delete(unknown, request)
		}
		for _, n := range unknown {
			slack += n
		}
		if final[key] < sum || final[key] > sum+slack {
			found = append(found, fmt.Sprintf("%s: %s ended at %d, want %d (acknowledged) to %d (with unknown outcomes)",
				name, key, final[key], sum, sum+slack))
		}
	}
	return found
}
