package server

import (
	"cmp"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/cpugate"
	"kahuna/internal/base/memory"
)

// Config holds the server's settings. A zero field selects the default, and a negative duration
// disables that timeout.
type Config struct {
	Logger zerolog.Logger

	// Refuse returns the error (without the leading dash) to send to a client instead of serving
	// it, or "" to serve it. The server calls it once per connection, before reading. If Refuse is
	// nil, every client is served.
	Refuse func(remote string) string

	// MaxClients limits the connections on all ports together. The default is 10,000.
	MaxClients int
	// ReservedClients is the number of places above MaxClients; see Reserved. The default is none.
	ReservedClients int
	// MaxRequestBytes limits the wire size of one command. The default is 16 MiB.
	MaxRequestBytes int
	// InputBytesMax limits the input buffers of all connections together. The default is 1 GiB.
	InputBytesMax int64
	// OutputBufferBytes limits the unsent replies of one connection. The default is 256 MiB.
	OutputBufferBytes int
	// PushBufferBytes limits the unsent pushed data of one connection. The default is 32 MiB.
	PushBufferBytes int
	// PushBytesMax limits the unsent pushed data of all connections together. It is off by default.
	PushBytesMax int64
	// Memory limits the commands and replies of all connections together. It may be nil.
	Memory *memory.Pool
	// Gate admits the handshakes of a NewTLSListener. It may be nil.
	Gate *cpugate.Gate
	// IdleTimeout closes a connection that sends nothing for this long. It is off by default.
	IdleTimeout time.Duration
	// AuthTimeout limits the time from connecting to authenticating, including the TLS handshake.
	// The default is 10 s.
	AuthTimeout time.Duration
	// FrameTimeout limits the time to receive the rest of a partial command. Each 16 KiB received
	// adds one second. The default is 60 s.
	FrameTimeout time.Duration
	// WriteTimeout limits the time for a client to accept each MiB of replies. The default is 60 s.
	WriteTimeout time.Duration
	// KeepAlive is the idle time before TCP keepalive probes start. The default is 300 s, and a negative value turns them off.
	KeepAlive time.Duration
}

// DefaultConfig returns the configuration that the zero Config stands for.
func DefaultConfig() Config { return Config{}.withDefaults() }

func (c Config) withDefaults() Config {
	c.MaxClients = cmp.Or(c.MaxClients, 10_000)
	c.MaxRequestBytes = cmp.Or(c.MaxRequestBytes, 16<<20)
	c.InputBytesMax = cmp.Or(c.InputBytesMax, 1<<30)
	c.OutputBufferBytes = cmp.Or(c.OutputBufferBytes, 256<<20)
	c.PushBufferBytes = cmp.Or(c.PushBufferBytes, 32<<20)
	c.AuthTimeout = cmp.Or(c.AuthTimeout, 10*time.Second)
	c.FrameTimeout = cmp.Or(c.FrameTimeout, time.Minute)
	c.WriteTimeout = cmp.Or(c.WriteTimeout, time.Minute)
	c.KeepAlive = cmp.Or(c.KeepAlive, 5*time.Minute)
	return c
}
