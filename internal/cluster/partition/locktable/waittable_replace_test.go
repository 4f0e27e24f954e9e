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
	if e := <-first.end; !e.result.Done || e.public().Found {
		t.Errorf("the first call got %+v, want a grant of its own", e)
	}
	if e := <-second.end; e.result.Status != op.Exists {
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
	first, second := r.enter(replacing("b", 0)), r.enter(replacing("b", 0))
	r.w.leave(first, true)
	r.drain()
	r.want(first, "refused")
	r.want(second, "token")
	r.wantEmpty()
}
