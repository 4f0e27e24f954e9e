package wait

import (
	"context"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

const WakeTimeout = wakeTimeout

// WaitThen is AwaitLock without options.
func (s *Service) WaitThen(ctx context.Context, o *op.LockAcquire, then func(op.Outcome)) {
	s.AwaitLock(ctx, Lock{Acquire: o}, then)
}

// Call is one call of a waiter at a replica, without the retries of a request.
type Call struct {
	Outcome chan op.Outcome
	Leave   func()
}

func (s *Service) call(ctx context.Context, at *partition.Replica, c condition) Call {
	got := make(chan op.Outcome, 2) // A second outcome fails the test instead of blocking it.
	c.enter(ctx, s, at, 0, func(res op.Result, err error) { got <- op.Outcome{Result: res, Err: err} })
	return Call{got, func() { c.leave(s, at) }}
}

// EnterList queues a waiter of a node for the elements of a list.
func (s *Service) EnterList(ctx context.Context, at *partition.Replica, key, node string, ticket op.Timestamp) Call {
	return s.call(ctx, at, &keyCondition{queueID{key: key, typ: op.TypeList}, node, ticket})
}

// EnterStream queues a reader for any entry of a stream.
func (s *Service) EnterStream(ctx context.Context, at *partition.Replica, key string) Call {
	return s.call(ctx, at, &entryCondition{key: key})
}

// Size returns the number of queues and streams that have waiters.
func (t *KeyTable) Size() int { return int(t.size.Load()) }
