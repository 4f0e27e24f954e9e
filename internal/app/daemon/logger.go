package daemon

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/base/text"
)

// logLevel is the minimum level of a logger and all loggers derived from it. It can change at any
// time.
type logLevel struct{ atomic.Int32 }

// Sample implements zerolog.Sampler.
func (l *logLevel) Sample(of zerolog.Level) bool { return int32(of) >= l.Load() }

// Logger is a server's logger. CONFIG SET can change its level at run time.
type Logger struct {
	zerolog.Logger
	level *logLevel
}

// NewLogger returns a logger that writes to w with the level and format in cfg.
func NewLogger(w io.Writer, cfg *config.Config) (Logger, error) {
	level, err := zerolog.ParseLevel(cfg.LogLevel)
	if err != nil {
		return Logger{}, fmt.Errorf("log-level = %q: %w", cfg.LogLevel, err)
	}
	least := &logLevel{}
	least.Store(int32(level))
	if cfg.LogFormat == "text" {
		w = zerolog.ConsoleWriter{Out: w, NoColor: !text.IsTerminal(w), TimeFormat: zerolog.TimeFieldFormat,
			FormatPrepare: escapeMessage}
	}
	return Logger{zerolog.New(w).Sample(least).With().Timestamp().Logger(), least}, nil
}

// escapeMessage keeps a message on one line, even if it contains a client's text. ConsoleWriter
// quotes only the other fields.
func escapeMessage(event map[string]any) error {
	if message, ok := event[zerolog.MessageFieldName].(string); ok {
		event[zerolog.MessageFieldName] = text.Escape(message)
	}
	return nil
}
