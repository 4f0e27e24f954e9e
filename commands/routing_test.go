package commands

import (
	"fmt"
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/op"
)

// near is a key that this node leads, and far is one that the second node leads.
const (
	near = "{b}near" // slot 3300
	far  = "{a}far"  // slot 15495
)

// The cluster port returns MOVED only if this node leads none of the keys. The main port never
// does.
func TestRedirects(t *testing.T) {
	const moved = "-MOVED 15495 10.0.0.2:6380\r\n"
	for _, c := range []struct {
		name string
		say  []string
		want string // the reply to the last command
	}{
		{"a name of this node", []string{"SET " + near + " 1"}, "+OK\r\n"},
		{"a name of another", []string{"SET " + far + " 1"}, moved},
		{"a lock", []string{"LOCK " + far + " me 1000 WAIT 1000"}, moved},
		{"a sequence", []string{"SEQNEXT " + far}, moved},
		{"a subcommand's name", []string{"OBJECT ENCODING " + far}, moved},
		{"a wrong number of arguments", []string{"GET"}, "-ERR wrong number of arguments for 'get' command\r\n"},
		{"one of several names is here", []string{"MGET " + far + " " + near}, "*2\r\n$-1\r\n$-1\r\n"},
		{"all are elsewhere", []string{"MGET " + far + " " + far + "2"}, moved},
		{"names with a step", []string{"MSET " + far + " 1 " + near + " 2"}, "+OK\r\n"},
		{"names with a step, elsewhere", []string{"MSET " + far + " 1 {a}y 2"}, moved},
		{"a script's keys", []string{"EVAL return_1 1 " + far}, moved},
		{"a script's key is here", []string{"EVAL x 2 " + far + " " + near}, "-ERR"},
		{"a script without keys", []string{"EVAL x 0 " + far}, "-ERR"},
		{"a script with an invalid numkeys", []string{"EVAL x nope " + far}, "-ERR value is not an integer or out of range\r\n"},
		{"a script with too large a numkeys", []string{"EVAL x 3 " + far}, "-ERR Number of keys can't be greater than number of args\r\n"},
		{"no names", []string{"PING"}, "+PONG\r\n"},
		{"all names", []string{"DBSIZE"}, ":0\r\n"},
		{"a message", []string{"PUBLISH " + far + " x"}, ":0\r\n"},
		{"asking", []string{"ASKING"}, "+OK\r\n"},
		{"an unwatched name", []string{"WATCH " + far}, moved},
		{"after a WATCH here", []string{"WATCH " + near, "GET " + far}, "$-1\r\n"},
		{"the first of MULTI", []string{"MULTI", "GET " + far}, moved},
		{"then EXEC has nothing to run", []string{"MULTI", "GET " + far, "EXEC"}, "-EXECABORT"},
		{"the second of MULTI", []string{"MULTI", "SET " + near + " 1", "SET " + far + " 2", "EXEC"}, "*2\r\n+OK\r\n+OK\r\n"},
		{"inside BEGIN", []string{"BEGIN", "SET " + far + " 2", "GET " + far}, "$1\r\n2\r\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newFixture(command.Limits{})
			s := &client{s: r.Open(command.Conn{ID: 1, Cluster: true})}
			reply := ""
			for _, line := range c.say {
				reply = s.do(t, line)
			}
			if !strings.HasPrefix(reply, c.want) {
				t.Errorf("%q answers %q, want %q", c.say, reply, c.want)
			}
			plain := r.client(2, 2)
			for _, line := range c.say {
				if reply := plain.do(t, line); strings.Contains(reply, "MOVED") {
					t.Errorf("the main port answers %q to %q", reply, line)
				}
			}
		})
	}
}

// Redirected commands are not executed, and replies keep their order.
func TestRedirectsInPipeline(t *testing.T) {
	r := newFixture(command.Limits{})
	s := &client{s: r.Open(command.Conn{ID: 1, Cluster: true})}
	got := s.send([]string{"SET", near, "1"}, []string{"INCR", far}, []string{"INCR", near})
	if want := "+OK\r\n-MOVED 15495 10.0.0.2:6380\r\n:2\r\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if got := r.client(2, 2).do(t, "EXISTS "+far); got != ":0\r\n" {
		t.Error("a redirected command was executed", got)
	}
	r.cluster.unknown = true
	if got := s.do(t, "INCR "+far); got != ":1\r\n" {
		t.Errorf("with an unknown leader: %q", got)
	}
}

// The two ports differ in INFO and HELLO too.
func TestClusterPort(t *testing.T) {
	r := newFixture(command.Limits{})
	s := &client{s: r.Open(command.Conn{ID: 1, Cluster: true})}
	if got := s.do(t, "INFO"); !strings.Contains(got, "cluster_enabled:1\r\n") || !strings.Contains(got, "redis_mode:cluster\r\n") {
		t.Error(got)
	}
	if got := s.do(t, "HELLO"); !strings.Contains(got, "mode\r\n$7\r\ncluster\r\n") {
		t.Error(got)
	}
	r.cluster.unknown = true
	if got := s.do(t, "CLUSTER INFO"); !strings.Contains(got, "cluster_state:fail\r\n") || !strings.Contains(got, "cluster_slots_ok:8192\r\n") {
		t.Error(got)
	}
}

// Cluster clients add up the DBSIZE of all nodes, so each key must count once.
func TestDBSizeAddsUp(t *testing.T) {
	r := newFixture(command.Limits{})
	plain, s := r.client(1, 2), &client{s: r.Open(command.Conn{ID: 2, Cluster: true})}
	for _, line := range []string{"SET " + near + " 1", "SET " + far + " 1", "SET {" + far + "}2 1"} {
		plain.do(t, line)
	}
	if all, own := plain.do(t, "DBSIZE"), s.do(t, "DBSIZE"); all != ":3\r\n" || own != ":1\r\n" {
		t.Errorf("%q in all, %q of this node", all, own)
	}
}

// gappedCluster is a cluster in which this node leads all slots but one in the middle.
type gappedCluster struct{ *fakeCluster }

func (g gappedCluster) Topology() operator.Topology {
	t := g.fakeCluster.Topology()
	t.Slots = []operator.SlotRange{{To: 8190}, {From: 8191, To: 8191, Node: 1}, {From: 8192, To: op.Slots - 1}}
	return t
}

// A key counts once, even if it is renamed to another range of the node during DBSIZE.
func TestDBSizeOfSeparateRanges(t *testing.T) {
	r := newFixture(command.Limits{})
	plain, s := r.client(1, 2), &client{s: r.Open(command.Conn{ID: 2, Cluster: true})}
	plain.do(t, "SET "+near+" 1")
	r.Cluster = gappedCluster{r.cluster}
	r.Backend = interfering{r.fake, func() {
		r.Backend = r.fake
		plain.do(t, "RENAME "+near+" "+far)
	}}
	if got := s.do(t, "DBSIZE"); got != ":1\r\n" {
		t.Errorf("got %q", got)
	}
}

// keyInSlot returns a key that hashes to a slot.
func keyInSlot(slot uint16) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("k", i); op.Slot([]byte(key)) == slot {
			return key
		}
	}
}

// secondLeads is a cluster in which the second node leads every slot.
type secondLeads struct{ *fakeCluster }

func (secondLeads) Redirect(uint16) string { return "10.0.0.2:6380" }

func (c secondLeads) Topology() operator.Topology {
	t := c.fakeCluster.Topology()
	t.Slots = []operator.SlotRange{{To: op.Slots - 1, Node: 1, Led: true}}
	return t
}

// CLUSTER NODES gives every node a slot if the client may be Redisson, and the node serves that slot. Nothing else changes.
func TestLentSlots(t *testing.T) {
	const lent, led = "16383,0-16380 16382,16381", ",0-16383,"
	own, ofThird := keyInSlot(16383), keyInSlot(16381)
	for _, c := range []struct {
		name, library string
		clusterPort   bool
		slots, get    string
	}{
		{"no library", "", true, lent, "$-1\r\n"},
		{"Redisson", "Redisson(app)", true, lent, "$-1\r\n"},
		{"Lettuce", "Lettuce", true, led, "-MOVED 16383 10.0.0.2:6380\r\n"},
		{"the main port", "", false, led, "$-1\r\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newFixture(command.Limits{})
			r.Cluster = secondLeads{r.cluster}
			s := &client{s: r.Open(command.Conn{ID: 1, Cluster: c.clusterPort})}
			s.send([]string{"CLIENT", "SETINFO", "lib-name", c.library})
			var slots []string
			for line := range strings.Lines(s.do(t, "CLUSTER NODES")) {
				if _, ranges, found := strings.Cut(line, " connected"); found {
					slots = append(slots, strings.TrimSpace(ranges))
				}
			}
			if got := strings.Join(slots, ","); got != c.slots {
				t.Errorf("the nodes have the slots %q, want %q", got, c.slots)
			}
			if waited := r.cluster.leaderWaits > 0; waited != (c.slots == lent) {
				t.Errorf("CLUSTER NODES waited for the leaders: %v", waited)
			}
			if got := s.do(t, "GET "+own); got != c.get {
				t.Errorf("GET in the slot of this node: got %q, want %q", got, c.get)
			}
			if got := s.do(t, "GET "+ofThird); strings.HasPrefix(got, "-MOVED") != c.clusterPort {
				t.Errorf("GET in the slot of the third node: %q", got)
			}
			for _, line := range []string{"CLUSTER SLOTS", "CLUSTER SHARDS"} {
				if got := s.do(t, line); !strings.Contains(got, ":0\r\n:16383\r\n") {
					t.Errorf("%s does not give all slots to the leader: %q", line, got)
				}
			}
		})
	}
}

// A node without a known address reports the one to which the client connected.
func TestOwnAddress(t *testing.T) {
	r := newFixture(command.Limits{})
	for i := range r.cluster.state.Nodes {
		r.cluster.state.Nodes[i].ClusterAddr = ""
	}
	for port, s := range map[string]*client{"6380": {s: r.Open(command.Conn{ID: 1, Local: "10.9.9.9:6380", Cluster: true})}, "6380 of the main port": {s: r.Open(command.Conn{ID: 2, Local: "10.9.9.9:6379"})}} {
		if got := s.do(t, "CLUSTER SLOTS"); !strings.Contains(got, "$8\r\n10.9.9.9\r\n:6380\r\n") {
			t.Errorf("%s: %q", port, got)
		}
	}
}

func TestOperatorCommands(t *testing.T) {
	r := newFixture(command.Limits{})
	s := r.client(1, 2)
	for _, line := range []string{"NODE DRAIN n2", "NODE DRAIN n2 off", "NODE LEAVE n3", "PARTITION LEADER 2 n3", "PARTITION MOVE 1 FROM n2 TO n3", "SAVE", "PARTITION REPLICAS 1 5", "PARTITION REPLICAS 2 default"} {
		if got := s.do(t, line); got != "+OK\r\n" {
			t.Errorf("%s: %q", line, got)
		}
	}
	for _, line := range []string{"PARTITION SPLIT 1", "PARTITION MERGE 1 2", "PARTITION SPLIT 1 AT 16383", "PARTITION SPLIT 1 AT user:1"} {
		if got := s.do(t, line); got != ":9\r\n" {
			t.Errorf("%s: %q", line, got)
		}
	}
	want := "drain n2 false, drain n2 true, leave n3, lead 2 n3, move 1 n2 n3, save, replicas 1 5, replicas 2 0, split 1 the middle, merge 1 2, split 1 slot 16383, split 1 slot 10778 \"user:1\""
	if got := strings.Join(r.cluster.calls, ", "); got != want {
		t.Errorf("%s, want %s", got, want)
	}
	for _, line := range []string{"PARTITION REPLICAS 1 0", "PARTITION REPLICAS 1 10", "PARTITION REPLICAS 1 -1"} {
		if got := s.do(t, line); got != "-ERR replica count must be between 1 and 9, or DEFAULT\r\n" {
			t.Errorf("%s: %q", line, got)
		}
	}
	// invalid slots are not treated as keys
	for _, line := range []string{"PARTITION SPLIT 1 AT 16384", "PARTITION SPLIT 1 AT -1"} {
		if got := s.do(t, line); got != "-ERR slot must be between 0 and 16383\r\n" {
			t.Errorf("%s: %q", line, got)
		}
	}
	if got := s.do(t, "NODE JOIN"); !strings.HasSuffix(got, "\r\nkahuna server --data-dir DIRECTORY --advertise-host HOST --peer-listen :6381 --cluster-secret-file /secret --join 10.0.0.1:6381,10.0.0.2:6381,10.0.0.3:6381\r\n") {
		t.Error(got)
	}
	for i := range r.cluster.state.Nodes {
		r.cluster.state.Nodes[i].PeerAddr = fmt.Sprintf("127.0.0.1:%d", i+1)
	}
	if got := s.do(t, "NODE JOIN"); !strings.HasSuffix(got, " --admin-listen 127.0.0.1:0 --cluster-secret-file /secret --join 127.0.0.1:1,127.0.0.1:2,127.0.0.1:3\r\n") {
		t.Errorf("on one machine: %q", got)
	}
	if got := s.do(t, "NODE DRAIN n2 ON"); got != "-ERR syntax error\r\n" {
		t.Error(got)
	}
	r.cluster.unreachable = "2222222222222222222222222222222222222222"
	if got := s.do(t, "NODE LEAVE n3"); got != "-ERR it does not answer\r\n" {
		t.Error(got)
	}
}

// Local replicas serve only reads, only after READONLY, and only on the cluster port.
func TestReadOnly(t *testing.T) {
	const followed, moved = "{d}x", "-MOVED 11298 10.0.0.2:6380\r\n"
	for _, c := range []struct {
		name   string
		say    []string
		want   string // the reply to the last command
		reads  int    // operations passed to replicas
		behind bool   // replicas are too stale for multi-key reads
	}{
		{"without it", []string{"GET " + followed}, moved, 0, false},
		{"a read", []string{"READONLY", "GET " + followed}, "$-1\r\n", 1, false},
		{"several in one partition", []string{"READONLY", "MGET " + followed + " {d}y"}, "*2\r\n$-1\r\n$-1\r\n", 2, false},
		{"several, too far behind", []string{"READONLY", "MGET " + followed + " {d}y"}, "*2\r\n$-1\r\n$-1\r\n", 0, true},
		{"a write", []string{"READONLY", "SET " + followed + " 1"}, moved, 0, false},
		{"no replica here", []string{"READONLY", "GET " + far}, "-MOVED 15495 10.0.0.2:6380\r\n", 0, false},
		{"led here", []string{"READONLY", "GET " + near}, "$-1\r\n", 1, false},
		{"after READWRITE", []string{"READONLY", "READWRITE", "GET " + followed}, moved, 0, false},
		{"after RESET", []string{"READONLY", "RESET", "GET " + followed}, moved, 0, false},
		{"in MULTI", []string{"READONLY", "MULTI", "GET " + followed}, moved, 0, false},
		{"in BEGIN", []string{"READONLY", "BEGIN", "GET " + followed}, "$-1\r\n", 0, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newFixture(command.Limits{})
			r.cluster.behind = c.behind
			s := &client{s: r.Open(command.Conn{ID: 1, Cluster: true})}
			reply := ""
			for _, line := range c.say {
				reply = s.do(t, line)
			}
			if reply != c.want || r.cluster.replicaReads != c.reads {
				t.Errorf("%q answers %q with %d reads of replicas, want %q with %d", c.say, reply, r.cluster.replicaReads, c.want, c.reads)
			}
		})
	}
}

// READONLY has no effect on the main port, where reads are never stale.
func TestReadOnlyOnMainPort(t *testing.T) {
	r := newFixture(command.Limits{})
	c := r.client(1, 2)
	if reply := c.do(t, "READONLY") + c.do(t, "GET x"); reply != "+OK\r\n$-1\r\n" || r.cluster.replicaReads > 0 {
		t.Errorf("%q, %d reads of replicas", reply, r.cluster.replicaReads)
	}
}

// CLUSTER SLOTS lists followers only after READONLY, because other clients might misuse them.
func TestReplicasInSlots(t *testing.T) {
	r := newFixture(command.Limits{})
	s := &client{s: r.Open(command.Conn{ID: 1, Cluster: true})}
	before := s.do(t, "CLUSTER SLOTS")
	s.do(t, "READONLY")
	after := s.do(t, "CLUSTER SLOTS")
	if third := "10.0.0.3"; strings.Contains(before, third) || !strings.Contains(after, third) {
		t.Errorf("%q, then %q", before, after)
	}
}

// ipv6Cluster reports that a node with an IPv6 address leads every slot.
type ipv6Cluster struct{ command.Cluster }

func (ipv6Cluster) Redirect(uint16) string { return "[2001:db8::2]:6380" }

func TestMovedHasNoBrackets(t *testing.T) {
	r := newFixture(command.Limits{})
	r.Handler.Cluster = ipv6Cluster{r.cluster}
	s := &client{s: r.Open(command.Conn{ID: 1, Cluster: true})}
	if got, want := s.do(t, "GET "+far), "-MOVED 15495 2001:db8::2:6380\r\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
