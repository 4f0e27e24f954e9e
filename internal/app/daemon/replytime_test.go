package daemon

import (
	"testing"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/cluster/pace"
)

func TestReplyTimesFollowTheSettingsAndThePace(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	for _, test := range []struct{ request, writerWait, sync, roundTrip, usual, longest time.Duration }{
		{5 * s, s, ms, 0, 40 * ms, 6 * s},
		{s, 0, ms, 0, 40 * ms, 6 * s},
		{20 * s, s, ms, 0, 40 * ms, 21 * s},
		{5 * s, 20 * s, ms, 0, 40 * ms, 25 * s},
		// The clients keep their 30 s on the slowest clusters of the guarantees.
		{5 * s, s, 900 * ms, 0, 36 * s, 77 * s},
		{5 * s, s, 0, 200 * ms, 12800 * ms, 30600 * ms},
	} {
		cfg := config.Default()
		cfg.Router.Timeout = test.request
		cfg.Router.WriterWait = test.writerWait
		var m pace.Meter
		m.Set(pace.Reading{Sync: test.sync, QuorumRoundTrip: test.roundTrip})
		if got := replyTimes(cfg, &m); got.Usual != test.usual || got.Longest != test.longest {
			t.Errorf("%v: got %v", test, got)
		}
	}
}
