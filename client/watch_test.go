package client

import (
	"fmt"
	"slices"
	"testing"
)

func TestWatchWithOptions(t *testing.T) {
	entry := func(fields int, rest string) string {
		return fmt.Sprintf("*%d\r\n+timestamp\r\n:11\r\n+key\r\n$1\r\nk\r\n+revision\r\n:1\r\n%s", 2*fields, rest)
	}
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.script(map[string][]string{
			"KCHANGES k EXACT META SINCE 10": {"*2\r\n:20\r\n*3\r\n" +
				entry(6, "+value\r\n$-1\r\n+previous\r\n$1\r\na\r\n+event\r\n$6\r\nexpiry\r\n") +
				entry(6, "+value\r\n$1\r\nb\r\n+previous\r\n$-1\r\n+event\r\n$3\r\nset\r\n") +
				entry(4, "+event\r\n$-1\r\n")},
			"KCHANGES k EXACT META SINCE 20": {"*2\r\n:30\r\n*1\r\n*0\r\n"},
		})
		var got []string
		for commit, err := range p.WatchWith(t.Context(), "k", 10, WatchOptions{Exact: true, Meta: true}) {
			for _, c := range commit.Changes {
				line := fmt.Sprintf("%d %s %s=%s/%v/%v", commit.Timestamp, c.Event, c.Key, c.Value, c.Deleted, c.Omitted)
				if c.Previous != nil {
					line += fmt.Sprintf(" was %s/%v", c.Previous.Value, c.Previous.Omitted)
				}
				got = append(got, line)
			}
			if err != nil {
				got = append(got, err.Error())
			}
		}
		want := []string{"11 expiry k=/true/false was a/false", "11 set k=b/false/false", "11  k=/false/true was /true",
			"malformed reply to KCHANGES"}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
