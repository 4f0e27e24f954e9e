package wait

import (
	"context"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// Below cluster version 3 a leader may run release 1.1.0, which does not know keyCondition. Each
// node then queues its own commands, and learns of pushes from the change feed. A node of that
// release registers the first ticket of its own queue with the leader, and expects an offer.

// registrationInterval is how often a node of release 1.1.0 repeats its registrations.
const registrationInterval = 10 * time.Second

var (
	registerMethod = rpc.NewMethod[keyCondition, rpc.Empty](rpc.PopRegister)
	// offerMethod makes the node's first waiter pop, and returns the next ticket or 0.
	offerMethod = rpc.NewMethod[keyCondition, rpc.Uint](rpc.PopOffer)
)

func (s *Service) keyQueuesAreLocal() bool { return s.router.Version().Get() < op.V3 }

// followChanges reads the key of a queue after each change. After an error or the upgrade, it makes
// the waiters enter again.
func (t *KeyTable) followChanges(q *keyQueue) {
	key := []byte(q.id.key)
	slot := op.Slot(key) // Other partitions may have no leader.
	for q.ctx.Err() == nil && t.s.keyQueuesAreLocal() {
		since, err := t.s.router.Now(q.ctx, 1) // Taken before the read, so that no push is missed.
		if err != nil {
			break
		}
		t.mu.Lock()
		t.read(q)
		t.mu.Unlock()
		ctx, cancel := context.WithTimeout(q.ctx, waitSlice)
		got := make(chan error, 1)
		t.s.deps.AwaitChanges(ctx, &op.Changes{
			Space: op.SpaceKey, Prefix: key, Since: since, Limit: 1, MaxBytes: 1,
			From: op.Position{Slot: slot}, To: op.Position{Slot: (slot + 1) % op.Slots},
		}, func(out op.Outcome) { got <- out.Err })
		err = <-got
		cancel()
		if err != nil {
			break
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.evict(q, allWaiters)
}

func (s *Service) handleRegister(_ context.Context, m keyCondition) (rpc.Empty, error) {
	s.register(m)
	return rpc.Empty{}, nil
}

// register queues a waiter that stands for all waiters of another node.
func (s *Service) register(m keyCondition) {
	ctx, cancel := context.WithTimeout(s.ctx, 3*registrationInterval)
	s.keys.enter(ctx, nil, &m, func(res op.Result, _ error) {
		cancel()
		if res.Done {
			s.running.Go(func() { s.offer(m) })
		}
	})
}

func (s *Service) offer(m keyCondition) {
	ctx, cancel := context.WithTimeout(s.ctx, wakeTimeout)
	defer cancel()
	next, _ := offerMethod.Call(ctx, s.deps.Endpoint, m.node, m) // After an error, the node registers again.
	if next != 0 {
		s.register(keyCondition{m.id, m.node, op.Timestamp(next)})
	}
	if op.Timestamp(next) != m.ticket {
		s.keys.leave(&m)
	}
}
