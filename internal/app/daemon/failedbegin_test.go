package daemon

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
)

const afterFailedBegin = "ERR the BEGIN earlier in the pipeline has failed"

func TestFailedBeginStopsItsPipeline(t *testing.T) {
	simulate(t, configWith(t, "transactions-max", "1"), 1, func(s *simulated) {
		admin := s.keep(0, "ACL SETUSER narrow on >secret ~* +@all -begin")
		s.keep(0, "BEGIN TIMEOUT 300000")
		bodies := map[string][]string{
			"short":         {"LOCKASSERT l 1", "INCR k"},
			"other forms":   {"MULTI", "INCR k", "EXEC", "EVAL return(redis.call('INCR','k')) 0", "BLPOP list 0"},
			"large value":   {"SET k " + strings.Repeat("x", 1<<20), "SET k 1"},
			"many commands": slices.Repeat([]string{"INCR k"}, 5000),
		}
		for cause, start := range map[string][]string{
			"limit": {"BEGIN"}, "syntax": {"BEGIN NONSENSE"}, "permission": {"AUTH narrow secret", "BEGIN"}, "pause": {"CLIENT PAUSE 100", "BEGIN"},
		} {
			for name, body := range bodies {
				for _, end := range []string{"COMMIT", "ROLLBACK", "RESET", ""} {
					c, pipeline := s.dial(0), slices.Concat(start, body)
					if end != "" {
						pipeline = append(pipeline, end, "INCR after#")
					}
					for i, reply := range c.try(pipeline...)[len(start):][:len(body)] {
						if !strings.HasPrefix(reply.Text, afterFailedBegin) {
							s.t.Fatalf("%s, %s: command %d returned %s", cause, name, i, plain(reply))
						}
					}
					if end == "" { // The client has read the error.
						c.do("INCR after#")
					}
					c.want(1, "GET after#")
					c.Close()
				}
			}
		}
		admin.want(0, "EXISTS k")
	})
}

func TestCommandsThatArriveWhileBeginFailsAreRefused(t *testing.T) {
	simulate(t, configWith(t), 3, func(s *simulated) {
		c := s.dial(0)
		s.Net.Isolate(clustertest.Address(0))
		time.Sleep(3 * time.Second)
		go func() {
			for _, line := range []string{"BEGIN", "INCR k", "INCR k", "COMMIT"} {
				fmt.Fprint(c, line, "\r\n")
			}
		}()
		time.Sleep(8 * time.Second)
		s.Net.Heal()
		c.wantNext("CLUSTERDOWN", afterFailedBegin, afterFailedBegin, "ERR COMMIT without BEGIN")
	})
}

func TestNestedOrPausedBeginStopsNothing(t *testing.T) {
	simulate(t, configWith(t), 1, func(s *simulated) {
		c := s.dial(0)
		c.try("BEGIN", "BEGIN", "INCR k", "COMMIT", "INCR k") // The error dooms only the transaction around it.
		c.try("MULTI", "BEGIN", "EXEC", "INCR k")
		c.want(3, "CLIENT PAUSE 100", "BEGIN", "INCR k", "COMMIT", "GET k")
	})
}

func TestPipelineOfAFailedBeginMayPause(t *testing.T) {
	simulate(t, configWith(t), 1, func(s *simulated) {
		c := s.dial(0)
		fmt.Fprint(c, "BEGIN NONSENSE\r\nINCR k\r\n")
		time.Sleep(200 * time.Millisecond)
		go fmt.Fprint(c, "INCR k\r\n")
		c.wantNext("ERR syntax", afterFailedBegin)
		time.Sleep(250 * time.Millisecond)
		c.wantNext(afterFailedBegin)
		c.want(1, "INCR k")
	})
}
