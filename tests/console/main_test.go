package console

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

var (
	root    = filepath.Join("..", "..")
	program string
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, root, &program))
}

// node is a server with a connection as the default user.
type node struct {
	*framework.Server
	t    *testing.T
	conn *wire.Conn
}

func start(t *testing.T, args ...string) *node {
	t.Helper()
	return startProgram(t, program, args...)
}

func startProgram(t *testing.T, binary string, args ...string) *node {
	t.Helper()
	s, err := framework.Start(framework.ServerConfig{Binary: binary, Dir: t.TempDir(), Args: args})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Kill)
	return connect(t, s)
}

func connect(t *testing.T, s *framework.Server) *node {
	t.Helper()
	conn, err := wire.Dial(s.Listen, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &node{s, t, conn}
}

func (n *node) do(args ...string) *wire.Reply {
	n.t.Helper()
	r, err := n.conn.Do(args...)
	if err != nil || r.Err() != "" {
		n.t.Fatalf("%.100q: %v %v", args, r, err)
	}
	return r
}
