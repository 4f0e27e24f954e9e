package daemon

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/testutil/logtest"
	"kahuna/internal/cluster/placement"
	"kahuna/server"
)

// anyPorts returns a configuration with free ports and a temporary data directory.
func anyPorts(t *testing.T) *config.Config {
	cfg := config.Default()
	cfg.DataDir = t.TempDir()
	for _, addr := range []*string{&cfg.Listen, &cfg.ClusterListen, &cfg.PeerListen, &cfg.AdminListen} {
		*addr = "127.0.0.1:0"
	}
	return cfg
}

// life is a call of run with a fake node.
type life struct {
	t     *testing.T
	node  *fakeNode
	ports *ports
	stop  context.CancelFunc
	ended chan error
}

// begin starts run and returns while the node is opening. Opening finishes when open is closed.
func begin(t *testing.T, cfg *config.Config, n *fakeNode, open <-chan struct{}) *life {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	l := &life{t: t, node: n, stop: cancel, ended: make(chan error, 1)}
	opening := make(chan *ports, 1)
	go func() {
		l.ended <- run(ctx, cfg, zerolog.Nop(), func(ctx context.Context, _ *config.Config, p *ports, _ zerolog.Logger) (runningNode, error) {
			opening <- p
			select {
			case <-open:
				return n, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		})
	}()
	t.Cleanup(cancel)
	select {
	case l.ports = <-opening:
		return l
	case err := <-l.ended:
		l.ended <- err
	}
	select {
	case l.ports = <-opening: // run has already returned
	default:
		t.Fatalf("ended before the node was opened: %v", <-l.ended)
	}
	return l
}

func closedChannel() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}

// awaitReadyz polls /readyz until it returns status with a body that contains part.
func (l *life) awaitReadyz(status int, part string) {
	l.t.Helper()
	var got string
	for until := time.Now().Add(testTimeout); time.Now().Before(until); {
		code, body, err := fetch("http://" + l.ports.admin.Addr().String() + "/readyz")
		if err == nil && code == status && strings.Contains(body, part) {
			return
		}
		got = body
	}
	l.t.Fatalf("/readyz does not answer %d with %q, but %q", status, part, got)
}

func fetch(url string) (int, string, error) {
	r, err := http.Get(url)
	if err != nil {
		return 0, "", err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	return r.StatusCode, string(body), err
}

// /readyz reflects each phase, and the node is closed only after its clients.
func TestLifeOfAServer(t *testing.T) {
	open := make(chan struct{})
	n := newFakeNode()
	n.set(errors.Join(errors.New("no leader of 1"), errors.New("no leader of 2")))
	n.clients.hold = make(chan struct{})
	n.collector = prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "kahuna_fake"}, func() float64 { return 1 })
	l := begin(t, anyPorts(t), n, open)
	l.awaitReadyz(503, "the server is starting")
	close(open)
	l.awaitReadyz(503, "no leader of 1\nno leader of 2")
	n.set(nil)
	l.awaitReadyz(200, "ready")
	if _, metrics, err := fetch("http://" + l.ports.admin.Addr().String() + "/metrics"); err != nil || !strings.Contains(metrics, "kahuna_fake 1") {
		t.Errorf("the node's metrics are not shown (%v): %s", err, metrics)
	}
	l.stop()
	l.awaitReadyz(503, "the server is stopping")
	<-n.clients.down
	if !n.handedOver.Load() {
		t.Error("clients were let go before others led")
	}
	if n.isClosed() || n.leftOver.Load() {
		t.Error("the node was closed while a command ran")
	}
	close(n.clients.hold)
	if err := <-l.ended; err != nil {
		t.Error(err)
	}
	if !n.isClosed() {
		t.Error("the node was not closed")
	}
	if !n.leftOver.Load() {
		t.Error("what the node was given to lead while it waited for clients was not handed over")
	}
}

// A stuck command delays shutdown by at most the shutdown timeout.
func TestShutdownTimeout(t *testing.T) {
	cfg := anyPorts(t)
	cfg.ShutdownTimeout = time.Millisecond
	n := newFakeNode()
	n.clients.hold = make(chan struct{})
	l := begin(t, cfg, n, closedChannel())
	l.awaitReadyz(200, "ready")
	l.stop()
	if err := <-l.ended; err != nil {
		t.Error(err)
	}
}

// A fatal error stops the server and releases the ports and the data directory.
func TestFatalErrors(t *testing.T) {
	boom := errors.New("boom")
	tests := map[string]func(*fakeNode){
		"the node fails":        func(n *fakeNode) { n.failed <- boom },
		"a listener fails":      func(n *fakeNode) { n.clients.broken[server.PortMain] = boom },
		"the other one fails":   func(n *fakeNode) { n.clients.broken[server.PortCluster] = boom },
		"a metric is no metric": func(n *fakeNode) { n.collector = badCollector{boom} },
	}
	for name, breakIt := range tests {
		t.Run(name, func(t *testing.T) {
			cfg := anyPorts(t)
			n := newFakeNode()
			breakIt(n)
			l := begin(t, cfg, n, closedChannel())
			if err := <-l.ended; !errors.Is(err, boom) && !strings.Contains(err.Error(), "boom") || exit.Code(err) != exit.Fatal {
				t.Errorf("ended with %v", err)
			}
			if !n.isClosed() {
				t.Error("the node was not closed")
			}
			cfg.Listen, cfg.AdminListen = l.ports.client.Addr().String(), l.ports.admin.Addr().String()
			cfg.ClusterListen, cfg.PeerListen = l.ports.cluster.Addr().String(), l.ports.peer.Addr().String()
			if err := once(cfg); err != nil {
				t.Errorf("the second time: %v", err)
			}
		})
	}
}

// A fatal error is written to the structured log.
func TestFatalErrorIsLogged(t *testing.T) {
	var out logtest.Buffer
	n := newFakeNode()
	n.failed <- errors.New("boom")
	err := run(t.Context(), anyPorts(t), zerolog.New(&out), func(context.Context, *config.Config, *ports, zerolog.Logger) (runningNode, error) {
		return n, nil
	})
	if want := `{"level":"error","error":"boom","message":"shutting down after a fatal error"}`; err == nil || !strings.Contains(out.String(), want) {
		t.Errorf("ended with %v, and logged:\n%s", err, out.String())
	}
}

// A node removed while it serves exits with 0. A node removed before it starts exits with the code
// that prevents a restart.
func TestNodeIsRemoved(t *testing.T) {
	for name, test := range map[string]struct {
		starting error // why the node never becomes ready
		code     int
	}{
		"while it serves":      {nil, 0},
		"before it is started": {errors.New("not in the cluster"), exit.Config},
	} {
		n := newFakeNode()
		n.set(test.starting)
		ready := make(logLines, 100)
		ended := make(chan error, 1)
		go func() {
			ended <- run(t.Context(), anyPorts(t), zerolog.New(ready), func(context.Context, *config.Config, *ports, zerolog.Logger) (runningNode, error) { return n, nil })
		}()
		if test.starting == nil {
			for !strings.Contains(<-ready, `"ready"`) {
			}
		}
		n.failed <- placement.ErrRemoved
		if err := <-ended; exit.Code(err) != test.code {
			t.Errorf("%s: ended with %v, exit code %d, want %d", name, err, exit.Code(err), test.code)
		}
		close(ready)
		failed := false
		for line := range ready {
			failed = failed || strings.Contains(line, `"level":"error"`)
		}
		if failed != (test.code != 0) {
			t.Errorf("%s: an error is logged: %v", name, failed)
		}
	}
}

// logLines is a log writer whose lines a test can wait for.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

// once starts a server and stops it immediately. It retries a busy port, which another process may
// briefly use as an ephemeral port.
func once(cfg *config.Config) error {
	for until := time.Now().Add(testTimeout); ; {
		ctx, stop := context.WithCancel(context.Background())
		err := run(ctx, cfg, zerolog.Nop(), func(context.Context, *config.Config, *ports, zerolog.Logger) (runningNode, error) {
			stop()
			return newFakeNode(), nil
		})
		stop()
		if exit.Code(err) != exit.Busy || time.Now().After(until) {
			return err
		}
	}
}

type badCollector struct{ err error }

func (b badCollector) Describe(c chan<- *prometheus.Desc) { c <- prometheus.NewInvalidDesc(b.err) }
func (b badCollector) Collect(chan<- prometheus.Metric)   {}

func TestOpenFails(t *testing.T) {
	cfg := anyPorts(t)
	boom := errors.New("boom")
	err := run(context.Background(), cfg, zerolog.Nop(), func(context.Context, *config.Config, *ports, zerolog.Logger) (runningNode, error) {
		return nil, boom
	})
	if !errors.Is(err, boom) {
		t.Errorf("ended with %v", err)
	}
	stopped := begin(t, cfg, newFakeNode(), nil) // never opens
	stopped.stop()
	if err := <-stopped.ended; err != nil {
		t.Errorf("stop requested while the node was being opened: %v", err)
	}
}

func TestCloseFails(t *testing.T) {
	n := newFakeNode()
	n.closeError = errors.New("the disk is gone")
	l := begin(t, anyPorts(t), n, closedChannel())
	l.awaitReadyz(200, "ready")
	l.stop()
	if err := <-l.ended; !errors.Is(err, n.closeError) || exit.Code(err) != exit.Fatal {
		t.Errorf("ended with %v", err)
	}
}

// A busy port fails before the node opens, names the setting, and leaks nothing.
func TestBusyPort(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for key, field := range map[string]func(*config.Config) *string{
		"listen":         func(c *config.Config) *string { return &c.Listen },
		"cluster-listen": func(c *config.Config) *string { return &c.ClusterListen },
		"peer-listen":    func(c *config.Config) *string { return &c.PeerListen },
		"admin-listen":   func(c *config.Config) *string { return &c.AdminListen },
	} {
		cfg := anyPorts(t)
		*field(cfg) = taken.Addr().String()
		never := func(context.Context, *config.Config, *ports, zerolog.Logger) (runningNode, error) {
			t.Error("the node was opened")
			return nil, errors.New("opened")
		}
		err := run(context.Background(), cfg, zerolog.Nop(), never)
		if exit.Code(err) != exit.Busy || !strings.HasPrefix(err.Error(), key+" = ") || !strings.Contains(err.Error(), "--"+key) {
			t.Errorf("%s: %v", key, err)
		}
		*field(cfg) = "127.0.0.1:0"
		l := begin(t, cfg, newFakeNode(), closedChannel())
		l.stop()
		if err := <-l.ended; err != nil {
			t.Errorf("%s: after the refusal: %v", key, err)
		}
	}
	cfg := anyPorts(t)
	cfg.PeerListen = "192.0.2.1:1"
	if err := run(context.Background(), cfg, zerolog.Nop(), openFake); exit.Code(err) != exit.Config || !strings.HasPrefix(err.Error(), "peer-listen = ") {
		t.Errorf("an address of another machine: %v", err)
	}
}

func TestShutdownWaitIsOptionalAndBounded(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Millisecond} {
		cfg := anyPorts(t)
		cfg.ShutdownWait = wait
		n := newFakeNode()
		ctx, stop := context.WithCancel(t.Context())
		err := run(ctx, cfg, zerolog.Nop(), func(context.Context, *config.Config, *ports, zerolog.Logger) (runningNode, error) {
			stop()
			return n, nil
		})
		stop()
		if err != nil || n.waited.Load() != (wait > 0) {
			t.Errorf("with a limit of %v: waited: %v, error: %v", wait, n.waited.Load(), err)
		}
		if !n.uncrowded.Load() {
			t.Error("the shutdown began without DisconnectCrowd")
		}
	}
}
