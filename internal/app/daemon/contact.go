package daemon

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/state/fsm"
)

// contact is a node's judgment of its connection to the cluster.
type contact int

const (
	inContact  contact = iota
	leaderless         // No meta leader reaches the node, so its Sentinel port could name a former master.
	cutOff             // The node reaches no majority, so it cannot serve.
)

const (
	contactPoll = 100 * time.Millisecond
	// cutOffAfter is how long a node lacks both a leader and a majority before it is cut off. The polls take up to
	// 3 s before that. The sum is below the default request timeout, so a client waits for only one failing command.
	cutOffAfter = 1500 * time.Millisecond
	// patienceTimeouts is how many election timeouts, of at least a second, the node waits if it lacks only one of
	// the two. An election or an overload can cause that.
	patienceTimeouts = 5
)

// contactMeter derives the contact from periodic observations.
type contactMeter struct {
	patience time.Duration
	// These are the last times at which the node had a leader, had none, and had a majority.
	led, unled, majority time.Time
}

func (m *contactMeter) observe(now time.Time, hasLeader, hasMajority bool) contact {
	if hasLeader {
		m.led = now
	} else {
		m.unled = now
	}
	if hasMajority {
		m.majority = now
	}
	switch {
	case !hasLeader && now.Sub(m.majority) >= cutOffAfter:
		return cutOff
	case min(now.Sub(m.majority), now.Sub(m.unled)) >= m.patience: // Only the node's own calls fail.
		return cutOff
	case now.Sub(m.led) >= m.patience:
		return leaderless
	}
	return inContact
}

// reach reports whether the node knows a meta leader, and whether it reaches that or a majority of the voters.
func (k *kahunaNode) reach() (hasLeader, hasMajority bool) {
	leader, voters := k.node.Router().KnownLeader(fsm.Meta), k.node.Router().State().MetaVoters
	if len(voters) == 0 || leader != "" && !k.node.Status().Unreachable(leader) { // A node without voters is still joining.
		return true, true
	}
	reached := 0
	for _, id := range voters {
		if !k.node.Status().Unreachable(id) {
			reached++
		}
	}
	return leader != "", 2*reached > len(voters)
}

// watchContact closes the clients' connections while the node is cut off, and the Sentinel port while it is not in contact.
func (k *kahunaNode) watchContact(ctx context.Context, port *sentinelPort) {
	now, last := time.Now(), inContact
	meter := contactMeter{patience: patienceTimeouts * max(k.cfg.Timing.HeartbeatTimeout, time.Second), led: now, majority: now}
	for ok := true; ok; ok = clock.Pause(ctx, contactPoll) {
		hasLeader, hasMajority := k.reach()
		state := meter.observe(time.Now(), hasLeader, hasMajority)
		if state == cutOff && last != cutOff {
			k.log.Warn().Msg("this node is cut off from the majority; closing client connections; check the other nodes and the network")
		} else if state != cutOff && last == cutOff {
			k.log.Info().Msg("this node is no longer cut off; keeping client connections")
		}
		last = state
		k.outOfContact.Store(state != inContact)
		if port != nil {
			port.setOpen(state == inContact)
		}
		k.handler.Load().SetCutOff(state == cutOff)
	}
}
