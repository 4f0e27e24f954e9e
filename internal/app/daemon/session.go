package daemon

import (
	"context"

	"kahuna/commands"
	"kahuna/commands/command"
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
	handler      *commands.Handler
	sentinel     *commands.Sentinel // nil without a Sentinel port
	limits       server.Limits
	certificates certificatePolicy
}

func (s sessions) Open(info server.ConnInfo) server.Session {
	conn := command.Conn{
		ID: info.ID, Remote: info.Remote, Local: info.Local, Cluster: info.Port == server.PortCluster, Memory: info.Memory,
		Kill: info.Kill, Wake: info.Wake, Flush: info.Flush, Push: info.Push, Collect: info.Collect, Suspend: info.Suspend, Gone: info.Gone,
		Reset: info.Reset, CountBytes: info.CountBytes, DetectLoss: info.DetectLoss,
		Truncated: info.Truncated, MoreInput: info.MoreInput, OnInput: info.OnInput, OutputLimit: info.OutputLimit, TLS: info.TLS != nil,
		Inline: info.Inline, Bytes: info.Bytes,
	}
	if info.Reserved != nil {
		conn.Reserved = info.Reserved
	}
	if info.Port == server.PortSentinel {
		conn.Unmetered = true
		return &session{s.sentinel.Open(conn), sentinelLimits, nil}
	}
	conn.CertificateUsers, conn.NeedsPassword = s.certificates.identify(info.TLS)
	return &session{s.handler.Open(conn), s.limits, nil}
}
