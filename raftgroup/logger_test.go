package raftgroup

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"
	"golang.org/x/time/rate"
)

// Messages that repeat while a node is down are logged at debug level. All others keep their level.
func TestRaftLogLevels(t *testing.T) {
	logAt := func(level zerolog.Level) string {
		var out bytes.Buffer
		b := newRaftLogger(zerolog.New(&out).Level(level), &rate.Sometimes{})
		b.Error("failed to heartbeat to", "peer", "n2")
		b.Warn("failed to contact", "server-id", "n2")
		b.Error("failed to get log", "index", 1, "error", raft.ErrLogNotFound) // for a new replica
		b.Error("failed to take snapshot", "error", raft.ErrLeadershipTransferInProgress)
		b.Error("failed to commit logs", "error", "no space")
		b.Warn("failed to contact quorum of nodes, stepping down")
		return out.String()
	}
	info, debug := logAt(zerolog.InfoLevel), logAt(zerolog.DebugLevel)
	if strings.Count(info, "\n") != 2 || strings.Contains(info, "n2") {
		t.Errorf("at info:\n%s", info)
	}
	if !strings.Contains(info, `"level":"error","error":"no space","message":"raft: failed to commit logs"`) {
		t.Errorf("the error is not logged at error level:\n%s", info)
	}
	if strings.Count(debug, `"level":"debug"`) != 4 || strings.Count(debug, "\n") != 6 {
		t.Errorf("at debug:\n%s", debug)
	}
}

// A follower that refuses entries causes one warning, not an error for each retry.
func TestRefusalsAreLoggedOnce(t *testing.T) {
	var out bytes.Buffer
	refusals := &rate.Sometimes{Interval: time.Hour}
	for range 100 {
		b := newRaftLogger(zerolog.New(&out).Level(zerolog.InfoLevel), refusals)
		b.Error("failed to append to logs", "error", "the disk is nearly full")
		b.Error("failed to send snapshot to", "peer", "n2")
	}
	if got := out.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, `"level":"warn","error":"the disk is nearly full"`) {
		t.Errorf("logged:\n%s", got)
	}
}
