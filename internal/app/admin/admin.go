// Package admin serves the HTTP endpoints for operators. Only the console has authentication, so
// the port belongs on loopback or a management network.
//
//	/livez          200 while the process serves HTTP
//	/readyz         200, or 503 with one reason per line
//	/metrics        Prometheus text format
//	/debug/pprof/   Go profiles; only for local requests by default
//	/ui/            the web console, to which / redirects
package admin

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/rs/zerolog"
	"golang.org/x/net/netutil"
)

// Limits of the listener, sized for a few operators and scrapers.
const (
	connectionsMax    = 128
	scrapesMax        = 4
	headerBytesMax    = 16 << 10
	readTimeout       = 10 * time.Second
	idleTimeout       = time.Minute
	scrapeTimeout     = 10 * time.Second
	profileSecondsMax = 120
	// a profile is written after it has been collected
	writeTimeout         = (profileSecondsMax + 10) * time.Second
	readyReasonsBytesMax = 64 << 10
)

// Options configures a Server.
type Options struct {
	// Ready returns nil if the node can serve commands. Joined errors are shown one per line. It is
	// called concurrently.
	Ready func() error
	// Metrics is served at /metrics. See NewRegistry.
	Metrics prometheus.Gatherer
	// PprofRemote serves profiles even if the listener is not on loopback.
	PprofRemote bool
	// Console, if not nil, serves the paths below /ui/.
	Console http.Handler
	// TLS, if not nil, is required of all clients.
	TLS *tls.Config
	Log zerolog.Logger
}

// Server is the admin HTTP server.
type Server struct {
	options Options
	http    http.Server
}

// New returns a Server that is not listening yet.
func New(o Options) *Server {
	return &Server{options: o, http: http.Server{
		ReadHeaderTimeout: readTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    headerBytesMax,
		ErrorLog:          errorLog(o.Log),
	}}
}

// Serve takes ownership of l and serves it. It returns nil after Shutdown. Call it once.
func (s *Server) Serve(l net.Listener) error {
	s.http.Handler = s.handler(onLoopback(l.Addr()))
	accepted := netutil.LimitListener(l, connectionsMax) // further clients wait in the kernel's accept queue
	if s.options.TLS != nil {
		accepted = tls.NewListener(accepted, s.options.TLS) // outermost, so that requests know of it
	}
	if err := s.http.Serve(accepted); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("the admin listener on %v: %w", l.Addr(), err)
	}
	return nil
}

// Shutdown stops listening, waits for running requests until ctx ends, and closes all connections.
func (s *Server) Shutdown(ctx context.Context) error {
	err := s.http.Shutdown(ctx)
	return errors.Join(err, s.http.Close())
}

func (s *Server) handler(loopback bool) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { text(w, http.StatusOK, "live") })
	mux.HandleFunc("GET /readyz", s.readyz)
	mux.Handle("GET /metrics", promhttp.HandlerFor(s.options.Metrics, promhttp.HandlerOpts{
		ErrorLog:            errorLog(s.options.Log),
		ErrorHandling:       promhttp.ContinueOnError, // one broken collector does not hide the others
		MaxRequestsInFlight: scrapesMax,
		Timeout:             scrapeTimeout,
	}))
	if s.options.Console != nil {
		mux.Handle("/ui/", s.options.Console)
		mux.Handle("GET /{$}", http.RedirectHandler("/ui/", http.StatusFound))
	}
	profiles := profiles()
	mux.HandleFunc("/debug/pprof/", func(w http.ResponseWriter, r *http.Request) {
		if !s.options.PprofRemote && !(loopback && IsLocal(r)) {
			text(w, http.StatusForbidden, "profiles are served only on loopback, to direct requests for localhost or a loopback address; set pprof-remote to allow others")
			return
		}
		profiles.ServeHTTP(w, r)
	})
	return mux
}

func (s *Server) readyz(w http.ResponseWriter, _ *http.Request) {
	err := s.options.Ready()
	if err == nil {
		text(w, http.StatusOK, "ready")
		return
	}
	reasons := err.Error()
	if len(reasons) > readyReasonsBytesMax {
		reasons = reasons[:readyReasonsBytesMax] + "\n..."
	}
	text(w, http.StatusServiceUnavailable, reasons)
}

func profiles() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", programName)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("POST /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	return mux
}

// programName replaces pprof.Cmdline. It omits all arguments, because any of them may be a secret.
func programName(w http.ResponseWriter, _ *http.Request) { text(w, http.StatusOK, os.Args[0]) }

// text writes a plain text response that must not be cached.
func text(w http.ResponseWriter, status int, lines string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	fmt.Fprintln(w, lines) // an error means that the client has disconnected
}

func onLoopback(a net.Addr) bool {
	tcp, ok := a.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}

// IsLocal reports whether a request comes directly from this host and names it. The Host check stops
// DNS rebinding, and the header check stops proxies that declare themselves.
func IsLocal(r *http.Request) bool {
	for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Real-Ip"} {
		if r.Header.Get(name) != "" {
			return false
		}
	}
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	host := (&url.URL{Host: r.Host}).Hostname()
	return err == nil && remote.Addr().IsLoopback() && (strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback())
}
