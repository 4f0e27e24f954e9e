package locktable

import (
	"testing"
	"time"

	"kahuna/internal/op"
)

func replacing(owner string, token int64) *op.LockAcquire {
	o := exclusive(owner)
	o.Replace, o.Token = true, op.Timestamp(token)
	return o
}

func TestOneWaitingCallWithReplaceGetsTheGrant(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("a"))
	first := r.enter(replacing("b", 0))
	r.pass(time.Millisecond)
	second := r.enter(replacing("b", 0))
	r.unlock("a")
	if e := <-first.outcome; !e.Done || e.Found {
		t.Errorf("the first call got %+v, want a grant of its own", e)
	}
	if e := <-second.outcome; e.Status != op.Exists {
		t.Errorf("the second call got %+v, want the status Exists", e)
	}
	r.wantHolders("b ")
	r.wantEmpty()
}

func TestOneCallReplacesAHold(t *testing.T) {
	r := newHarness(t)
	token := r.lock(exclusive("b")).Int
	first, second := r.enter(replacing("b", token)), r.enter(replacing("b", token))
	r.drain()
	r.want(first, "token")
	r.want(second, "refused")
	r.wantEmpty()
}

func TestGrantWithReplaceSkipsACancelledCall(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("a"))
	first, second := r.enter(replacing("b", 0)), r.enter(replacing("b", 0))
	r.end(first, true)
	r.unlock("a")
	r.want(first, "gone")
	r.want(second, "token")
	r.wantEmpty()
}

// A reader that cannot upgrade yet still learns at once that it has named the wrong hold.
func TestReplacementOfAnotherHoldDoesNotWait(t *testing.T) {
	r := newHarness(t)
	r.lock(shared("a"))
	token := r.lock(shared("b")).Int
	c := r.enter(replacing("b", token+1))
	r.drain()
	r.want(c, "refused")
	r.wantEmpty()
}
