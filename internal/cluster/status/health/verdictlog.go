package health

import (
	"time"

	"github.com/rs/zerolog"
)

// reasonInterval limits how often a new reason for the same verdict is logged. Some reasons contain a
// measurement, and differ in every report.
const reasonInterval = time.Minute

// verdictLog logs the changes of the verdict, so that the log can explain an alert after the fault has ended.
type verdictLog struct {
	log zerolog.Logger
	// severity is that of the previous report, whether or not it was logged.
	severity int

	// These describe the last line.
	verdict Verdict
	reason  string
	at      time.Duration // on the monotonic clock
}

// observe logs a worse verdict only if it lasts for a second report, because a single report can fall into a
// planned change of leader.
func (l *verdictLog) observe(r *Report, now time.Duration) {
	worse := r.Verdict.Severity() > l.severity
	l.severity = r.Verdict.Severity()
	if worse {
		return
	}
	newReason := r.Verdict != Healthy && r.Reason != l.reason && now-l.at >= reasonInterval
	if r.Verdict == l.verdict && !newReason {
		return
	}
	l.verdict, l.reason, l.at = r.Verdict, r.Reason, now
	level := zerolog.WarnLevel
	if r.Verdict == Healthy {
		level = zerolog.InfoLevel
	}
	l.log.WithLevel(level).Str("reason", r.Reason).Msg("the cluster is " + string(r.Verdict))
}
