package daemon

import (
	"net"
	"strings"
	"time"

	"github.com/rs/zerolog"
)

// notifier sends the server's state to systemd, as described in sd_notify(3).
type notifier struct {
	socket string // the value of NOTIFY_SOCKET; empty if the service manager did not ask
	last   string
	log    zerolog.Logger
}

const notifyTimeout = time.Second

// notify sends a state such as READY=1, if not empty, and a status line. It skips repetitions.
func (n *notifier) notify(state, status string) {
	message := strings.TrimPrefix(state+"\nSTATUS="+strings.ReplaceAll(status, "\n", "; "), "\n")
	if n.socket == "" || message == n.last {
		return
	}
	n.last = message
	conn, err := net.DialTimeout("unixgram", n.socket, notifyTimeout)
	if err == nil {
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(notifyTimeout)) // Write reports a broken socket.
		_, err = conn.Write([]byte(message))
	}
	if err != nil && state != "" {
		n.log.Warn().Err(err).Str("state", state).Msg("cannot notify systemd through NOTIFY_SOCKET")
	}
}
