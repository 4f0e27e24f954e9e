// Package audit writes the audit log: who ran a privileged command, changed an audited key or failed to
// log in, from where, and with which outcome.
package audit

import (
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/text"
)

// Event is one entry of the audit log. It must not contain secrets.
type Event struct {
	User     string
	Client   string // host and port
	Name     string // of the connection, or ""
	Database int
	Command  string // see Line
	Key      string // the key that the command has changed, or ""
	Outcome  string // "ok", "rolled back" or the prefix of the error reply
	// Omitted counts further calls of the same command in the same transaction that have no entry.
	Omitted int
}

// Anyone who can connect can cause denials, so only this many per window get an entry. The others
// are counted. The limit per host keeps one host from hiding the denials of others.
const (
	window         = time.Minute
	hostDenialsMax = 20
	denialsMax     = 200
)

// Log is an audit log. It is safe for concurrent use. A nil Log discards all events.
type Log struct {
	out zerolog.Logger

	mu      sync.Mutex
	timer   *time.Timer    // ends the current window; nil between windows
	denials map[string]int // of the current window, by host; hosts beyond denialsMax count under ""
	written map[string]int // the part of denials that has entries
	total   int            // the sum of written
}

// New returns a Log that writes to out.
func New(out zerolog.Logger) *Log { return &Log{out: out} }

// Record writes an entry.
func (l *Log) Record(e Event) {
	if l == nil {
		return
	}
	entry := l.out.Info().Str("user", shorten(text.Escape(e.User))).Str("client", e.Client).Str("command", e.Command).Str("outcome", e.Outcome)
	if e.Name != "" {
		entry.Str("name", shorten(e.Name))
	}
	if e.Key != "" {
		entry.Str("key", text.Escape(e.Key))
	}
	if e.Database != 0 {
		entry.Int("db", e.Database)
	}
	if e.Omitted > 0 {
		entry.Int("omitted", e.Omitted)
	}
	entry.Msg("audit")
}

// Deny records a failed login or a denied command, within the limits of the current window.
func (l *Log) Deny(e Event) {
	if l != nil && l.admit(e.Client) {
		l.Record(e)
	}
}

func (l *Log) admit(client string) bool {
	host, _, err := net.SplitHostPort(client)
	if err != nil {
		host = client
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer == nil {
		l.timer, l.denials, l.written, l.total = time.AfterFunc(window, l.Flush), map[string]int{}, map[string]int{}, 0
	}
	if l.denials[host] == 0 && len(l.denials) >= denialsMax {
		host = ""
	}
	if l.denials[host]++; l.denials[host] > hostDenialsMax || l.total == denialsMax {
		return false
	}
	l.written[host]++
	l.total++
	return true
}

// Flush ends the current window and reports its denials that have no entry.
func (l *Log) Flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer == nil {
		return
	}
	l.timer.Stop()
	l.timer = nil
	for _, host := range slices.Sorted(maps.Keys(l.denials)) {
		if n := l.denials[host] - l.written[host]; n > 0 {
			if host == "" {
				host = "others"
			}
			l.out.Info().Str("client", host).Str("outcome", "denied").Int("omitted", n).Msg("audit")
		}
	}
}

// Limits on the text of one entry.
const (
	wordBytesMax = 256
	lineBytesMax = 4096
)

// Line formats a command and its arguments as one line of bounded length. It quotes the arguments
// that are not plain words, and hides the credentials in URLs.
func Line(command string, args []string) string {
	var b strings.Builder
	b.WriteString(command)
	for i, arg := range args {
		if b.Len() > lineBytesMax {
			return b.String() + " (" + strconv.Itoa(len(args)-i) + " more)"
		}
		if strings.Contains(arg, "://") {
			arg = text.HideCredentials(arg)
		}
		arg = shorten(arg)
		if quoted := strconv.Quote(arg); arg == "" || len(quoted) != len(arg)+2 || strings.Contains(arg, " ") {
			arg = quoted
		}
		b.WriteString(" " + arg)
	}
	return b.String()
}

func shorten(word string) string {
	if len(word) > wordBytesMax {
		return word[:wordBytesMax] + "..."
	}
	return word
}
