package client

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

const adoptedReply = "-ERR lease 7 has another holder\r\n"

func TestAdopt(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.script(map[string][]string{"LEASE ADOPT 7": {"drop", "*4\r\n+holder\r\n:55\r\n+ttl-ms\r\n:6000\r\n"}, "LEASE RE": {":1\r\n"}})
		if _, err := p.Adopt(t.Context(), 8); !errors.Is(err, ErrLost) {
			t.Errorf("a lease that has ended: %v", err)
		}
		lease, err := p.Adopt(t.Context(), 7)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		err = lease.Revoke(t.Context())
		want := []string{"LEASE RENEW 7 HOLDER 55", "LEASE REVOKE 7 HOLDER 55"}
		if got := f.called("LEASE RE"); err != nil || lease.TTL() != 6*time.Second || !slices.Equal(got, want) {
			t.Errorf("%v after %q, with a length of %v", err, got, lease.TTL())
		}
	})
}

// The previous holder learns of the adoption at its next renewal, and releases nothing of its successor.
func TestAdoptedLeaseIsLost(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.serveLeases(replyTo("LEASE RE", adoptedReply))
		lease, err := p.Grant(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}
		hold, err := p.Acquire(t.Context(), LockRequest{Names: []string{"x"}, Lease: lease})
		if err != nil {
			t.Fatal(err)
		}
		wantEnd(t, f, hold.Context(), 5*time.Second, ErrLost)
		unlocked, revoked := hold.Unlock(t.Context()), lease.Revoke(t.Context())
		if !errors.Is(unlocked, ErrLost) || !errors.Is(revoked, ErrLost) || len(f.called("UNLOCK")) > 0 {
			t.Errorf("%v and %v after %q", unlocked, revoked, f.called(""))
		}
	})
}

func TestRevokeBeforeTheAdoptionIsKnown(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.script(map[string][]string{"LEASE GRANT": {":7\r\n"}, "LEASE REVOKE": {adoptedReply}})
		lease, err := p.Grant(t.Context(), 0)
		if err == nil {
			err = lease.Revoke(t.Context())
		}
		if got := f.called("LEASE REVOKE"); !errors.Is(err, ErrLost) || !slices.Equal(got, []string{"LEASE REVOKE 7 HOLDER 0"}) {
			t.Errorf("%v after %q", err, got)
		}
	})
}

func TestAdoptRefusesAShortLease(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.script(map[string][]string{"LEASE ADOPT 7": {"*4\r\n+holder\r\n:55\r\n+ttl-ms\r\n:100\r\n"}})
		if _, err := p.Adopt(t.Context(), 7); err == nil || !strings.Contains(err.Error(), "lasts 100ms, which is too short") {
			t.Error(err)
		}
	})
}

func TestElectionGrantsItsLeaseNearItsLock(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.serveLeases(noOverride)
		_, err := p.Election("e", 0).Campaign(t.Context(), "me")
		if got := f.called("LEASE GRANT"); err != nil || !slices.Equal(got, []string{"LEASE GRANT 15000 NEAR e"}) {
			t.Errorf("%v after %q", err, got)
		}
	})
}
