package admin

import (
	"bytes"
	"log"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/rs/zerolog"
)

// NewRegistry returns a registry with the Go runtime and process collectors.
func NewRegistry() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}

// warnings adapts a logger to the io.Writer that net/http and promhttp log to.
type warnings zerolog.Logger

func (w warnings) Write(line []byte) (int, error) {
	l := zerolog.Logger(w)
	l.Warn().Str("part", "admin").Msg(string(bytes.TrimSpace(line)))
	return len(line), nil
}

func errorLog(l zerolog.Logger) *log.Logger { return log.New(warnings(l), "", 0) }
