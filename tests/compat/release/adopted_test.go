package release

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/tests/framework/wire"
)

// writeAdoptedLease stores, in database 7, a lease that has received a lock by a hand-over and was then adopted.
// The keys lease-id and lease-holder let the transcripts name the lease and its holder.
func writeAdoptedLease(s *server) {
	s.must("SELECT 7")
	lease := s.must("LEASE GRANT 2592000000 NEAR handed").Int
	handOver(s, lease)
	holder := s.must(fmt.Sprint("LEASE ADOPT ", lease)).Parts[1].Int
	s.must(fmt.Sprint("LEASE RENEW ", lease, " 2592000000 HOLDER ", holder))
	s.must(fmt.Sprint("KSET adopted v LEASE ", lease))
	s.must(fmt.Sprint("LOCK kept kim 0 LEASE ", lease, " HOLDER ", holder))
	s.must(fmt.Sprint("LOCK freed kim 0 LEASE ", lease, " HOLDER ", holder))
	s.must(fmt.Sprint("UNLOCK freed kim LEASE ", lease, " HOLDER ", holder))
	s.must(fmt.Sprint("MSET lease-id ", lease, " lease-holder ", holder))
	s.must("SELECT 0")
}

// handOver passes a lock from its holder to a waiter with a lease.
func handOver(s *server, lease int64) {
	conn, err := wire.Dial(s.Listen, time.Minute)
	if err != nil {
		s.t.Fatal(err)
	}
	defer conn.Close()
	waiter := &server{s.Server, s.t, conn}
	waiter.must("SELECT 7")
	s.must("LOCK handed ivan 60000")
	granted := make(chan error, 1)
	go func() {
		r, err := conn.Do("LOCK", "handed", "judy", "0", "WAIT", "30000", "WAITED", "3000", "KEEP", "LEASE", fmt.Sprint(lease))
		if err == nil && r.Kind != ':' {
			err = fmt.Errorf("the waiter got %v, want a token", r)
		}
		granted <- err
	}()
	await(s.t, func() error {
		if waiters := s.must("LOCKQUEUE handed").Parts; len(waiters) != 1 {
			return fmt.Errorf("the lock has %d waiters, want 1", len(waiters))
		}
		return nil
	})
	s.must("UNLOCK handed ivan")
	if err := <-granted; err != nil {
		s.t.Fatal(err)
	}
}

func TestRecordingHasAdoptedLeaseAndLimits(t *testing.T) {
	const recorded = "testdata/1.4.0/"
	both := []string{`ACL GETLIMIT jobs => *[$"clients" :7]`, `1 handed => $"judy"`, "1 lease-id => -ERR", "lease-holder => :1"}
	for name, facts := range map[string][]string{"stored.txt": append(both, `$"east,west"`), "restored.txt": both} {
		transcript := strings.Join(readLines(t, recorded+name), "\n")
		for _, fact := range facts {
			if !strings.Contains(transcript, fact) {
				t.Errorf("%s lacks %s", name, fact)
			}
		}
	}
}
