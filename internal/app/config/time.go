package config

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// TimeForms lists the forms of a point in time, for help texts.
const TimeForms = "a time ago (-5m), an RFC 3339 time (2026-01-02T15:04:05Z), a timestamp, or Unix seconds or milliseconds"

// earliestTime is the first time whose Unix milliseconds the server recognizes as such.
var earliestTime = time.UnixMilli(1e12)

// ParseTime converts one of TimeForms to the argument of ASOF or SINCE. A time ago stays relative,
// so that it counts from the cluster's current timestamp.
func ParseTime(typed string) (string, error) {
	s := strings.TrimSpace(typed)
	if n, err := strconv.ParseInt(TrimLeadingZeros(s), 0, 64); err == nil {
		return strconv.FormatInt(n, 10), nil
	}
	if ago, negative := strings.CutPrefix(s, "-"); negative {
		if ms, ok := ParseMilliseconds(ago); ok {
			return strconv.FormatInt(-max(ms, 1), 10), nil // 0 would mean the beginning of history
		}
	}
	s = strings.Replace(strings.ToUpper(s), " ", "T", 1)
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04Z07:00"} {
		if t, err := time.Parse(layout, s); err == nil && t.After(earliestTime) {
			return strconv.FormatInt(t.UnixMilli(), 10), nil
		}
	}
	if _, err := time.Parse("2006-01-02T15:04:05", s); err == nil {
		return "", fmt.Errorf("%q has no time zone; add Z for UTC, or an offset such as +02:00", typed)
	}
	return "", fmt.Errorf("%q is not a time; use %s", typed, TimeForms)
}
