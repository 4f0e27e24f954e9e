package durability

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"kahuna/tests/framework/wire"
	"kahuna/tests/workload"
)

// sequence is shared by all clients.
type sequence struct {
	*series
	mu sync.Mutex
	bounds
	answers []answer // acknowledged IDEM requests
	pending []answer // IDEM requests with an unknown outcome
}

// answer is the n values from first that an IDEM request received.
type answer struct {
	key   string
	n     int
	first int64
}

func (s *sequence) next(w *Workload, n int) *step {
	call := w.now()
	return &step{[][]string{{"SEQNEXT", s.name, "COUNT", fmt.Sprint(n)}}, func(end workload.Outcome, r *wire.Reply) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.add(end, int64(n))
		if end == workload.Acked {
			s.take(w, call, r, n)
		}
	}}
}

func (s *sequence) nextIdem(w *Workload, key string, n int) *step {
	call := w.now()
	return &step{[][]string{s.idemCommand(key, n)}, func(end workload.Outcome, r *wire.Reply) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.add(end, int64(n))
		switch end {
		case workload.Acked:
			s.answers = append(s.answers, answer{key, n, s.take(w, call, r, n)})
		case workload.Unknown:
			s.pending = append(s.pending, answer{key: key, n: n})
		}
	}}
}

func (s *sequence) idemCommand(key string, n int) []string {
	return []string{"SEQNEXT", s.name, "COUNT", fmt.Sprint(n), "IDEM", key}
}

// take records the values of a reply and returns the first.
func (s *sequence) take(w *Workload, call time.Duration, r *wire.Reply, n int) int64 {
	if len(r.Parts) != 3 || r.Parts[1].Int != r.Parts[0].Int+int64(n)-1 || r.Parts[2].Int != 1 {
		w.violate("SEQNEXT %s COUNT %d returned %s", s.name, n, shown(r))
		return 0
	}
	s.issued(call, r.Parts[0].Int, n)
	return r.Parts[0].Int
}

// check reads the sequence and replays a sample of the acknowledged IDEM requests. With
// Depth.Resolve it also sends each pending request twice.
func (s *sequence) check(w *Workload, c *wire.Conn, depth Depth) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, err := c.Do("SEQGET", s.name)
	if err != nil {
		return err
	}
	last := int64(0)
	if !r.Nil() {
		if r.Field("last") == nil {
			return fmt.Errorf("SEQGET %s returned %s", s.name, shown(r))
		}
		last = r.Field("last").Int
	}
	s.observe(w, "sequence "+s.name, last, depth.Fixed)
	for i := 0; i < len(s.answers); i += max(1, len(s.answers)/20) {
		if err := s.replay(w, c, s.answers[i]); err != nil {
			return err
		}
	}
	if !depth.Resolve {
		return nil
	}
	return s.resolve(w, c, last)
}

// replay repeats an acknowledged IDEM request, which must receive the same values.
func (s *sequence) replay(w *Workload, c *wire.Conn, a answer) error {
	r, err := c.Do(s.idemCommand(a.key, a.n)...)
	if err != nil {
		return err
	}
	if strings.HasPrefix(r.Err(), "TRYAGAIN ") {
		return nil // a replay is a write, which a full disk rejects
	}
	if len(r.Parts) != 3 || r.Parts[0].Int != a.first || r.Parts[1].Int != a.first+int64(a.n)-1 {
		w.violate("SEQNEXT %s IDEM %s COUNT %d got %d, and returned %s now", s.name, a.key, a.n, a.first, shown(r))
	}
	return nil
}

// resolve retries the pending IDEM requests. Each must consume its values once, earlier or now.
func (s *sequence) resolve(w *Workload, c *wire.Conn, last int64) error {
	for len(s.pending) > 0 {
		a := s.pending[0]
		r, err := c.Do(s.idemCommand(a.key, a.n)...)
		if err != nil {
			return err
		}
		if r.Err() != "" {
			return fmt.Errorf("SEQNEXT %s IDEM %s: %s", s.name, a.key, r.Err())
		}
		if a.first = s.take(w, 0, r, a.n); a.first > last {
			s.acked += int64(a.n)
		}
		if err := s.replay(w, c, a); err != nil {
			return err
		}
		s.answers, s.pending = append(s.answers, a), s.pending[1:]
	}
	return nil
}
