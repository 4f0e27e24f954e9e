package daemon

import (
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/base/logbuffer"
	"kahuna/internal/base/text"
)

// logLevel is the minimum level of a logger and all loggers derived from it. It can change at any
// time.
type logLevel struct{ atomic.Int32 }

// Sample implements zerolog.Sampler.
func (l *logLevel) Sample(of zerolog.Level) bool { return int32(of) >= l.Load() }

// Logger is a server's logger. It never waits long for its output (see package logbuffer), so its owner
// must call Flush before the process exits. CONFIG SET can change its level at run time.
type Logger struct {
	zerolog.Logger
	level  *logLevel
	buffer *logbuffer.Writer
}

// NewLogger returns a logger that writes to w with the level and format in cfg.
func NewLogger(w io.Writer, cfg *config.Config) (Logger, error) {
	level, err := zerolog.ParseLevel(cfg.LogLevel)
	if err != nil {
		return Logger{}, fmt.Errorf("log-level = %q: %w", cfg.LogLevel, err)
	}
	least := &logLevel{}
	least.Store(int32(level))
	color := text.IsTerminal(w)
	formatted := func(out io.Writer) zerolog.Logger {
		if cfg.LogFormat == "text" {
			out = zerolog.ConsoleWriter{Out: out, NoColor: !color, TimeFormat: zerolog.TimeFieldFormat, FormatPrepare: escapeMessage}
		}
		return zerolog.New(out).With().Timestamp().Logger()
	}
	direct := formatted(w)
	buffer := logbuffer.New(w, func(lines uint64) {
		direct.Error().Uint64("lines", lines).Msg("dropped log lines, which can include audit entries, because standard error did not accept them")
	})
	return Logger{formatted(buffer).Sample(least), least, buffer}, nil
}

// Output returns the writer for lines that are not log entries. It keeps them in order with the entries.
func (l Logger) Output() io.Writer { return l.buffer }

// flushTimeout is how long a blocked log can delay the exit of the process.
const flushTimeout = 2 * time.Second

// Flush waits until the output has all lines, for at most flushTimeout.
func (l Logger) Flush() { l.buffer.Flush(flushTimeout) }

// escapeMessage keeps a message on one line, even if it contains a client's text. ConsoleWriter
// quotes only the other fields.
func escapeMessage(event map[string]any) error {
	if message, ok := event[zerolog.MessageFieldName].(string); ok {
		event[zerolog.MessageFieldName] = text.Escape(message)
	}
	return nil
}
