package daemon

import (
	"context"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/internal/redis/resp"
	"kahuna/server"
)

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
	return l
}

// sessions adapts the command handler to package server.
type sessions struct {
	handler *commands.Handler
	limits  server.Limits
}

func (s sessions) Open(info server.ConnInfo) server.Session {
	conn := command.Conn{
		ID: info.ID, Remote: info.Remote, Local: info.Local, Cluster: info.Port == server.PortCluster, Memory: info.Memory,
		Kill: info.Kill, Flush: info.Flush, Push: info.Push, Collect: info.Collect, Suspend: info.Suspend, Gone: info.Gone,
	}
	return &session{s.handler.Open(conn), s.limits, nil}
}
