package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/net/certs"
	"kahuna/server"
)

// ports holds the server's listeners.
type ports struct {
	client, cluster, peer, admin net.Listener
	// sentinel is nil without sentinel-listen. Once it is closed, reopenSentinel listens on its address again.
	sentinel       net.Listener
	reopenSentinel func() (net.Listener, error)

	adminTLS     *tls.Config   // nil without TLS
	certificates *certs.Source // nil if no listener uses tls-cert-file
}

// listenAddresses returns the settings of the client, cluster, peer, admin and Sentinel listeners, in this order.
func listenAddresses(cfg *config.Config) []config.Value {
	all := []config.Value{
		{Key: "listen", Text: cfg.Listen}, {Key: "cluster-listen", Text: cfg.ClusterListen},
		{Key: "peer-listen", Text: cfg.PeerListen}, {Key: "admin-listen", Text: cfg.AdminListen},
	}
	if cfg.SentinelListen != "" {
		all = append(all, config.Value{Key: "sentinel-listen", Text: cfg.SentinelListen})
	}
	return all
}

// bind opens all listeners or none, so that a port conflict is reported before anything starts.
func bind(ctx context.Context, cfg *config.Config) (*ports, error) {
	p, bound := new(ports), map[string]string{}
	listeners := []*net.Listener{&p.client, &p.cluster, &p.peer, &p.admin, &p.sentinel}
	for i, l := range listenAddresses(cfg) {
		listener, err := new(net.ListenConfig).Listen(ctx, "tcp", l.Text)
		if err != nil {
			p.close()
			if other := bound[l.Text]; other != "" {
				return nil, samePortError(other, l)
			}
			return nil, bindError(l.Key, l.Text, err)
		}
		*listeners[i], bound[l.Text] = listener, l.Key
	}
	return p, nil
}

func samePortError(other string, l config.Value) error {
	return exit.With(exit.Config, fmt.Errorf("%s and %s are both %q: each needs a port of its own", other, l.Key, l.Text))
}

func bindError(key, address string, err error) error {
	if errors.Is(err, syscall.EADDRINUSE) {
		return exit.With(exit.Busy, fmt.Errorf("%s = %q: the port is in use by another program; stop that one, or choose "+
			"another with --%s", key, address, key))
	}
	return exit.With(exit.Config, fmt.Errorf("%s = %q: %w", key, address, err))
}

// loadServerTLS loads the TLS files for clients. It returns nil if no listener uses them.
func loadServerTLS(cfg *config.Config, log zerolog.Logger) (*certs.Source, error) {
	if !cfg.ServesTLS() {
		return nil, nil
	}
	files := certs.Files{Cert: cfg.TLSCertFile, Key: cfg.TLSKeyFile, CA: cfg.TLSCACertFile, Clients: clientCertificates[cfg.TLSAuthClients],
		Verify: certs.AsClient}
	source, err := certs.Load(files, func(err error) { log.Error().Err(err).Msg("failed to reload the TLS files") })
	if err != nil {
		return nil, fmt.Errorf("cannot load the TLS files: %w", err)
	}
	return source, nil
}

// secure sets up TLS for the listeners that are configured for it.
func (p *ports) secure(cfg *config.Config, log zerolog.Logger) error {
	source, err := loadServerTLS(cfg, log)
	if err != nil {
		return err
	}
	p.certificates = source
	forClients := func(l net.Listener) net.Listener {
		if l == nil || !cfg.ListenTLS {
			return l
		}
		return server.NewTLSListener(l, source.Config())
	}
	p.client, p.sentinel = forClients(p.client), forClients(p.sentinel)
	p.reopenSentinel = func() (net.Listener, error) {
		l, err := net.Listen("tcp", p.sentinel.Addr().String())
		return forClients(l), err
	}
	if cfg.AdminTLS {
		p.adminTLS = source.Config()
	}
	if cfg.ClusterTLS {
		p.cluster = server.NewTLSListener(p.cluster, source.Config())
	}
	return nil
}

// clientCertificates maps the values of tls-auth-clients.
var clientCertificates = map[string]tls.ClientAuthType{
	config.TLSClientsNo: tls.NoClientCert, config.TLSClientsOptional: tls.VerifyClientCertIfGiven, config.TLSClientsYes: tls.RequireAndVerifyClientCert,
}

// close closes all listeners. Closing a listener twice is harmless.
func (p *ports) close() {
	for _, l := range []net.Listener{p.client, p.cluster, p.peer, p.admin, p.sentinel} {
		if l != nil {
			l.Close()
		}
	}
}
