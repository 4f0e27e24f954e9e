package raftgroup

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"
	"golang.org/x/time/rate"
)

// raftLogger forwards Raft's warnings and errors to zerolog and discards lower levels.
type raftLogger struct {
	hclog.Logger // a null logger for the methods that Raft does not use for warnings or errors
	to           zerolog.Logger
	refusals     *rate.Sometimes
}

func newRaftLogger(to zerolog.Logger, refusals *rate.Sometimes) hclog.Logger {
	return raftLogger{hclog.NewNullLogger(), to, refusals}
}

// routineMessages are Raft warnings and errors that accompany every start, failover and new
// replica. They are logged at debug level. Those about a peer repeat several times a second per
// group while a node is down, which the transport already logs once.
var routineMessages = map[string]bool{
	"heartbeat timeout reached, starting election":      true,
	"Election timeout reached, restarting election":     true,
	"duplicate requestVote from":                        true,
	"failed to contact":                                 true,
	"failed to heartbeat to":                            true,
	"failed to appendEntries to":                        true,
	"failed to pipeline appendEntries":                  true,
	"failed to start pipeline replication to":           true,
	"failed to make requestVote RPC":                    true,
	"appendEntries rejected, sending older logs":        true,
	"failed to get previous log":                        true,
	"peer has newer term, stopping replication":         true,
	"rejecting pre-vote request since we have a leader": true,
	"rejecting vote request since we have a leader":     true,

	"rejecting pre-vote request since our last index is greater": true,
	"rejecting pre-vote request since our last term is greater":  true,
	"rejecting vote request since our last index is greater":     true,
	"rejecting vote request since our last term is greater":      true,
}

// refusalMessages repeat for every group and retry while a follower refuses entries or snapshots,
// usually because its disk is nearly full. The node logs one of them per minute as a warning, and
// the rest at debug level. A log that fails permanently is reported by its own fatal error.
var refusalMessages = map[string]bool{
	"failed to append to logs":             true,
	"failed to create snapshot to install": true,
	"failed to copy snapshot":              true,
	"failed to finalize snapshot":          true,
	"failed to install snapshot":           true,
	"failed to send snapshot to":           true,
	"installSnapshot rejected to":          true,
}

// routineError reports whether a message is about a missing log entry, which is normal for a new or
// lagging replica, or about work that Raft refuses during a leadership transfer.
func routineError(args []any) bool {
	return slices.ContainsFunc(args, func(arg any) bool {
		err, ok := arg.(error)
		return ok && (errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, raft.ErrLeadershipTransferInProgress))
	})
}

func (b raftLogger) Warn(msg string, args ...any)  { b.write(zerolog.WarnLevel, msg, args) }
func (b raftLogger) Error(msg string, args ...any) { b.write(zerolog.ErrorLevel, msg, args) }

func (b raftLogger) write(level zerolog.Level, msg string, args []any) {
	switch {
	case routineMessages[msg] || routineError(args):
		level = zerolog.DebugLevel
	case refusalMessages[msg]:
		level = zerolog.DebugLevel
		b.refusals.Do(func() { level = zerolog.WarnLevel })
	}
	if e := b.to.WithLevel(level); e.Enabled() {
		e.Fields(fields(args)).Msg("raft: " + msg)
	}
}

func (b raftLogger) With(args ...any) hclog.Logger {
	return raftLogger{b.Logger, b.to.With().Fields(fields(args)).Logger(), b.refusals}
}

// fields converts hclog's key-value pairs. It formats the values at once, because some are live
// Raft structures.
func fields(args []any) map[string]any {
	m := make(map[string]any, len(args)/2)
	for i := 0; i+1 < len(args); i += 2 {
		value := args[i+1]
		if f, ok := value.(hclog.Format); ok && len(f) > 0 {
			value = fmt.Sprintf(f[0].(string), f[1:]...)
		}
		m[fmt.Sprint(args[i])] = fmt.Sprint(value)
	}
	return m
}
