// Package daemon builds a server from its settings and runs it: it locks the data directory, binds
// the ports, wires the node to the command handler, and shuts everything down in order.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"kahuna/internal/app/admin"
	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/version"
	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/fs/privatetmp"
	"kahuna/internal/cluster/placement"
	"kahuna/server"
)

// readyPoll is the interval at which a starting node is checked for readiness.
const readyPoll = 10 * time.Millisecond

// Run runs a server until ctx ends, in which case it returns nil, or until a fatal error occurs.
// It applies each configuration that arrives on reloads, as far as that needs no restart. Errors
// carry an exit code (see package exit).
func Run(ctx context.Context, cfg *config.Config, log Logger, reloads <-chan *config.Config) error {
	r := &reloader{applied: reloadable(cfg)}
	r.secrets = newSecretWatch(*cfg, r.applied)
	warnOfExposure(cfg, log.Logger)
	warnOfSecrets(cfg, log.Logger)
	logLoweredLimits(cfg, log.Logger)
	fitClients(cfg, openFileLimit(), log.Logger)
	pool := newClientPool(cfg)
	defer governMemory(cfg, pool, log.Logger)()
	return run(ctx, cfg, log.Logger, func(ctx context.Context, cfg *config.Config, ports *ports, _ zerolog.Logger) (runningNode, error) {
		n, err := openNode(ctx, cfg, ports, pool, log)
		if err != nil {
			return nil, err
		}
		r.kahunaNode = n
		n.background(func(ctx context.Context) { r.run(ctx, reloads) })
		n.background(func(ctx context.Context) { n.watchCertificates(ctx, ports.certificates) })
		return n, nil
	})
}

// run locks the data directory, binds the ports, opens the node and serves until ctx ends or an
// error occurs. It then undoes the steps in reverse order.
func run(ctx context.Context, cfg *config.Config, log zerolog.Logger, open opener) (err error) {
	defer func() {
		if errors.Is(err, placement.ErrRemoved) {
			err = exit.With(exit.Config, err) // a supervisor must not restart the node
		}
	}()
	started := time.Now()
	if err := privatetmp.Check(cfg.DataDir); err != nil {
		return exit.With(exit.Config, fmt.Errorf("data-dir: %w", err))
	}
	dir, err := lockDataDir(cfg.DataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	ports, err := bind(ctx, cfg)
	if err != nil {
		return err
	}
	defer ports.close()
	if err := ports.secure(cfg, log); err != nil {
		return exit.With(exit.Config, err)
	}

	r := &running{cfg: cfg, ports: ports, log: log, registry: admin.NewRegistry(), ended: make(chan error, listeners)}
	r.systemd = newNotifier(os.Getenv("NOTIFY_SOCKET"), log)
	defer r.systemd.close()
	stopAdmin := r.startAdmin()
	defer func() { err = errors.Join(err, stopAdmin()) }()
	n, err := open(ctx, cfg, ports, log)
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil // Opening failed only because the server is shutting down.
	}
	if err != nil {
		return fmt.Errorf("cannot open the node: %w", err)
	}
	defer func() {
		if failed := n.Close(); failed != nil {
			err = errors.Join(err, fmt.Errorf("closing the node: %w", failed))
		}
	}()
	if err := r.registry.Register(n.Collector()); err != nil {
		return fmt.Errorf("cannot register a metric: %w", err)
	}
	r.node.Store(&n)
	stopClients := r.startClients(n)
	defer stopClients()
	return r.untilStopped(ctx, n, started)
}

// listeners is the number of listeners that run serves itself: client, cluster and admin.
const listeners = 3

// running is the state of a running server.
type running struct {
	cfg      *config.Config
	ports    *ports
	log      zerolog.Logger
	systemd  *notifier
	registry *prometheus.Registry
	node     atomic.Pointer[runningNode] // nil until the node is open
	draining atomic.Bool
	ended    chan error // errors of listeners; buffered for all of them
}

// ready backs /readyz.
func (r *running) ready() error {
	if r.draining.Load() {
		return errors.New("the server is stopping")
	}
	n := r.node.Load()
	if n == nil {
		return errors.New("the server is starting")
	}
	return (*n).Ready()
}

// serveConsole passes a request to the node's console while the node serves commands.
func (r *running) serveConsole(w http.ResponseWriter, req *http.Request) {
	if n := r.node.Load(); n != nil && !r.draining.Load() {
		(*n).Console().ServeHTTP(w, req)
		return
	}
	http.Error(w, "the server is starting or stopping", http.StatusServiceUnavailable)
}

// adminShutdownTimeout is how long admin requests can delay shutdown.
const adminShutdownTimeout = time.Second

// startAdmin serves the admin listener. It starts first and stops last, so that operators can
// observe startup and shutdown.
func (r *running) startAdmin() (stop func() error) {
	o := admin.Options{Ready: r.ready, Metrics: r.registry, PprofRemote: r.cfg.PprofRemote, TLS: r.ports.adminTLS, Log: r.log}
	if r.cfg.Console {
		o.Console = http.HandlerFunc(r.serveConsole)
	}
	s := admin.New(o)
	var serving sync.WaitGroup
	r.start(&serving, func() error { return s.Serve(r.ports.admin) })
	return func() error {
		ctx, cancel := context.WithTimeout(context.Background(), adminShutdownTimeout)
		defer cancel()
		err := s.Shutdown(ctx)
		serving.Wait()
		if errors.Is(err, context.DeadlineExceeded) {
			return nil // a long request, such as a profile, was cut off
		}
		return err
	}
}

// startClients serves both client listeners.
func (r *running) startClients(n runningNode) (stop func()) {
	c := n.Clients()
	var serving sync.WaitGroup
	r.start(&serving, func() error { return serve(c, r.ports.client, server.PortMain) })
	r.start(&serving, func() error { return serve(c, r.ports.cluster, server.PortCluster) })
	return func() {
		r.drain(n)
		serving.Wait()
	}
}

func serve(c clients, l net.Listener, port server.PortKind) error {
	if err := c.Serve(l, port); err != nil && !errors.Is(err, server.ErrClosed) {
		return fmt.Errorf("the listener on %v: %w", l.Addr(), err)
	}
	return nil
}

// start runs serve in a goroutine of group. An error from serve stops the server.
func (r *running) start(group *sync.WaitGroup, serve func() error) {
	group.Go(func() {
		if err := serve(); err != nil {
			r.ended <- err
		}
	})
}

// handOverTimeout is how long a stopping node waits for the transfer of its leaderships.
const handOverTimeout = 2 * time.Second

// drain transfers leaderships first, so that the remaining clients are routed to the new leaders.
// It then hands over as the Sentinel master, and lets running commands finish within the shutdown timeout.
func (r *running) drain(n runningNode) {
	// A master stays ready during its handover. That can take seconds, in which a load balancer would cut the running
	// writes off from their replies.
	r.draining.Store(!n.IsMaster())
	ctx, cancel := context.WithTimeout(context.Background(), r.cfg.ShutdownTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, n.AbortCommands)()
	drainLeaders(ctx, n)
	n.HandOverMaster(ctx)
	r.draining.Store(true)
	if err := n.Clients().Shutdown(ctx); err != nil {
		r.log.Warn().Err(err).Msg("shutdown timeout expired; running commands were aborted")
	}
	drainLeaders(context.Background(), n) // the node may have become a leader again meanwhile
}

func drainLeaders(ctx context.Context, n runningNode) {
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	n.DrainLeaders(ctx)
}

// stopAllowance is the time for the steps of a shutdown that no setting limits, such as closing the store.
const stopAllowance = 90 * time.Second

// awaitSafeStop waits, for at most shutdown-wait-ms, until the cluster can lose the node.
func (r *running) awaitSafeStop(ctx context.Context, n runningNode) {
	if r.cfg.ShutdownWait == 0 {
		return
	}
	limited, cancel := context.WithTimeout(ctx, r.cfg.ShutdownWait)
	defer cancel()
	report := func(reason error) {
		r.log.Warn().Str("reason", reason.Error()).Msg("delaying the shutdown until the cluster can lose this node; " +
			"start the nodes that are down, or on Kubernetes delete their pods so that they get the update")
		r.systemd.notify("waiting to stop: " + reason.Error())
	}
	if err := n.AwaitSafeStop(limited, report); err != nil && ctx.Err() == nil {
		r.log.Warn().Err(err).Msg("shutdown-wait-ms expired; stopping although the cluster needs this node")
	}
}

// untilStopped blocks until ctx has ended and the node may stop, or until a fatal error occurs. It
// reports when the node is ready. It logs a fatal error immediately, because the caller prints it only
// after shutdown.
func (r *running) untilStopped(ctx context.Context, n runningNode, started time.Time) error {
	poll := time.NewTicker(readyPoll)
	defer poll.Stop()
	served := false
	defer r.systemd.notify("stopping", "STOPPING=1")
	stop, mayStop := ctx.Done(), make(chan struct{})
	waiting := taskgroup.NewStopper(context.Background())
	defer waiting.Stop()
	for {
		select {
		case <-stop:
			stop = nil
			poll.Stop() // systemd must not take a stopping node for ready.
			r.systemd.notify("stopping", "STOPPING=1", extendTimeout(r.cfg.ShutdownWait+r.cfg.ShutdownTimeout+stopAllowance))
			waiting.Go(func() {
				defer close(mayStop)
				r.awaitSafeStop(waiting.Context(), n)
				n.DisconnectCrowd(waiting.Context())
			})
		case <-mayStop:
			return nil
		case err := <-n.Failed():
			if served && errors.Is(err, placement.ErrRemoved) {
				r.log.Info().Str("reason", err.Error()).Msg("shutting down: the node was removed from the cluster")
				return nil // requested by an operator
			}
			r.log.Error().Err(err).Msg("shutting down after a fatal error")
			return fmt.Errorf("the node stopped: %w", err)
		case err := <-r.ended:
			r.log.Error().Err(err).Msg("shutting down: a listener failed")
			return err
		case <-poll.C:
			if err := n.Ready(); err != nil {
				r.systemd.notify(err.Error())
				continue
			}
			poll.Stop()
			served = true
			r.logReady(time.Since(started))
			r.systemd.notify("ready", "READY=1")
		}
	}
}

func (r *running) logReady(took time.Duration) {
	line := r.log.Info()
	if r.ports.sentinel != nil {
		line = line.Stringer("sentinel-listen", r.ports.sentinel.Addr())
	}
	line.
		Stringer("listen", r.ports.client.Addr()).
		Stringer("cluster-listen", r.ports.cluster.Addr()).
		Stringer("peer-listen", r.ports.peer.Addr()).
		Stringer("admin-listen", r.ports.admin.Addr()).
		Str("data-dir", r.cfg.DataDir).
		Str("version", version.Get().Version).
		Int64("took-ms", took.Milliseconds()).
		Msg("ready")
}
