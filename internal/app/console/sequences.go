package console

import (
	"math"
	"sync"
	"time"

	"kahuna/internal/base/text"
)

type sequence struct {
	Name                        string
	Start, Step, Min, Max       int64
	Last, Created               int64
	Started, Cycle, RateIsKnown bool
	Rate                        float64 // values per second
}

// remaining returns how many more values the sequence can issue before it ends or wraps around.
func (s *sequence) remaining() uint64 {
	from, extra := s.Start, uint64(1)
	if s.Started {
		from, extra = s.Last, 0
	}
	// The unsigned differences cannot overflow.
	n := uint64(s.Max-from) / uint64(max(s.Step, 1))
	if s.Step < 0 {
		n = uint64(from-s.Min) / uint64(-s.Step)
	}
	return max(n, n+extra)
}

// Remaining formats the number of values that are left.
func (s *sequence) Remaining() string {
	if n := s.remaining(); n < 1e12 {
		return formatNumber(n)
	}
	return "over a trillion"
}

// UsedPercent returns the share of the range from Min to Max that lies behind the sequence.
func (s *sequence) UsedPercent() float64 {
	values := float64(uint64(s.Max-s.Min))/math.Abs(float64(s.Step)) + 1
	return max(0, 100*(1-float64(s.remaining())/math.Floor(values)))
}

// Outlook describes when the values run out at the current rate.
func (s *sequence) Outlook() string {
	const century = 100 * 365 * 24 * 3600
	verb, seconds := "runs out", float64(s.remaining())/s.Rate
	if s.Cycle {
		verb = "wraps around"
	}
	switch {
	case s.remaining() == 0 && !s.Cycle:
		return "exhausted"
	case s.Rate <= 0:
		return ""
	case seconds > century:
		return "lasts over 100 years"
	}
	return verb + " in " + text.Duration(time.Duration(max(seconds, 1))*time.Second)
}

func sequencesPage(r *request) (any, error) {
	r.Title = "Sequences"
	return listPage(r, "SEQSCAN", "SEQGET", func(name string, info reply) *sequence {
		s := &sequence{
			Name: name, Start: info.IntOf("start"), Step: info.IntOf("step"), Min: info.IntOf("min"), Max: info.IntOf("max"),
			Last: info.IntOf("last"), Created: info.IntOf("created"), Started: !info.field("last").Nil(), Cycle: info.IntOf("cycle") != 0,
		}
		s.Rate, s.RateIsKnown = r.console.rates.observe(sequenceID{r.DB, name, s.Created}, s.remaining(), time.Now())
		return s
	})
}

const (
	// A rate is measured over between rateWindow and twice that.
	rateWindow = 10 * time.Second
	// ratesMax limits the sequences that are remembered.
	ratesMax = 2000
)

// rates measures sequences between page views, because they have no history to read.
type rates struct {
	mu   sync.Mutex
	seen map[sequenceID][2]observation // the older first
}

type sequenceID struct {
	db      int
	name    string
	created int64
}

type observation struct {
	remaining uint64
	at        time.Time
}

// observe returns the rate of a sequence, if it was seen recently and has not gone back since.
func (m *rates) observe(id sequenceID, remaining uint64, at time.Time) (perSecond float64, known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := observation{remaining, at}
	past, found := m.seen[id]
	if !found && (m.seen == nil || len(m.seen) >= ratesMax) {
		m.seen = map[sequenceID][2]observation{}
	}
	switch age := at.Sub(past[1].at); {
	case !found || age > 2*refreshMax || remaining > past[1].remaining:
		past = [2]observation{now, now}
	case age >= rateWindow:
		past = [2]observation{past[1], now}
	}
	m.seen[id] = past
	elapsed := at.Sub(past[0].at)
	if elapsed < time.Second {
		return 0, false
	}
	return float64(past[0].remaining-remaining) / elapsed.Seconds(), true
}
