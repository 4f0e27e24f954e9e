package commands

import (
	"cmp"
	"strings"
	"time"
)

// A library that times out may send its write again, so a write must not wait out a grace that exceeds the library's
// timeout; see router.Writer. The protocol does not carry that timeout, so the session infers the library's default.

const (
	// shortestTimeout is assumed for a library that cannot be identified, and leaves it no time for a grace. It is the
	// default of Ruby's redis-client.
	shortestTimeout = time.Second
	// redissonTimeout is assumed if the handshake is only PING.
	redissonTimeout = 3 * time.Second
)

// libraryTimeouts has the shortest default timeout of each library. A minute also stands for none.
var libraryTimeouts = map[string]time.Duration{
	"jedis": 2 * time.Second, "go-redis": 3 * time.Second, "redis-py": 5 * time.Second,
	"Lettuce": time.Minute, "ioredis": time.Minute, "node-redis": time.Minute,
}

// timeoutOfLibrary returns the timeout for a name of CLIENT SETINFO. Libraries add details in parentheses.
func timeoutOfLibrary(name string) time.Duration {
	name, _, _ = strings.Cut(name, "(")
	return cmp.Or(libraryTimeouts[name], shortestTimeout)
}

// inferTimeout looks at the commands of a client until one reveals a library. go-redis before version 9 and
// redis-rb 4 have no handshake, but send their commands in lower case.
func (s *Session) inferTimeout(command []byte) {
	switch w := &s.Work.Writer; {
	case w.HasTimeout() || len(command) == 0:
	case string(command) == "HELLO" || command[0] >= 'a':
		w.SetTimeout(shortestTimeout)
	case string(command) == "PING":
		w.SetTimeout(redissonTimeout)
	}
}
