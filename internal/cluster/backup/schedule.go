package backup

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// Schedule is a series of times. The zero Schedule has none.
type Schedule struct {
	text string
	cron cron.Schedule
}

// ParseSchedule parses a cron line with five fields in UTC, a descriptor such as "@daily" or
// "@every 10m", or an interval such as "10m". "off" and "" give the zero Schedule. So does "false",
// into which YAML turns an unquoted off.
func ParseSchedule(text string) (Schedule, error) {
	spec := strings.ToLower(strings.TrimSpace(text))
	if spec == "" || spec == "off" || spec == "false" {
		return Schedule{}, nil
	}
	if every, err := time.ParseDuration(strings.TrimPrefix(spec, "@every ")); err == nil {
		if every < time.Second {
			return Schedule{}, errors.New("the interval must be at least 1s")
		}
		return Schedule{text, interval(every)}, nil
	}
	parsed, err := cron.ParseStandard(withSundayAsZero(spec))
	if err != nil {
		return Schedule{}, fmt.Errorf(`%w; use a cron line such as "0 3 * * *", an interval such as "1h", or "off"`, err)
	}
	if parsed.Next(time.Now()).IsZero() {
		return Schedule{}, errors.New("no date matches this cron line")
	}
	return Schedule{text, parsed}, nil
}

// untilDaySeven matches an item of the weekday field that ends with day 7, and captures its first day
// and its step.
var untilDaySeven = regexp.MustCompile(`^(?:([0-7]|sun|mon|tue|wed|thu|fri|sat)-)?7(?:/([1-9]))?$`)

// withSundayAsZero replaces day 7 in a cron line. It means Sunday, which package cron knows only as 0.
func withSundayAsZero(spec string) string {
	fields := strings.Fields(spec)
	if len(fields) != 5 {
		return spec
	}
	var days []string
	for item := range strings.SplitSeq(fields[4], ",") {
		m := untilDaySeven.FindStringSubmatch(item)
		if m == nil {
			days = append(days, item)
			continue
		}
		first, err := strconv.Atoi(cmp.Or(m[1], "7"))
		if err != nil {
			first = slices.Index([]string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}, m[1])
		}
		step, _ := strconv.Atoi(cmp.Or(m[2], "1"))
		for day := first; day <= 7; day += step {
			days = append(days, strconv.Itoa(day%7))
		}
	}
	fields[4] = strings.Join(days, ",")
	return strings.Join(fields, " ")
}

// interval is a cron.Schedule that, unlike cron's own, does not round to seconds.
type interval time.Duration

func (d interval) Next(after time.Time) time.Time { return after.Add(time.Duration(d)) }

// String returns the text that the schedule was parsed from, or "" if it is off.
func (s Schedule) String() string { return s.text }

func (s Schedule) on() bool { return s.cron != nil }

// next returns the first time after a given one, in Unix milliseconds, or never.
func (s Schedule) next(afterMilli int64) int64 {
	if !s.on() {
		return never
	}
	next := s.cron.Next(time.UnixMilli(afterMilli).UTC())
	if next.IsZero() {
		return never
	}
	return next.UnixMilli()
}

// never is a time after all others.
const never = 1 << 62

// Bounds of the delay before a failed backup is repeated. It doubles with each failure.
const (
	retryMin = 2 * time.Second
	retryMax = 5 * time.Minute
)

// scheduleKey is the meta store entry that holds scheduleState.
const scheduleKey = "backup-schedule"

// scheduleState is what the nodes share about the backups to the target. Times are in Unix
// milliseconds by the TSO, so they do not depend on the node.
type scheduleState struct {
	Run *run `json:"run,omitempty"`
	// RequestedMilli is the time of a BACKUP NOW that has not started yet.
	RequestedMilli int64 `json:"requested-ms,omitempty"`
	// FullWanted is set from a BACKUP NOW FULL until a full backup succeeds.
	FullWanted bool `json:"full-wanted,omitempty"`

	Last         op.Timestamp `json:"last,omitempty"` // The ID of the last backup.
	LastFull     op.Timestamp `json:"last-full,omitempty"`
	SuccessMilli int64        `json:"success-ms,omitempty"`
	// Node is the ID of the node that made the last backup or, if Error is set, that failed.
	Node string `json:"node,omitempty"`

	Error      string `json:"error,omitempty"` // It is cleared by the next success.
	ErrorMilli int64  `json:"error-ms,omitempty"`
	Failures   int    `json:"failures,omitempty"`
}

// run is a node's claim on making the next backup.
type run struct {
	Token op.Timestamp `json:"token"` // It identifies the claim.
	Beat  int          `json:"beat"`  // The node raises it periodically.
	Node  string       `json:"node"`
	Name  string       `json:"name"`
	Full  bool         `json:"full,omitempty"`
}

func decodeSchedule(value []byte) (s scheduleState, err error) {
	if len(value) > 0 {
		if err = json.Unmarshal(value, &s); err != nil {
			err = fmt.Errorf("%w: cannot decode the metadata entry %q: %w", router.ErrFault, scheduleKey, err)
		}
	}
	return s, err
}

func (s *scheduleState) fail(o *Options, err error, nowMilli int64) {
	s.Error, s.ErrorMilli = fmt.Sprintf("node %s: %.1000s", o.NodeName, err), nowMilli
	s.Node = o.Node.Identity().Node()
	s.Failures++
}

// yields reports whether a node leaves a due backup to others at first. The node that made the last
// backup goes first, which keeps a chain together if the target directory is not shared. A node
// that has failed goes last, because the fault may be its own.
func (s *scheduleState) yields(node string) bool {
	if s.Error != "" {
		return s.Node == node
	}
	return s.Node != "" && s.Node != node
}

// due returns when the next backup starts, or never. Times that were missed count as one.
func (s *scheduleState) due(p *Plan, nowMilli int64) int64 {
	switch {
	case s.RequestedMilli > 0:
		return s.RequestedMilli
	case !p.Full.on() && !p.Incremental.on():
		return never
	case s.Error != "":
		retry := s.ErrorMilli + min(retryMin<<min(s.Failures-1, 16), retryMax).Milliseconds()
		return min(retry, p.Full.next(s.ErrorMilli), p.Incremental.next(s.ErrorMilli))
	case s.Last == 0:
		return nowMilli
	}
	return min(p.Full.next(s.LastFull.UnixMilli()), p.Incremental.next(s.Last.UnixMilli()))
}

// fullAt reports whether a backup that starts at a time is a full one.
func (s *scheduleState) fullAt(p *Plan, milli int64) bool {
	return s.FullWanted || s.LastFull == 0 || p.Full.next(s.LastFull.UnixMilli()) <= milli
}
