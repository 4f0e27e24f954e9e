package command

import (
	"strconv"
	"testing"
)

func TestParseInt(t *testing.T) {
	for _, s := range []string{"0", "1", "-1", "9223372036854775807", "-9223372036854775808", "10"} {
		want, _ := strconv.ParseInt(s, 10, 64)
		if got, ok := ParseInt([]byte(s)); !ok || got != want {
			t.Errorf("%s: %d %v", s, got, ok)
		}
	}
	for _, s := range []string{"", "-", "+1", " 1", "1 ", "01", "-0", "-01", "1.0", "0x1", "9223372036854775808", "-9223372036854775809",
		"18446744073709551616", "99999999999999999999", "1e3", "١"} {
		if got, ok := ParseInt([]byte(s)); ok {
			t.Errorf("%q is %d", s, got)
		}
	}
}

func FuzzParseInt(f *testing.F) {
	f.Add("1")
	f.Fuzz(func(t *testing.T, s string) {
		got, ok := ParseInt([]byte(s))
		want, err := strconv.ParseInt(s, 10, 64)
		strict := err == nil && strconv.FormatInt(want, 10) == s
		if ok != strict || ok && got != want {
			t.Errorf("%q: %d %v", s, got, ok)
		}
	})
}
