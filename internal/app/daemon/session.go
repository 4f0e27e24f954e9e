package daemon

import (
	"context"
	"crypto/tls"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/internal/app/config"
	"kahuna/internal/redis/resp"
	"kahuna/server"
)

// reservedClients is how many administrators can connect when clients-max is reached.
const reservedClients = 16

// session adapts a commands.Session to server.Session.
type session struct {
	*commands.Session
	limits server.Limits
	cmds   []commands.Request
}

// Serve executes a batch of pipelined commands.
func (s *session) Serve(ctx context.Context, cmds []server.Command, w *resp.Writer) bool {
	for i := range cmds {
		s.cmds = append(s.cmds, commands.Request{Args: cmds[i].Args, Refused: cmds[i].Refused})
	}
	keep := s.Session.Serve(ctx, s.cmds, w)
	clear(s.cmds)
	s.cmds = s.cmds[:0]
	return keep
}

// Limits returns the connection's limits. Subscribers are exempt from the idle timeout.
func (s *session) Limits() server.Limits {
	l := s.limits
	l.KeepIdle = s.Listening()
	l.Unauthenticated = s.Unauthenticated()
	l.Closing = s.Dismissed()
	l.Drain = s.ExpectsRefusalAtStop()
	return l
}

// sessions adapts the command handler to package server.
type sessions struct {
	handler   *commands.Handler
	sentinel  *commands.Sentinel // nil without a Sentinel port
	limits    server.Limits
	userField string // the setting tls-auth-clients-user
}

func (s sessions) Open(info server.ConnInfo) server.Session {
	conn := command.Conn{
		ID: info.ID, Remote: info.Remote, Local: info.Local, Cluster: info.Port == server.PortCluster, Memory: info.Memory,
		Kill: info.Kill, Wake: info.Wake, Flush: info.Flush, Push: info.Push, Collect: info.Collect, Suspend: info.Suspend, Gone: info.Gone,
		Reset: info.Reset, CountBytes: info.CountBytes, DetectLoss: info.DetectLoss, CertificateUsers: certificateUsers(info.TLS, s.userField),
		Truncated: info.Truncated, MoreInput: info.MoreInput, OnInput: info.OnInput, OutputLimit: info.OutputLimit, TLS: info.TLS != nil,
		Inline: info.Inline,
	}
	if info.Reserved != nil {
		conn.Reserved = info.Reserved
	}
	if info.Port == server.PortSentinel {
		conn.CertificateUsers, conn.Unmetered = nil, true
		return &session{s.sentinel.Open(conn), sentinelLimits, nil}
	}
	return &session{s.handler.Open(conn), s.limits, nil}
}

// certificateUsers returns the values of a field of the client's certificate, if that was verified.
func certificateUsers(state *tls.ConnectionState, field string) (names []string) {
	if state == nil || len(state.VerifiedChains) == 0 {
		return nil
	}
	leaf := state.VerifiedChains[0][0]
	switch {
	case field == config.TLSUserCN && leaf.Subject.CommonName != "":
		names = append(names, leaf.Subject.CommonName)
	case field == config.TLSUserURI:
		for _, uri := range leaf.URIs {
			names = append(names, uri.String())
		}
	}
	return names
}
