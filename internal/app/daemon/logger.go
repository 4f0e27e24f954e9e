package daemon

import (
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
)

// logLevel is the minimum level of a logger and all loggers derived from it. It can change at any
// time.
type logLevel struct{ atomic.Int32 }

// Sample implements zerolog.Sampler.
func (l *logLevel) Sample(of zerolog.Level) bool { return int32(of) >= l.Load() }

// String returns the name of the level.
func (l *logLevel) String() string { return zerolog.Level(l.Load()).String() }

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
		w = zerolog.ConsoleWriter{Out: w, NoColor: !isTerminal(w), TimeFormat: zerolog.TimeFieldFormat}
	}
	return Logger{zerolog.New(w).Sample(least).With().Timestamp().Logger(), least}, nil
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
