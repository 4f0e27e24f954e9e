package client

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// replay applies all requests so far once more, as a stalled server may.
func (f *fake) replay(calls []string) {
	for _, call := range calls {
		if args := strings.Fields(call); args[0] == "LOCK" || args[0] == "UNLOCK" || args[0] == "LOCKEXTEND" {
			f.do(args, nil)
		}
	}
}

// No request of an earlier acquisition changes the next hold of its owner, however it has ended.
func TestLateRequestsSpareTheNextHold(t *testing.T) {
	for name, faults := range map[string]map[string][]string{
		"released":           nil,
		"release unanswered": {"UNLOCK": {"drop"}},
		"grant unanswered":   {"LOCK x": {"late drop"}, "EXEC": {"late drop"}},
	} {
		for _, names := range [][]string{{"x"}, {"x", "y"}} {
			pooled(t, func(t *testing.T, f *fake, p *Pool) {
				f.script(faults)
				if hold, err := p.Acquire(seconds(t, 1), LockRequest{Names: names, Owner: "a", TTL: 9 * time.Second}); err == nil {
					time.Sleep(4 * time.Second)
					hold.Unlock(t.Context())
				}
				if held := f.owner("x") != ""; held != (name == "release unanswered") {
					t.Errorf("%s: held %t after %q", name, held, f.called(""))
				}
				f.script(nil)
				late := f.called("")
				hold, err := p.Acquire(t.Context(), LockRequest{Names: names, Owner: "a", TTL: time.Hour})
				if err != nil {
					t.Fatalf("%s: %v", name, err)
				}
				f.replay(late)
				time.Sleep(time.Minute)
				for i, lock := range names {
					if f.owner(lock) != "a" || f.at(lock).token != hold.Tokens()[i] {
						t.Errorf("%s: the hold of %s has ended after %q", name, lock, late)
					}
				}
			})
		}
	}
}

// An acquisition that loses one lock releases the others and begins again.
func TestLateReleaseSparesTheSameAcquisition(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.take("z", "other", time.Minute)
		f.script(map[string][]string{"UNLOCK": {"drop"}})
		time.AfterFunc(time.Second, func() { f.take("y", "thief", time.Second) })
		if _, err := p.Acquire(t.Context(), LockRequest{Names: []string{"x", "y", "z"}, Wait: time.Hour}); err != nil {
			t.Fatal(err)
		}
		late := f.called("UNLOCK x")
		f.replay(late)
		if len(late) == 0 || f.owner("x") == "" {
			t.Errorf("x is held by %q after %q", f.owner("x"), late)
		}
	})
}

func TestTakeOverWithoutLockInfo(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.take("x", "a", time.Hour)
		f.script(map[string][]string{"LOCKINFO": {"-NOPERM no\r\n"}})
		if _, err := p.Acquire(t.Context(), LockRequest{Names: []string{"x"}, Owner: "a"}); err != nil {
			t.Error(err)
		}
	})
}

// Each write of a leader names the version that it replaces, and is repeated if that has changed.
func TestProclaimNamesTheVersion(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		const ok, null = ":1\r\n", "$-1\r\n"
		version := func(at string) string { return "*2\r\n+timestamp\r\n:" + at + "\r\n" }
		f.script(map[string][]string{"LEASE GRANT": {":7\r\n"}, "LOCK ": {ok}, "LOCKINFO": {ok},
			"KGET": {null, version("20"), version("30")}, "KSET": {ok, null, ok}})
		leadership, err := p.Election("e", 0).Campaign(t.Context(), "first")
		if err == nil {
			err = leadership.Proclaim(t.Context(), "second")
		}
		want := []string{"KSET e first LEASE 7 IFHELD e 1 IFREV 0", "KSET e second LEASE 7 IFHELD e 1 IFTS 20", "KSET e second LEASE 7 IFHELD e 1 IFTS 30"}
		if got := f.called("KSET"); err != nil || !slices.Equal(got, want) {
			t.Errorf("%v after %q", err, got)
		}
	})
}

// A takeover names the hold of its own owner, and keeps its condition if the look-up is unanswered.
func TestTakeOverFindsItsOwnHold(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		holder := func(owner, token string) string {
			return "*4\r\n+owner\r\n+" + owner + "\r\n+token\r\n:" + token + "\r\n"
		}
		f.script(map[string][]string{
			"LOCK x a 15000 SHARED REPLACE 0": {"-ERR the owner already holds lock 'x' with another token\r\n"},
			"LOCK x a 15000 SHARED REPLACE 5": {":9\r\n"},
			"LOCKINFO":                        {"drop", "*2\r\n+holders\r\n*2\r\n" + holder("a", "5") + holder("b", "6")},
		})
		hold, err := p.Acquire(t.Context(), LockRequest{Names: []string{"x"}, Owner: "a", Shared: true})
		if err != nil || hold.Token() != 9 {
			t.Errorf("%v after %q", err, f.called("LOCK"))
		}
	})
}

// A grant whose reply was lost is released although the last attempt has a definite error.
func TestRefusalAfterALostGrant(t *testing.T) {
	for _, owner := range []string{"", "a"} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.script(map[string][]string{"LOCK ": {"late drop", "-NOPERM no\r\n"}, "LOCKINFO": {"drop", ""}})
			if _, err := p.Acquire(t.Context(), LockRequest{Names: []string{"x"}, Owner: owner}); err == nil || f.owner("x") != "" {
				t.Errorf("%v; x is held by %q after %q", err, f.owner("x"), f.called(""))
			}
		})
	}
}

// The background release also covers a hold with another token, which a late LOCK has acquired.
func TestReleaseIsRepeatedInTheBackground(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.script(map[string][]string{"LOCK ": {"drop", ""}, "UNLOCK": {"-CLUSTERDOWN no\r\n"}})
		hold := mustLock(t, p)
		if hold.Unlock(t.Context()) == nil {
			t.Error("Unlock has succeeded")
		}
		time.Sleep(2 * callTimeout)
		f.take("x", hold.Owner(), time.Hour)
		f.script(nil)
		time.Sleep(callTimeout)
		if f.owner("x") != "" {
			t.Errorf("x is still held after %q", f.called("UNLOCK"))
		}
	})
}

// A second LOCK with REPLACE would fail, or exchange the hold of the first.
func TestRepeatedNameIsRequestedOnce(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Second} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.script(map[string][]string{"LOCKINFO": {"-NOPERM no\r\n"}}) // ends a takeover, which would not let time pass
			hold, err := p.Acquire(t.Context(), LockRequest{Names: []string{"x", "y", "x"}, Owner: "a", Wait: wait})
			if err != nil {
				t.Fatal(err)
			}
			want := []int64{f.at("x").token, f.at("y").token, f.at("x").token}
			if calls := f.called("LOCK x"); len(calls) != 1 || !slices.Equal(hold.Tokens(), want) {
				t.Errorf("wait %v: got the tokens %d after %q, want %d after one request", wait, hold.Tokens(), calls, want)
			}
		})
	}
}
