package transport

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rs/zerolog"
)

// Every cluster accepts a node without a cluster id. After it joins one it reconnects, and other
// clusters reject it.
func TestReconnectChecksClusterID(t *testing.T) {
	var joined atomic.Bool
	other := node(t, "b", newHandler(), cluster("one"))
	joining := node(t, "c", newHandler(), func(c *Config) {
		c.ClusterID = func() string {
			if joined.Load() {
				return "two"
			}
			return ""
		}
	})
	mustCall(t, joining, other.LocalAddr(), otherKind+"echo in", "in")
	mustCall(t, other, joining.LocalAddr(), otherKind+"echo in", "in")
	joined.Store(true)
	joining.Reconnect()
	for from, to := range map[*Network]*Network{joining: other, other: joining} {
		until(t, "a refusal", func() bool {
			_, err := from.Call(t.Context(), to.LocalAddr(), []byte(otherKind+"echo in"))
			return errors.As(err, new(ErrRefused))
		})
	}
}

// logLines is a log whose lines can be waited for.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

// A connection closed by the peer is logged as a warning. One closed locally is not.
func TestRemoteCloseIsAWarning(t *testing.T) {
	log, called := make(logLines, 100), make(logLines, 100)
	a := node(t, "a", newHandler(), func(c *Config) { c.Logger = zerolog.New(log) })
	b := node(t, "b", newHandler(), func(c *Config) { c.Logger = zerolog.New(called) })
	for closes, level := range map[*Network]string{a: "info", b: "warn"} {
		mustCall(t, a, b.LocalAddr(), otherKind+"echo in", "in")
		closes.Reconnect()
		line := <-log
		for !strings.Contains(line, "outgoing peer connection closed") {
			line = <-log
		}
		if !strings.Contains(line, `"level":"`+level+`"`) {
			t.Errorf("closed by %s: %s", closes.cfg.NodeID, line)
		}
	}
	until(t, "the end of what b has accepted", func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.accepted == 0
	})
	for len(called) > 0 {
		if line := <-called; strings.Contains(line, "use of closed") {
			t.Errorf("the called node logged: %s", line)
		}
	}
}
