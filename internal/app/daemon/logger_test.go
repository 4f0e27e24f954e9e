package daemon

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/base/text"
)

func TestLogger(t *testing.T) {
	for format, want := range map[string]string{"json": `"message":"heard"`, "text": "WRN heard"} {
		cfg := config.Default()
		cfg.LogLevel, cfg.LogFormat = "warn", format
		var b bytes.Buffer
		log, err := NewLogger(&b, cfg)
		if err != nil {
			t.Fatal(err)
		}
		log.Info().Msg("not heard")
		log.Warn().Msg("heard")
		log.Flush()
		if got := b.String(); strings.Contains(got, "not heard") || !strings.Contains(got, want) || strings.Contains(got, "\x1b") {
			t.Errorf("%s: %q", format, got)
		}
		made := log.With().Str("from", "x").Logger()
		log.level.Store(int32(zerolog.InfoLevel))
		made.Info().Msg("heard now")
		log.Flush()
		if !strings.Contains(b.String(), "heard now") {
			t.Errorf("%s: after the level was lowered: %q", format, b.String())
		}
	}
}

func TestBlockedLogBlocksNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		cfg := config.Default()
		cfg.LogLevel = "error"
		log, err := NewLogger(w, cfg)
		if err != nil {
			t.Fatal(err)
		}
		for log.buffer.Dropped() < 3 {
			log.Error().Msg(strings.Repeat("x", 1<<20))
		}
		log.Flush()

		go func() {
			log.Flush()
			w.Close()
		}()
		all, _ := io.ReadAll(r)
		if last := string(all[max(0, len(all)-200):]); !strings.Contains(last, "dropped log lines") || !regexp.MustCompile(`lines"?[=:]3\b`).MatchString(last) {
			t.Errorf("the log ends with %q", last)
		}
	})
}

func TestWarnings(t *testing.T) {
	cfg := config.Default()
	var b bytes.Buffer
	warnOfExposure(cfg, zerolog.New(&b))
	if b.Len() != 0 {
		t.Errorf("the defaults are warned of: %s", b.String())
	}
	cfg.Listen, cfg.ClusterListen = ":6379", "localhost:1"
	warnOfExposure(cfg, zerolog.New(&b))
	if !strings.Contains(b.String(), "are refused") || !strings.Contains(b.String(), "KAHUNA_PROTECTED_MODE=false") {
		t.Errorf("in protected mode warned of %s", b.String())
	}
	b.Reset()
	cfg.ProtectedMode = false
	warnOfExposure(cfg, zerolog.New(&b))
	if got := b.String(); !strings.Contains(got, `"listen":":6379"`) || strings.Contains(got, "cluster") {
		t.Errorf("warned of %s", got)
	}
	b.Reset()
	fitClients(cfg, 65536, zerolog.New(&b))
	if b.Len() != 0 || cfg.Server.MaxClients != 10000 {
		t.Errorf("with enough files: clients-max %d, logged %q", cfg.Server.MaxClients, b.String())
	}
	fitClients(cfg, 1024, zerolog.New(&b))
	if !strings.Contains(b.String(), "clients-max") || cfg.Server.MaxClients != 512 {
		t.Errorf("warned %q of too many clients", b.String())
	}
}

func TestLogLinesCannotBeForged(t *testing.T) {
	const input = "a\r\nforged \x1b[31m"
	for _, format := range []string{"text", "json"} {
		cfg := config.Default()
		cfg.LogFormat = format
		var b bytes.Buffer
		log, err := NewLogger(&b, cfg)
		if err != nil {
			t.Fatal(err)
		}
		log.Warn().Str("key", input).Err(errors.New(input)).Strs("keys", []string{input}).Msg(input)
		log.Flush()
		line := strings.TrimSuffix(b.String(), "\n")
		if strings.ContainsFunc(line, text.IsControl) || strings.Count(line, `a\r\nforged`) != 4 {
			t.Errorf("%s: %q", format, line)
		}
	}
}
