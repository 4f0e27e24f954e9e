package commands

import (
	"time"

	"kahuna/commands/command"
	"kahuna/internal/redis/acl"
)

// ReplyTimes estimates how long a command takes, apart from the time for which it asks to block. A client whose
// reply is overdue reads them on another connection, to tell a silent connection from a slow cluster.
type ReplyTimes struct {
	// Usual is the time for a command that meets no failure and little contention.
	Usual time.Duration
	// Longest is the time after which the node's timeouts have ended a command.
	Longest time.Duration
}

// timeoutsPerMemoryWait is the number of request timeouts for which a command can wait for memory.
const timeoutsPerMemoryWait = 5

// replyTimeFields returns the fields that the option REPLYTIME adds to the reply to HELLO.
//
// The estimates do not cover every delay, such as a long script or CLIENT PAUSE. Any running command of the user may be
// the one that the client waits for, so both times are at least twice the delay of each.
func (s *Session) replyTimeFields() command.Map {
	if s.h.replyTimes == nil {
		return nil
	}
	times := s.h.replyTimes()
	if s.Memory.Account.UnderPressure() {
		times.Longest *= timeoutsPerMemoryWait
		times.Usual = times.Longest
	}
	times.Usual = max(times.Usual, 2*s.h.clients.longestDelay(s.auth.entry.Load(), s.h.Now()))
	times.Longest = max(times.Longest, times.Usual)
	topology := s.h.Cluster.Topology()
	return command.Map{{"cluster-id", s.h.identity().ClusterID}, {"cluster-state", topology.State()},
		{"usual-reply-ms", times.Usual.Milliseconds()}, {"longest-reply-ms", times.Longest.Milliseconds()}}
}

// delaysValidPerSession is how long, for each session, the result of a scan of all sessions is reused. Every connection of
// Kahuna's clients begins with REPLYTIME, so a fleet that connects at once would otherwise cause quadratic work.
const delaysValidPerSession = 10 * time.Microsecond

// longestDelay returns the longest replyDelay among the sessions of a user.
func (l *clientList) longestDelay(user *acl.Entry, now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.delaysRead).Abs() >= time.Duration(len(l.byID))*delaysValidPerSession {
		l.delays, l.delaysRead = map[*acl.Entry]time.Duration{}, now
		for _, s := range l.byID {
			entry := s.auth.entry.Load()
			l.delays[entry] = max(l.delays[entry], s.replyDelay(now))
		}
	}
	return l.delays[user]
}

// replyDelay returns how long the client has waited for a reply that is due, or 0. It ignores administrative commands,
// which can run for hours, and the time that the client takes to read. Any goroutine may call it.
func (s *Session) replyDelay(now time.Time) time.Duration {
	if row := s.info.command.Load(); row != nil && row.Has("admin") {
		return 0
	}
	blocked := s.block.blocked.Load()
	if blocked != nil && blocked.ready.Load() {
		return 0
	}
	if blocked != nil && !s.h.pause.on.Load() {
		return max(time.Since(blocked.ctx.deadline), 0)
	}
	if blocked == nil && !s.serving.Load() {
		return 0
	}
	return now.Sub(time.UnixMilli(s.info.seen.Load())) - time.Duration(s.sendTime.Load())
}

// sendReplies sends the buffered replies. It keeps the wait for the socket out of replyDelay, because one client that
// does not read would otherwise raise the estimates for all clients of its user.
func (s *Session) sendReplies() {
	wasServing := s.serving.Swap(false)
	began := s.h.Now()
	_ = s.Conn.Flush()
	s.sendTime.Add(int64(s.h.Now().Sub(began)))
	s.serving.Store(wasServing)
}
