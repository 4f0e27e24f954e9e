package op

// Timestamp is a point in the cluster's global order: milliseconds since 2025-01-01T00:00:00Z,
// shifted left by CounterBits, plus a counter. It stays below 2^53 until 2094. Zero means "none",
// never "latest".
//
// Only an expiry time can exceed MaxTimestamp. Each unit above it is a millisecond, so that every
// Unix time that Redis accepts has a value.
type Timestamp uint64

const (
	// CounterBits is the width of a timestamp's counter.
	CounterBits = 12
	// EpochUnixMilli is 2025-01-01T00:00:00Z in Unix milliseconds.
	EpochUnixMilli = 1735689600000
	// MaxTimestamp is larger than every timestamp that the oracle allocates.
	MaxTimestamp Timestamp = 1<<53 - 1
	// maxUnixMilli is the Unix millisecond that contains MaxTimestamp.
	maxUnixMilli = int64(MaxTimestamp>>CounterBits) + EpochUnixMilli
)

// FromUnixMilli returns the first timestamp of a Unix millisecond, clamped to [0, MaxTimestamp].
func FromUnixMilli(ms int64) Timestamp {
	switch {
	case ms <= EpochUnixMilli:
		return 0
	case ms-EpochUnixMilli >= int64(MaxTimestamp>>CounterBits):
		return MaxTimestamp
	}
	return Timestamp(ms-EpochUnixMilli) << CounterBits
}

// ExpiryTime is FromUnixMilli without the upper bound.
func ExpiryTime(ms int64) Timestamp {
	if ms <= maxUnixMilli {
		return FromUnixMilli(ms)
	}
	return MaxTimestamp + Timestamp(ms-maxUnixMilli)
}

// UnixMilli returns the Unix millisecond that contains t.
func (t Timestamp) UnixMilli() int64 {
	if t > MaxTimestamp {
		return maxUnixMilli + int64(t-MaxTimestamp)
	}
	return int64(t>>CounterBits) + EpochUnixMilli
}

// Add returns t plus ms milliseconds, clamped to [1, MaxTimestamp].
func (t Timestamp) Add(ms int64) Timestamp {
	if ms >= 0 {
		if uint64(ms) >= uint64(MaxTimestamp-t)>>CounterBits {
			return MaxTimestamp
		}
		return t + Timestamp(ms)<<CounterBits
	}
	if uint64(-ms) >= uint64(t)>>CounterBits {
		return 1
	}
	return t - Timestamp(-ms)<<CounterBits
}

// The size of a positive time tells its unit. The numbers between the ranges are rejected.
const (
	unixSecondsFrom  = 1e9     // the year 2001
	unixSecondsBelow = 1e10    // the year 2286
	unixMilliFrom    = 1e12    // the year 2001
	unixMilliBelow   = 1 << 44 // the year 2527; as a timestamp, February 2025
)

// IsTimestamp reports whether AbsoluteTime takes v for a timestamp, and not for a Unix time.
func IsTimestamp(v int64) bool { return v >= unixMilliBelow }

// AbsoluteTime converts Unix seconds, Unix milliseconds or a timestamp to a timestamp.
func AbsoluteTime(v int64) (ts Timestamp, ok bool) {
	switch {
	case v >= unixSecondsFrom && v < unixSecondsBelow:
		return max(FromUnixMilli(v*1000), 1), true
	case v >= unixMilliFrom && v < unixMilliBelow:
		return max(FromUnixMilli(v), 1), true
	case IsTimestamp(v):
		return Timestamp(v), true
	}
	return 0, false
}

// EarlierExpiry returns the earlier of two expiry times, where 0 means none.
func EarlierExpiry(a, b Timestamp) Timestamp {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
