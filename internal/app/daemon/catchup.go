package daemon

import (
	"context"
	"errors"
	"reflect"
	"sync/atomic"
	"time"

	"kahuna/commands"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/clock"
	"kahuna/internal/redis/auth"
	"kahuna/internal/state/fsm"
)

// A node starts with the users and settings of its meta replica, which lacks the changes made while the
// node was down. It therefore admits no client until it has caught up. A node without a majority cannot
// catch up, and operators need its status, so it admits clients after catchUpWaitMax. They reach no data
// before it has caught up.
const (
	catchUpWaitMax = 2 * time.Second
	catchUpPause   = 20 * time.Millisecond // after a failed attempt
)

// catchUp is the progress of a starting node toward the users and settings of its cluster.
type catchUp struct {
	waitEnd time.Time
	done    chan struct{}
	led     atomic.Bool // the node has applied a change as a leader
}

func (c *catchUp) noteChange() {
	if !c.led.Load() { // Partitions call this concurrently, and a load does not contend.
		c.led.Store(true)
	}
}

// wait blocks until the node has caught up, for at most catchUpWaitMax.
func (c *catchUp) wait() {
	select {
	case <-c.done:
	case <-time.After(catchUpWaitMax):
	}
}

func (c *catchUp) isDone() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// mayAdmit reports whether the node may admit clients.
func (k *kahunaNode) mayAdmit() bool {
	if k.catchUp.isDone() {
		return k.knowsCluster()
	}
	return !time.Now().Before(k.catchUp.waitEnd) && k.node.Router().KnownLeader(fsm.Meta) == "" && k.knowsCluster()
}

// startCatchUp catches up in the background. It then disconnects the clients that were admitted under
// outdated users or without the sequence skip, and the subscribers that have missed events because of an outdated setting.
func (k *kahunaNode) startCatchUp(h *commands.Handler) {
	k.catchUp.waitEnd, k.catchUp.done = time.Now().Add(catchUpWaitMax), make(chan struct{})
	users, _ := k.node.Meta().Local(auth.KeyPrefix) // An error counts as a change.
	events, skip := k.settings.Get(eventsSetting), h.SequenceSkip.Load()
	k.background(func(ctx context.Context) {
		if !k.awaitCatchUp(ctx) {
			return
		}
		current, _ := k.node.Meta().Local(auth.KeyPrefix)
		h.ConfirmUsers(!reflect.DeepEqual(users, current) || h.Auth().CheckPassword() != nil || h.SequenceSkip.Load() > skip)
		if k.catchUp.led.Load() && k.settings.Get(eventsSetting) != events {
			h.LoseEvents()
		}
		close(k.catchUp.done)
	})
}

// awaitCatchUp repeats the attempt to catch up. It returns false if ctx ends or the node must stop.
func (k *kahunaNode) awaitCatchUp(ctx context.Context) bool {
	for {
		if k.node.Meta().HasState() {
			switch err := k.settings.CatchUp(ctx); {
			case err == nil:
				return true
			case errors.Is(err, auth.ErrSetting):
				k.fail(exit.With(exit.Config, err))
				return false
			}
		}
		if !clock.Pause(ctx, catchUpPause) {
			return false
		}
	}
}
