package client

import (
	"errors"
	"fmt"
	"slices"
	"testing"
)

// collect runs a watch of k since 10. It returns a channel that gets a line for each change, and then for the error.
func (f *feedServers) collect(options WatchOptions) <-chan []string {
	result := make(chan []string, 1)
	go func() {
		var lines []string
		for commit, err := range f.pool.WatchWith(f.t.Context(), "k", 10, options) {
			for _, c := range commit.Changes {
				line := fmt.Sprintf("%d %s %s=%s/%v/%v", commit.Timestamp, c.Event, c.Key, c.Value, c.Deleted, c.Omitted)
				if c.Previous != nil {
					line += fmt.Sprintf(" was %s/%v", c.Previous.Value, c.Previous.Omitted)
				}
				lines = append(lines, line)
			}
			if errors.Is(err, ErrCollected) {
				err = ErrCollected
			}
			if err != nil {
				lines = append(lines, err.Error())
			}
		}
		result <- lines
	}()
	return result
}

func TestWatchResumes(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		result := f.collect(WatchOptions{})
		f.want("a KWATCH OPEN KEEP").reply("+OK")
		f.want("a KWATCH ADD 1 k SINCE 10").reply(":10")
		const twoKeys = "*2\r\n*4\r\n:11\r\n$2\r\nk1\r\n:1\r\n$1\r\nv\r\n*4\r\n:11\r\n$2\r\nk2\r\n:2\r\n$-1"
		f.want("a KWATCH READ slice").event(1, 20, twoKeys, noError)
		f.want("a KWATCH READ slice").conn.Close()
		f.want("b KWATCH OPEN KEEP").reply("+OK")
		f.want("b KWATCH ADD 1 k SINCE 20").reply(":20")
		f.want("b KWATCH READ slice").event(1, 20, noChange, "+CLUSTERDOWN")
		f.want("a KWATCH OPEN KEEP").reply("+OK")
		f.want("a KWATCH ADD 2 k SINCE 20").reply(":20")
		f.want("a KWATCH READ slice").event(2, 30, changeAt(21), noError)
		f.want("a KWATCH READ slice").event(2, 30, noChange, "+ERR the requested version was collected")
		want := []string{"11  k1=v/false/false", "11  k2=/true/false", "21  k=/false/true", ErrCollected.Error()}
		if got := <-result; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestWatchWithOptions(t *testing.T) {
	entry := func(fields int, rest string) string {
		return fmt.Sprintf("\r\n*%d\r\n+timestamp\r\n:11\r\n+key\r\n$1\r\nk\r\n+revision\r\n:1\r\n%s", 2*fields, rest)
	}
	page := "*3" +
		entry(6, "+value\r\n$-1\r\n+previous\r\n$1\r\na\r\n+event\r\n$6\r\nexpiry") +
		entry(6, "+value\r\n$1\r\nb\r\n+previous\r\n$-1\r\n+event\r\n$3\r\nset") +
		entry(4, "+event\r\n$-1")
	withFeedServers(t, func(f *feedServers) {
		result := f.collect(WatchOptions{Exact: true, Meta: true})
		f.want("a KWATCH OPEN KEEP").reply("+OK")
		f.want("a KWATCH ADD 1 k EXACT META SINCE 10").reply(":10")
		f.want("a KWATCH READ slice").event(1, 20, page, noError)
		f.want("a KWATCH READ slice").event(1, 30, "*1\r\n*0", noError)
		want := []string{"11 expiry k=/true/false was a/false", "11 set k=b/false/false", "11  k=/false/true was /true",
			errMalformedEvent.Error()}
		if got := <-result; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
