package backup

import (
	"testing"
	"time"
)

func TestDaySevenIsSunday(t *testing.T) {
	monday := time.Date(2026, time.January, 5, 0, 0, 0, 0, time.UTC)
	for field, want := range map[string]string{
		"7": "Sun", "0": "Sun", "1,7": "MonSun", "5-7": "FriSatSun", "SAT-7": "SatSun", "7-7": "Sun",
		"1-7/2": "MonWedFriSun", "2-7/2": "TueThuSat", "0-7": "MonTueWedThuFriSatSun",
	} {
		s, err := ParseSchedule("7 7 * * " + field)
		if err != nil {
			t.Fatalf("%s: %v", field, err)
		}
		got := ""
		for at := s.next(monday.UnixMilli()); at < monday.AddDate(0, 0, 7).UnixMilli(); at = s.next(at) {
			got += time.UnixMilli(at).UTC().Format("Mon")
		}
		if got != want {
			t.Errorf("%s: runs on %s, want %s", field, got, want)
		}
	}
	for _, field := range []string{"8", "17", "5-8", "1-7/0"} {
		if _, err := ParseSchedule("0 3 * * " + field); err == nil {
			t.Errorf("%s was accepted", field)
		}
	}
}
