package config

import "testing"

func TestParseTime(t *testing.T) {
	for typed, want := range map[string]string{
		"-5m": "-300000", "-1h30m": "-5400000", "-0s": "-1", "-250": "-250", "1800000000": "1800000000",
		"2027-01-15T08:00:00Z": "1800000000000", "2027-01-15 10:00:00.25+02:00": "1800000000250",
		"-0250": "-250", "01700000000": "1700000000", "-010s": "-10000", "0x100": "256",
		"5m": "", "2027-01-15T08:00:00": "", "1970-01-20T00:00:00Z": "", "": "",
	} {
		if got, err := ParseTime(typed); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q, %v; want %q", typed, got, err, want)
		}
	}
}
