package daemon

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/async/taskgroup"
)

// notifier sends the server's state to systemd, as described in sd_notify(3). Its callers never wait for
// systemd. A nil notifier sends nothing.
type notifier struct {
	socket  string
	log     zerolog.Logger
	changed chan struct{}
	sending *taskgroup.Stopper

	mu     sync.Mutex
	states []string // assignments such as READY=1 that are not sent yet
	status string
}

// notifyTimeout bounds one attempt to send, and is the pause after a failed one.
const notifyTimeout = time.Second

// newNotifier returns a notifier for the value of NOTIFY_SOCKET, or nil if that is empty. The caller must
// call close.
func newNotifier(socket string, log zerolog.Logger) *notifier {
	if socket == "" {
		return nil
	}
	n := &notifier{socket: socket, log: log, changed: make(chan struct{}, 1), sending: taskgroup.NewStopper(context.Background())}
	n.sending.Go(func() { n.run(n.sending.Context()) })
	return n
}

// notify sends a status line and states such as READY=1. A status may be overtaken by the next one, but each
// state is repeated until systemd has taken it.
func (n *notifier) notify(status string, states ...string) {
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if status != n.status || len(states) > 0 {
		n.status = status
		n.states = append(n.states, states...)
		notify.Send(n.changed)
	}
}

// extendTimeout returns the state that makes systemd wait for at least d from now.
func extendTimeout(d time.Duration) string {
	return fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", d.Microseconds())
}

func (n *notifier) run(ctx context.Context) {
	var retry <-chan time.Time // nil unless the last attempt has failed
	for ctx.Err() == nil {
		select {
		case <-n.changed:
		case <-retry:
		case <-ctx.Done():
			return
		}
		err := n.send()
		if err != nil && retry == nil {
			n.log.Warn().Err(err).Msg("cannot notify systemd through NOTIFY_SOCKET; retrying")
		}
		retry = nil
		if err != nil {
			retry = time.After(notifyTimeout)
		}
	}
}

// send sends the unsent states and the current status in one message.
func (n *notifier) send() error {
	n.mu.Lock()
	states, status := slices.Clone(n.states), n.status
	n.mu.Unlock()
	conn, err := net.DialTimeout("unixgram", n.socket, notifyTimeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(notifyTimeout)) // Write reports a broken socket.
	lines := append(states, "STATUS="+strings.ReplaceAll(status, "\n", "; "))
	if _, err := conn.Write([]byte(strings.Join(lines, "\n"))); err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.states = n.states[len(states):]
	return nil
}

// close stops the notifier after a last attempt to send its states.
func (n *notifier) close() {
	if n == nil {
		return
	}
	n.sending.Stop()
	if len(n.states) > 0 {
		_ = n.send() // systemd learns of the exit anyway.
	}
}
