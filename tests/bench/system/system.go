// Package system runs the compared servers on free loopback ports and reads their resource usage
// from /proc.
package system

import (
	"context"
	"fmt"
	"os/exec"
	"strings"

	"kahuna/tests/framework"
)

// The names of the systems in --systems and in the report. Unless its comment says otherwise, each
// client of a system has its own connection, and the clients are spread evenly over the nodes.
const (
	Kahuna = "kahuna"
	Redis  = "redis"
	Etcd   = "etcd"
	// Baseline is the Kahuna binary given by --baseline.
	Baseline = "baseline"
	// KahunaTwo is a separate Kahuna with two partitions, for transactions that span both.
	KahunaTwo = "kahuna-two"
	// KahunaLeader and EtcdLeader use the servers of Kahuna and Etcd with all clients at the
	// leader.
	KahunaLeader = "kahuna-leader"
	EtcdLeader   = "etcd-leader"
	// EtcdShared uses the servers of Etcd with clients that share a few connections, which is
	// etcd's fastest setup. No other system has a counterpart, so it runs only on request.
	EtcdShared = "etcd-shared"
)

// Servers returns the name of the system whose servers the named one uses.
func Servers(name string) string {
	switch name {
	case KahunaLeader:
		return Kahuna
	case EtcdShared, EtcdLeader:
		return Etcd
	}
	return name
}

// OnlyWithSeveralNodes reports whether a system is meaningful only when there are followers.
func OnlyWithSeveralNodes(name string) bool { return name == KahunaLeader || name == EtcdLeader }

// System describes how to run a server, with one process per node.
type System struct {
	Name    string
	Program string // path of the executable
	Nodes   int    // 0 and 1: one

	ports   int // how many a node listens on; the first is for clients
	metrics int // index of the port that serves /metrics over HTTP, or -1
	version []string
	args    func(dir string, nodes [][]string, n int) []string // of node n; nodes are the addresses of each
	// start each node after the previous one is ready
	joins bool
	probe func(ctx context.Context, addr string) error
}

// NewKahuna is the server of this repository.
func NewKahuna(program string) System {
	return System{Name: Kahuna, Program: program, ports: 4, metrics: 3, version: []string{"version"}, probe: probeRESP,
		joins: true,
		args: func(dir string, nodes [][]string, n int) []string {
			a := nodes[n]
			args := framework.ServerArgs(dir, a[0], a[1], a[2], a[3])
			if n > 0 {
				args = append(args, "--join", nodes[0][2])
			}
			return args
		}}
}

// NewKahunaTwo is NewKahuna with two partitions from the beginning.
func NewKahunaTwo(program string) System {
	s := NewKahuna(program)
	s.Name = KahunaTwo
	one := s.args
	s.args = func(dir string, nodes [][]string, n int) []string {
		return append(one(dir, nodes, n), "--partitions", "2")
	}
	return s
}

// NewRedis is a redis-server that syncs its log before each reply.
func NewRedis(program string) System {
	return System{Name: Redis, Program: program, ports: 1, metrics: -1, version: []string{"--version"}, probe: probeRESP,
		args: func(dir string, nodes [][]string, n int) []string {
			host, port, _ := strings.Cut(nodes[n][0], ":")
			return []string{"--bind", host, "--port", port, "--dir", dir, "--daemonize", "no", "--appendonly", "yes",
				"--appendfsync", "always", "--save", ""}
		}}
}

// NewEtcd is an etcd. It syncs its log before each reply by default.
func NewEtcd(program string) System {
	return System{Name: Etcd, Program: program, ports: 2, metrics: 0, version: []string{"--version"}, probe: probeEtcd,
		args: func(dir string, nodes [][]string, n int) []string {
			var members []string
			for i, a := range nodes {
				members = append(members, fmt.Sprintf("n%d=http://%s", i, a[1]))
			}
			client, peer := "http://"+nodes[n][0], "http://"+nodes[n][1]
			return []string{"--name", fmt.Sprint("n", n), "--data-dir", dir, "--listen-client-urls", client, "--advertise-client-urls", client,
				"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", strings.Join(members, ","),
				"--quota-backend-bytes", "8589934592", "--log-level", "error", "--logger", "zap"}
		}}
}

// Version returns the first line of the program's version output, or an error text.
func (s System) Version(ctx context.Context) string {
	out, err := exec.CommandContext(ctx, s.Program, s.version...).Output()
	if err != nil {
		return "unknown: " + err.Error()
	}
	line, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return line
}
