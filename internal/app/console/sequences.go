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
	return listPage(r, r.nameSearch(""), "SEQSCAN", "SEQGET", func(name string, info reply) *sequence {
		s := &sequence{
			Name: name, Start: info.IntOf("start"), Step: info.IntOf("step"), Min: info.IntOf("min"), Max: info.IntOf("max"),
			Last: info.IntOf("last"), Created: info.IntOf("created"), Started: !info.field("last").Nil(), Cycle: info.IntOf("cycle") != 0,
		}
		id := sequenceID{r.DB, name, s.Created, s.Step, s.Min, s.Max, s.Cycle}
		s.Rate, s.RateIsKnown = r.console.rates.observe(id, s.remaining(), time.Now())
		return s
	})
}

const (
	// A rate is measured over about rateWindow, or else over the last two intervals between observations.
	rateWindow = 20 * time.Second
	// jumpShare is the share of a window's values above which one interval counts as a jump.
	jumpShare = 0.9
	// ratesMax limits the sequences that are remembered.
	ratesMax = 2000
)

// rates measures sequences between page views, because they have no history to read.
type rates struct {
	mu   sync.Mutex
	seen map[sequenceID][]observation // oldest first
}

// sequenceID includes the settings, because SEQALTER changes what remains without issuing a value.
type sequenceID struct {
	db                      int
	name                    string
	created, step, min, max int64
	cycle                   bool
}

type observation struct {
	remaining uint64
	issued    float64 // since the observation before
	at        time.Time
}

// observe returns the rate of a sequence, if it was seen recently and has not been set back since.
// It counts at most one wrap between two observations. A jump has no rate, because SEQSET can cause it.
func (m *rates) observe(id sequenceID, remaining uint64, at time.Time) (perSecond float64, known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	past, found := m.seen[id]
	if !found && (m.seen == nil || len(m.seen) >= ratesMax) {
		m.seen = map[sequenceID][]observation{}
	}
	var last observation
	if found {
		last = past[len(past)-1]
	}
	issued, wentBack := last.remaining-remaining, remaining > last.remaining
	if wentBack {
		issued += uint64(id.max-id.min)/uint64(max(id.step, -id.step)) + 1 // the values of one cycle
	}
	switch age := at.Sub(last.at); {
	case age < time.Second: // Concurrent pages can arrive out of order, which would look like a wrap.
	case age > 2*refreshMax || wentBack && !id.cycle:
		past = []observation{{remaining, 0, at}}
	default:
		past = append(past, observation{remaining, float64(issued), at})
	}
	for len(past) > 3 && at.Sub(past[0].at) > rateWindow {
		past = past[1:]
	}
	m.seen[id] = past
	var total, largest float64
	for _, o := range past[1:] {
		total, largest = total+o.issued, max(largest, o.issued)
	}
	if jumped := largest > max(1, jumpShare*total); jumped || len(past) == 1 {
		return 0, false
	}
	return total / past[len(past)-1].at.Sub(past[0].at).Seconds(), true
}
