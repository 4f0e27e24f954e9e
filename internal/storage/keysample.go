package storage

import (
	"bytes"
	"slices"
	"sync"
)

const (
	// sampledKeysMax and sampledKeyBytes bound the memory of a keySample. A longer key is represented by its beginning.
	sampledKeysMax  = 4096
	sampledKeyBytes = 128
)

// keySample estimates how bytes are distributed over keys. It keeps one key for each stride of bytes, and doubles the
// stride whenever it has too many. It is safe for concurrent use.
type keySample struct {
	mu sync.Mutex
	// points has a Span of one key for each stride.
	points []Span
	// pending counts the bytes since the last point.
	pending   int64
	doublings int
}

// add counts the bytes of a key. stride is the initial stride.
func (s *keySample) add(key []byte, n, stride int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending += n
	if s.pending < stride<<s.doublings {
		return
	}
	key = bytes.Clone(key[:min(len(key), sampledKeyBytes)])
	s.points = append(s.points, Span{First: key, Last: key, Bytes: s.pending})
	s.pending = 0
	if len(s.points) == sampledKeysMax {
		s.halve()
	}
}

// halve joins each point with its neighbour in key order.
func (s *keySample) halve() {
	slices.SortFunc(s.points, func(a, b Span) int { return bytes.Compare(a.First, b.First) })
	joined := s.points[:0]
	for pair := range slices.Chunk(s.points, 2) {
		pair[0].Bytes += pair[1].Bytes
		joined = append(joined, pair[0])
	}
	s.points = joined
	s.doublings++
}

// replace takes over the content of a sample that is no longer used.
func (s *keySample) replace(by *keySample) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.points, s.pending, s.doublings = by.points, by.pending, by.doublings
}

func (s *keySample) spans() []Span {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.points)
}
