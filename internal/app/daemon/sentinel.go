package daemon

import (
	"cmp"
	"context"
	"net"
	"strconv"
	"time"

	"github.com/rs/zerolog"

	"kahuna/commands"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/sentinel"
	"kahuna/server"
)

// sentinelLimits are small, because the clients of the Sentinel port do not log in.
var sentinelLimits = server.Limits{BulkBytes: 16 << 10, RequestBytes: 32 << 10, PipelineCommands: 16}

// startFailover starts what leads clients to another node when theirs fails. h is nil without a Sentinel port.
func (k *kahunaNode) startFailover(ports *ports, h *commands.Sentinel) {
	n, cfg := k.node, k.cfg
	deps := sentinel.Deps{
		NodeID: n.Identity().Node(), Meta: n.Meta(), Router: n.Router(), Status: n.Status(), Logger: k.log,
		OnSwitch: func(_, _ string) {},
		Serving: func() bool {
			users := k.handler.Load().Auth()
			return !k.outOfContact.Load() && users.KnowsUsers() && users.CheckPassword() == nil
		},
	}
	var port *sentinelPort
	if h != nil {
		deps.Own.Client = k.addressForClients(ports.client, cfg.AdvertisePort)
		deps.Own.Sentinel = k.addressForClients(ports.sentinel, cfg.AdvertiseSentinelPort)
		if membership.Loopback(ports.client.Addr().String()) && !membership.Loopback(ports.sentinel.Addr().String()) && cfg.AdvertisePort == 0 {
			k.log.Warn().Str("listen", cfg.Listen).Msg("remote Sentinel clients cannot reach this node as their master; set listen to an address that they can reach")
		}
		deps.OnSwitch, deps.HasSubscribers, deps.PauseWrites = h.Announce, h.HasSubscribers, k.handler.Load().PauseForSwitch
		port = &sentinelPort{k: k, handler: h, listen: ports.reopenSentinel}
		port.failures = k.log.Sample(&zerolog.BurstSampler{Burst: 1, Period: time.Minute})
	}
	k.sentinel.Start(deps)
	k.background(k.sentinel.Run)
	if port != nil {
		port.serve(ports.sentinel)
	}
	if port != nil || cfg.CutOffClosesClients {
		k.background(func(ctx context.Context) { k.watchContact(ctx, port) })
	}
}

// addressForClients is like advertised, but gives a wildcard listener the host of the peer address. If that is
// on loopback, all nodes share a machine, and the host stays empty.
func (k *kahunaNode) addressForClients(l net.Listener, port int) string {
	host := ""
	if peer := k.node.Membership().Self().PeerAddr; !membership.Loopback(peer) {
		host, _, _ = net.SplitHostPort(peer)
	}
	port = cmp.Or(port, l.Addr().(*net.TCPAddr).Port)
	return cmp.Or(advertised(k.cfg, l.Addr(), port), net.JoinHostPort(host, strconv.Itoa(port)))
}

// sentinelPort opens and closes the Sentinel port. Error replies are not enough: some libraries keep asking
// the first Sentinel that accepts their connection.
type sentinelPort struct {
	k        *kahunaNode
	handler  *commands.Sentinel
	listen   func() (net.Listener, error)
	failures zerolog.Logger
	listener net.Listener // nil while the port is closed
}

func (p *sentinelPort) setOpen(open bool) {
	if !open {
		p.close()
		return
	}
	if p.listener != nil {
		return
	}
	l, err := p.listen()
	if err != nil {
		p.failures.Error().Err(err).Msg("cannot reopen sentinel-listen; retrying; stop any other program that uses the port")
		return
	}
	p.k.log.Info().Msg("reopened the Sentinel port")
	p.serve(l)
}

func (p *sentinelPort) close() {
	if p.listener != nil {
		p.k.log.Warn().Msg("closing the Sentinel port until this node is in contact with a meta leader")
		p.listener.Close()
		p.listener = nil
	}
	p.handler.CloseClients() // A handshake can finish after the listener has closed.
}

func (p *sentinelPort) serve(l net.Listener) {
	p.listener = l
	stop := context.AfterFunc(p.k.loops.Context(), func() { l.Close() })
	p.k.background(func(context.Context) {
		defer stop()
		_ = p.k.server.Serve(l, server.PortSentinel) // It fails only after a call of Close or Shutdown.
	})
}
