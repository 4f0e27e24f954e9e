package watch

import (
	"time"

	"kahuna/internal/base/clock"
)

// A client resumes an idle watch from the last position that it was told. The age of that position shortens the outage
// that the watch survives, so it must be a small part of the retention.
const (
	reportsPerRetention = 200
	// retentionPoll is how long a change of the retention can go unnoticed.
	retentionPoll = 5 * time.Second
)

// followRetention updates the service's retention until the service is closed.
func (s *Service) followRetention(retention func() time.Duration) {
	for clock.Pause(s.ctx, retentionPoll) {
		before := s.progressInterval()
		s.retention.Store(int64(retention()))
		if s.progressInterval() < before {
			s.restartTimeouts()
		}
	}
}

// restartTimeouts makes each topic choose its timeout again.
func (s *Service) restartTimeouts() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.topics {
		t.signal()
	}
}

// progressInterval returns the least time after which a topic reads in order to report a newer position.
func (s *Service) progressInterval() time.Duration {
	retention := time.Duration(s.retention.Load())
	if retention == 0 {
		return s.refresh
	}
	return min(max(retention/reportsPerRetention, time.Second), s.refresh)
}

// refreshInterval returns the least time after which the topic reads without a notification. The caller holds the
// service's mutex.
func (t *topic) refreshInterval() time.Duration {
	for w := range t.watchers {
		if w.progress != nil {
			return t.s.progressInterval()
		}
	}
	return t.s.refresh
}

// reportProgress tells a confirmed watcher its position if that is due. The caller holds the service's mutex.
func (t *topic) reportProgress(w *watcher) {
	if w.progress == nil || w.state != confirmed {
		return
	}
	if w.reported == 0 || w.since >= w.reported.Add(t.s.progressInterval().Milliseconds()/2) {
		w.reported = w.since
		w.progress(w.since)
	}
}
