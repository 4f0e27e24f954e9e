package stats

import (
	"encoding/hex"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/redis/acl"
)

// Monitors is the set of clients in MONITOR mode. While it is empty, it costs each command one
// atomic load.
type Monitors struct {
	n   atomic.Int32
	mu  sync.Mutex // guards all
	all map[int64]func(line string, sender *acl.Entry)
}

// Add registers a client. send receives each line and must not block.
func (m *Monitors) Add(clientID int64, send func(line string, sender *acl.Entry)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.all == nil {
		m.all = map[int64]func(string, *acl.Entry){}
	}
	m.all[clientID] = send
	m.n.Store(int32(len(m.all)))
}

// Remove unregisters a client.
func (m *Monitors) Remove(clientID int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.all, clientID)
	m.n.Store(int32(len(m.all)))
}

// Active reports whether any client is registered.
func (m *Monitors) Active() bool { return m.n.Load() > 0 }

// Feed sends a redacted command line to all monitors. from is the client's address, or "lua".
func (m *Monitors) Feed(now time.Time, db int, sender *acl.Entry, from string, args [][]byte) {
	line := fmt.Appendf(nil, "%d.%06d [%d %s]", now.Unix(), now.Nanosecond()/1000, db, from)
	for _, a := range redact(args) {
		line = appendQuoted(append(line, ' '), a)
	}
	text := string(line)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, send := range m.all {
		send(text, sender)
	}
}

// appendQuoted appends text with the quoting and escapes of Redis.
func appendQuoted(dst, text []byte) []byte {
	dst = append(dst, '"')
	for _, b := range text {
		switch escape := strings.IndexByte("\"\\\n\r\t\a\b", b); {
		case escape >= 0:
			dst = append(dst, '\\', `"\nrtab`[escape])
		case b >= ' ' && b <= '~':
			dst = append(dst, b)
		default:
			dst = hex.AppendEncode(append(dst, `\x`...), []byte{b})
		}
	}
	return append(dst, '"')
}
