package client

import (
	"context"
	"strings"
	"testing"
	"time"
)

func TestSequenceAlter(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.script(map[string][]string{
			"SEQALTER s STEP 2 MAX 9 NOCYCLE": {"+OK\r\n"},
			"SEQALTER s MIN 0 CYCLE":          {"drop", "+OK\r\n"},
		})
		s := p.Sequence("s")
		if err := s.Alter(t.Context(), SequenceSettings{Step: new(int64(2)), Max: new(int64(9)), Cycle: new(false)}); err != nil {
			t.Error(err)
		}
		if err := s.Alter(t.Context(), SequenceSettings{Min: new(int64(0)), Cycle: new(true)}); !Uncertain(err) {
			t.Errorf("after a lost reply: %v", err)
		}
	})
}

func TestOnlyAMadeUpKeyHasAnExpiry(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.script(map[string][]string{"SEQNEXT": {":1\r\n", ":2\r\n", ":3\r\n"}})
		s := p.Sequence("s")
		s.NextFor(t.Context(), "own")
		s.Next(context.Background())
		s.Next(seconds(t, 30))
		var got []string
		for _, sent := range f.called("SEQNEXT") {
			_, expiry, _ := strings.Cut(sent, " PX ")
			got = append(got, expiry)
		}
		if got, want := strings.Join(got, ","), ",600000,630000"; got != want {
			t.Errorf("the expiries are %s, want %s", got, want)
		}
	})
}

// A repetition after the expiry would skip the number of the lost reply.
func TestNextIsUncertainIfItsKeyMayHaveExpired(t *testing.T) {
	for _, c := range []struct {
		first     string
		outage    time.Duration
		uncertain bool
	}{
		{"drop", keyMargin - 2*pauseMax, false},
		{"drop", keyMargin, true},
		{"drop", keyMargin + time.Minute, true},
		{"-CLUSTERDOWN\r\n", keyMargin + time.Minute, false},
	} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.script(map[string][]string{"SEQNEXT": {c.first, "-CLUSTERDOWN\r\n"}})
			defer time.AfterFunc(c.outage, func() { f.script(map[string][]string{"SEQNEXT": {":5\r\n"}}) }).Stop()
			if n, err := p.Sequence("s").Next(context.Background()); Uncertain(err) != c.uncertain || (err == nil) != (n == 5) {
				t.Errorf("%+v: got %d, %v", c, n, err)
			}
		})
	}
}
