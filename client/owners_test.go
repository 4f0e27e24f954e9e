package client

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestLabels(t *testing.T) {
	for _, label := range []string{"billing", "a@b:1:ff", "two\nlines"} {
		if owner, err := labelledOwner(label); err != nil || labelOf(owner) != label {
			t.Errorf("the owner %q has the label %q, want %q: %v", owner, labelOf(owner), label, err)
		}
	}
	for _, owner := range []string{NewOwner(), "user@example"} {
		if label := labelOf(owner); label != "" {
			t.Errorf("the owner %q has the label %q", owner, label)
		}
	}
}

func TestHeldErrorNamesTheHolder(t *testing.T) {
	bubble(t, func(t *testing.T, f *fake) {
		o := f.options()
		o.Label = "billing"
		p := NewPool(o)
		defer p.Close()
		hold := mustLock(t, p)
		_, err := p.Mutex("x", 0).TryLock(t.Context())
		held, ok := errors.AsType[*HeldError](err)
		want := []Holder{{Owner: hold.Owner(), Label: "billing", Token: hold.Token()}}
		if !ok || !slices.Equal(held.Holders, want) || !strings.Contains(err.Error(), `held by another owner: "billing@`) {
			t.Errorf("%v, with %+v", err, held)
		}
		f.script(map[string][]string{"LOCKINFO": {"drop"}})
		if _, err := p.Mutex("x", 0).TryLock(t.Context()); err.Error() != `locks ["x"]: held by another owner` || time.Since(f.began) > 2*holdersTimeout {
			t.Errorf("without LOCKINFO: %v after %v", err, time.Since(f.began))
		}
	})
}

func TestHeldErrorStaysShort(t *testing.T) {
	err := &HeldError{Names: []string{"x"}, Wait: time.Second, Holders: []Holder{{Owner: "a\x1b"}, {Owner: "b"}, {Owner: "c"}, {}, {}}}
	if want := `locks ["x"]: still held by another owner after 1s: "a\x1b", "b", "c" and 2 more`; err.Error() != want {
		t.Errorf("got %s, want %s", err, want)
	}
}

func TestWaiters(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.script(map[string][]string{"LOCKQUEUE x": {"*1\r\n*6\r\n+owner\r\n+job@host:1:ab\r\n+mode\r\n+shared\r\n+waited-ms\r\n:1500\r\n"}})
		want := []Waiter{{"job@host:1:ab", "job", "shared", 1500 * time.Millisecond}}
		if got, err := p.Waiters(t.Context(), "x"); err != nil || !slices.Equal(got, want) {
			t.Errorf("%+v, %v", got, err)
		}
	})
}
