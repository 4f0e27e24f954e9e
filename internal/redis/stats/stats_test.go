package stats

import (
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

// The cost of adding an entry must not grow with the length of the log.
func TestSlowLogDoesNotCopyItself(t *testing.T) {
	longtest.SkipIfShort(t)
	const kept = 10_000
	var log SlowLog
	log.SetMaxLen(kept)
	args := [][]byte{[]byte("get"), []byte("k")}
	note := func() { log.Add(SlowEntry{Took: time.Second, Args: args}, 0) }
	for range kept {
		note()
	}
	per := testing.Benchmark(func(b *testing.B) {
		b.ReportAllocs()
		for range b.N {
			note()
		}
	})
	if bytes := per.AllocedBytesPerOp(); bytes > 2048 {
		t.Errorf("an entry allocates %d bytes while %d are kept", bytes, kept)
	}
	if newest := log.Newest(MaxSlowLogLen); len(newest) != kept || newest[0].ID != log.next-1 || newest[kept-1].ID != log.next-kept {
		t.Errorf("%d entries are kept, from %d to %d of %d", len(newest), newest[len(newest)-1].ID, newest[0].ID, log.next)
	}
}

// Every duration falls into a bucket whose bounds contain it.
func TestBuckets(t *testing.T) {
	for _, v := range []int64{0, 1, 7, 8, 9, 15, 16, 17, 100, 1000, 65535, 65536, 1 << 36, 1<<37 - 1} {
		bucket := bucketOf(v)
		if bucket >= numBuckets || upperBound(bucket) < v || bucket > 0 && upperBound(bucket-1) >= v || upperBound(bucket) > v+v/8 {
			t.Errorf("%d is in bucket %d, up to %d", v, bucket, upperBound(bucket))
		}
	}
	if bucketOf(-1) != 0 || bucketOf(1<<62) != numBuckets-1 {
		t.Error("out-of-range durations are not clamped")
	}
}

func TestRedaction(t *testing.T) {
	for line, want := range map[string]string{
		"auth p":                             "auth (redacted)",
		"AUTH u p":                           "AUTH (redacted) (redacted)",
		"HELLO 3":                            "HELLO 3",
		"HELLO 3 SETNAME x AUTH u":           "HELLO 3 SETNAME x AUTH (redacted)",
		"HELLO 3 SETNAME auth AUTH u p":      "HELLO 3 SETNAME auth (redacted) (redacted) (redacted)",
		"HELLO 3 AUTH auth p SETNAME x":      "HELLO 3 AUTH (redacted) (redacted) (redacted) x",
		"HELLO 3 AUTH u p AUTH v q":          "HELLO 3 AUTH (redacted) (redacted) (redacted) (redacted) (redacted)",
		"ACL SETUSER bob on >secret":         "ACL SETUSER (redacted) (redacted) (redacted)",
		"ACL LIST":                           "ACL LIST",
		"CONFIG SET requirepass x":           "CONFIG SET requirepass (redacted)",
		"CONFIG SET timeout 1 masterauth x":  "CONFIG SET timeout 1 masterauth (redacted)",
		"CONFIG SET slowlog-max-len 1":       "CONFIG SET slowlog-max-len 1",
		"SET auth secret":                    "SET auth secret",
		"CONFIG SET":                         "CONFIG SET",
		"CONFIG SET requirepass":             "CONFIG SET requirepass",
		"config set TLS-KEY-FILE-PASS hi yo": "config set TLS-KEY-FILE-PASS (redacted) (redacted)",
	} {
		var args [][]byte
		for _, w := range strings.Fields(line) {
			args = append(args, []byte(w))
		}
		var got []string
		for _, a := range redact(args) {
			got = append(got, string(a))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %q", line, got)
		}
		if s := strings.Fields(line); string(args[len(args)-1]) != s[len(s)-1] {
			t.Errorf("%s: the command itself was changed", line)
		}
	}
}
