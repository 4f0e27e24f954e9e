package commands

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/router"
	"kahuna/internal/redis/resp"
	"kahuna/txn/coord"
)

func TestErrorPrefixes(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{router.ErrTryAgain, "TRYAGAIN"}, {router.ErrClusterDown, "CLUSTERDOWN"}, {router.ErrUncertain, "UNCERTAIN"},
		{router.ErrTooLarge, "ERR"}, {router.ErrFuture, "ERR"}, {gc.ErrCollected, "ERR"}, {gc.ErrTooManyHolds, "ERR"}, {coord.ErrConflict, "CONFLICT"},
		{errors.New("nobody\r\nthought of it"), "UNCERTAIN"}, {context.Canceled, "UNCERTAIN"}, {resp.Error("ERR x"), "ERR"},
		{fmt.Errorf("%w after %w", router.ErrUncertain, router.ErrTryAgain), "UNCERTAIN"},
	} {
		for _, err := range []error{c.err, fmt.Errorf("what happened: %w", c.err)} {
			text := errorText(err)
			if prefix, _, _ := strings.Cut(text, " "); prefix != c.want || strings.ContainsAny(text, "\r\n") {
				t.Errorf("%v: %q, want prefix %s", err, text, c.want)
			}
		}
	}
}

func TestErrorsReachClient(t *testing.T) {
	r := newFixture(Limits{})
	c := r.client(1, 2)
	r.fake.fail = fmt.Errorf("%w: no leader", router.ErrTryAgain)
	for _, line := range []string{"GET k", "SET k v", "MSET a 1 b 2", "MGET a b", "MSETNX a 1", "SCAN 0", "KEYS *", "TIMESTAMP",
		"WATCH k", "FLUSHALL", "RENAME a b", "KPREFIX p", "KGET k ASOF 0", "KGET k ASOF -5", "DBSIZE", "RANDOMKEY"} {
		if got := c.do(t, line); !strings.HasPrefix(got, "-TRYAGAIN ") || !wellFormed(got, 1) {
			t.Errorf("%s: %q", line, got)
		}
	}
	for _, line := range []string{"GET k", "DBSIZE"} {
		got := c.send([]string{"MULTI"}, strings.Fields(line), []string{"EXEC"})
		if !strings.HasPrefix(got, "+OK\r\n+QUEUED\r\n-TRYAGAIN ") || !wellFormed(got, 3) {
			t.Errorf("EXEC of %s: %q", line, got)
		}
	}
}

// Error replies contain no package names.
func TestErrorsOmitPackageNames(t *testing.T) {
	err := fmt.Errorf("%w: the range did not answer within 5s: %w", router.ErrClusterDown, errors.New("partition: this node does not lead the partition: raftgroup: unreachable"))
	if got, want := errorText(err), "CLUSTERDOWN the range did not answer within 5s: this node does not lead the partition: unreachable"+
		"; nothing was changed, retry later or on another node"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if got := errorText(errors.New("cluster: partition: odd")); got != "UNCERTAIN odd" {
		t.Errorf("%q", got)
	}
}
