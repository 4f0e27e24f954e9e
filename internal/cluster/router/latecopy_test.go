package router

import (
	"context"
	"testing"

	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// A refusal leaves no record in the log, and the client learns that nothing was changed.
func TestCopyOfARefusedRequestDoesNotRun(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		repeat := s.net.Record()
		s.script(func(context.Context, message) (rpc.Raw, error) { return rpc.Raw{codeDiskLow}, nil })
		s.expectError("the write", s.Do(s.ctx, []op.Op{set(lowKey)}), ErrTryAgain)
		s.script(func(_ context.Context, m message) (rpc.Raw, error) { return allAre(m, done) })
		repeat(s.ctx)
		s.listen(s.net.Start("leader").Endpoint) // The leader restarts.
		repeat(s.ctx)
		if got := s.received(); len(got) > 0 {
			t.Errorf("the leader has run %+v", got)
		}
	})
}
