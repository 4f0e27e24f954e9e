package daemon

import (
	"strings"
	"testing"
)

// SEQALTER takes effect in its place in every kind of request, through each node.
func TestSeqAlterOnEveryPath(t *testing.T) {
	simulate(t, configWith(t, "partitions", "2"), 3, func(s *simulated) {
		const alter = "SEQALTER {a}s# MAX 20 STEP 5"
		for i, request := range []string{
			alter, "INCR {b}n;" + alter + ";INCR {b}n", "MULTI;" + alter + ";EXEC", "MULTI;INCR {b}n;" + alter + ";EXEC", "BEGIN;" + alter + ";COMMIT",
			`EVAL "return redis.call('SEQALTER', KEYS[1], 'MAX', 20, 'STEP', 5)" 1 {a}s#`,
		} {
			c := s.dial(i % 3)
			c.want("1 2 1", "SEQCREATE {a}s# MAX 2", "SEQNEXT {a}s# COUNT 2 IDEM k")
			c.want(7, strings.Split(request+";SEQNEXT {a}s#", ";")...)
			c.want("1 2 1", "SEQNEXT {a}s# COUNT 2 IDEM k")
			c.want(12, "BEGIN", "SEQALTER {a}s# STEP 1", "ROLLBACK", "SEQNEXT {a}s#")
			c.Close()
		}
	})
}
