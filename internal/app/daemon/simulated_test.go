package daemon

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"

	"kahuna/commands/scripttest"
	"kahuna/internal/app/config"
	"kahuna/internal/base/cpugate"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/logtest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/backup/target"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/redis/audit"
	"kahuna/internal/redis/resp"
	"kahuna/raftgroup/wal"
)

// simulatedCores is the number of places at each server's CPU gate.
const simulatedCores = 2

// simulated is a cluster of whole servers in virtual time. Nodes talk over a simulated network, and
// clients over pipes.
type simulated struct {
	*clustertest.Cluster
	t       *testing.T
	cfg     *config.Config
	tune    func(i int, c *node.Config) // changes the configuration of a node that starts; may be nil
	servers []*simulatedServer          // nil while a node is not running
	lastID  atomic.Int64
	log     logtest.Buffer // of the servers, without that of their nodes
}

type simulatedServer struct {
	*kahunaNode
	clients      *pipeListener
	stopClients  func()
	sentinelPort *atomic.Pointer[pipeListener]
}

// simulate runs test on a cluster with room for seven nodes, of which the first nodes are running.
func simulate(t *testing.T, cfg *config.Config, nodes int, test func(s *simulated)) {
	const room = 7
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		s := &simulated{Cluster: clustertest.New(t, dir, room, 1, 1), t: t, cfg: cfg, servers: make([]*simulatedServer, room)}
		defer s.close()
		for i := range nodes {
			s.start(i)
			s.WaitReady(i)
		}
		s.WaitPlaced()
		test(s)
	})
}

// start starts node i as openNode and run do. It does not wait until the node is ready.
func (s *simulated) start(i int) {
	base, cfg, log := s.Config(i), *s.cfg, zerolog.New(&s.log)
	cfg.DataDir, cfg.Name, cfg.Join = base.DataDir, base.Name, base.Join
	k := &kahunaNode{cfg: &cfg, log: log, memory: newClientPool(&cfg), gate: cpugate.New(simulatedCores), failed: make(chan error, 1)}
	k.audit = audit.New(log)
	clients := newPipeListener(10 * i)
	ports := &ports{client: clients, cluster: newPipeListener(10*i + 1), peer: clients, admin: clients}
	sentinelPort := new(atomic.Pointer[pipeListener])
	ports.reopenSentinel = func() (net.Listener, error) {
		sentinelPort.Store(newPipeListener(10*i + 2))
		return sentinelPort.Load(), nil
	}
	if cfg.SentinelListen != "" {
		ports.sentinel, _ = ports.reopenSentinel()
	}
	c := clusterConfig(&cfg, ports, nil, k, log)
	c.Clock, c.Network, c.RandomID, c.BootID, c.OnFatal = base.Clock, base.Network, base.RandomID, base.BootID, base.OnFatal
	c.OnJoined, c.Resolve, c.MemberCallers, c.CPU = nil, nil, nil, nil
	c.Logger, c.VersionsBehind, c.ManualFinalize = zerolog.Nop(), base.VersionsBehind, base.ManualFinalize
	c.Limits.AlwaysSpread = base.Limits.AlwaysSpread
	if c.Log.SegmentBytes == wal.DefaultSegmentBytes {
		c.Log.SegmentBytes = base.Log.SegmentBytes // A node fills two segments with zeros when it starts.
	}
	small := testing.Short() || longtest.Quick()
	if small && !cfg.Given("value-bytes-max") && !cfg.Given("memtable-bytes") {
		c.Store.MemTableBytes = base.Store.MemTableBytes // A node allocates each memtable in memory and on disk.
	}
	if s.tune != nil {
		s.tune(i, &c)
	}
	plan, err := backupPlan(&cfg, "test")
	if err != nil {
		s.t.Fatal(err)
	}
	s.OpenWith(i, c)
	k.node = s.Nodes[i]
	k.startServices(ports, plan, &logLevel{})
	r := &running{cfg: &cfg, ports: ports, log: log, ended: make(chan error, listeners)}
	s.servers[i] = &simulatedServer{k, clients, r.startClients(k), sentinelPort}
}

// stop stops node i in order, as SIGTERM does.
func (s *simulated) stop(i int) {
	s.servers[i].stopClients()
	s.servers[i].stopServices()
	s.servers[i] = nil
	s.Stop(i)
}

func (s *simulated) close() {
	for i := range s.servers {
		if s.servers[i] != nil {
			s.stop(i)
		}
	}
	s.Close()
}

// restore stops all nodes, starts the unused node i as a new cluster, and loads a chain of backup files into it.
func (s *simulated) restore(i int, files []string, o backup.LoadOptions) Restored {
	for k := range s.servers {
		if s.servers[k] != nil {
			s.stop(k)
		}
	}
	s.tune = func(_ int, c *node.Config) { c.Join = nil }
	s.start(i)
	s.WaitReady(i)
	sources, err := target.Sources(s.t.Context(), files, target.Selection{})
	if err != nil {
		s.t.Fatal(err)
	}
	chain, err := archive.OpenChain(sources, "")
	if err != nil {
		s.t.Fatal(err)
	}
	defer chain.Close()
	done, err := s.servers[i].load(s.t.Context(), chain, o)
	if err != nil {
		s.t.Fatal(err)
	}
	return done
}

// dial connects to node i. The caller must close the client.
func (s *simulated) dial(i int) *pipeClient { return s.dialPort(i, s.servers[i].clients) }

// dialPort connects to a listener of node i. If that is closed, so is the connection.
func (s *simulated) dialPort(i int, l *pipeListener) *pipeClient {
	near, far := net.Pipe()
	select {
	case l.conns <- far:
	case <-l.closed:
		far.Close()
	}
	return &pipeClient{Conn: near, t: s.t, in: bufio.NewReader(near), node: i, id: s.newID(), cfg: s.cfg}
}

func (s *simulated) newID() int {
	return int(s.lastID.Add(1))
}

// pipeListener is a listener whose connections are pipes.
type pipeListener struct {
	port   int
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newPipeListener(port int) *pipeListener {
	return &pipeListener{port: 7000 + port, conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: l.port} }

// pipeClient is a connection to a simulated server.
type pipeClient struct {
	net.Conn
	t    *testing.T
	in   *bufio.Reader
	node int
	cfg  *config.Config
	// id replaces "#" in commands, which gives the client its own keys.
	id int
}

func (c *pipeClient) expand(s string) string { return strings.ReplaceAll(s, "#", fmt.Sprint(c.id)) }

// try sends command lines as one pipeline and returns the replies. A broken connection yields error
// replies.
func (c *pipeClient) try(lines ...string) []*resp.Reply {
	var request []byte
	for _, line := range lines {
		words, err := scripttest.Words(c.expand(line))
		if err != nil {
			c.t.Errorf("%s: %v", line, err)
		}
		request = append(request, scripttest.Encode(words)...)
	}
	go c.Write(request) // A pipe has no buffer, and the server may reply before it has read everything.
	replies := make([]*resp.Reply, len(lines))
	for i := range replies {
		reply, err := resp.ReadReply(c.in)
		if err != nil {
			reply = &resp.Reply{Kind: '-', Text: err.Error()}
		}
		replies[i] = reply
	}
	return replies
}

// do is try, but fails the test on an error reply. It returns the last reply.
func (c *pipeClient) do(lines ...string) *resp.Reply {
	c.t.Helper()
	replies := c.try(lines...)
	for i, reply := range replies {
		if text := firstError(reply); text != "" {
			c.t.Errorf("node %d: %.100s: %s", c.node, lines[i], text)
			break
		}
	}
	return replies[len(replies)-1]
}

// want is do, and also compares the last reply.
func (c *pipeClient) want(reply any, lines ...string) {
	c.t.Helper()
	got := c.do(lines...)
	reply = c.expand(fmt.Sprint(reply))
	if plain(got) != reply && !c.t.Failed() {
		c.t.Errorf("node %d: %.100q returned %.100s, want %v", c.node, lines, plain(got), reply)
	}
}

func firstError(r *resp.Reply) string {
	for _, part := range r.Parts {
		if text := firstError(part); text != "" {
			return text
		}
	}
	return r.Err()
}

// plain formats a reply without types. A null is "nil".
func plain(r *resp.Reply) string {
	if r.Nil() {
		return "nil"
	}
	words := strings.Fields(r.Text)
	for _, part := range r.Parts {
		words = append(words, plain(part))
	}
	return strings.Join(words, " ")
}
