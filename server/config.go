package server

import (
	"time"

	"github.com/rs/zerolog"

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

	// MaxClients limits the connections on both ports together. The default is 10,000.
	MaxClients int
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
	// KeepAlive is the idle time before TCP keepalive probes start. The default is 300 s.
	KeepAlive time.Duration
}

// DefaultConfig returns the configuration that the zero Config stands for.
func DefaultConfig() Config { return Config{}.withDefaults() }

func (c Config) withDefaults() Config {
	orDefault(&c.MaxClients, 10_000)
	orDefault(&c.MaxRequestBytes, 16<<20)
	orDefault(&c.InputBytesMax, 1<<30)
	orDefault(&c.OutputBufferBytes, 256<<20)
	orDefault(&c.PushBufferBytes, 32<<20)
	orDefault(&c.AuthTimeout, 10*time.Second)
	orDefault(&c.FrameTimeout, time.Minute)
	orDefault(&c.WriteTimeout, time.Minute)
	orDefault(&c.KeepAlive, 5*time.Minute)
	return c
}

func orDefault[T int | int64 | time.Duration](field *T, value T) {
	if *field == 0 {
		*field = value
	}
}
