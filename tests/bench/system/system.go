// Package system runs the compared servers on free loopback ports and reads their resource usage
// from /proc.
package system

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"kahuna/tests/bench/delay"
	"kahuna/tests/framework"
	"kahuna/tests/framework/inject"
)

// System describes how to run a server, with one process per node.
type System struct {
	Name    string
	Program string // path of the executable
	Nodes   int    // 0 and 1: one
	// Clusters divides the nodes of Kahuna into this many independent clusters of consecutive nodes. 0 means one.
	Clusters int
	// LowPriority gives the nodes a lower priority than the clients. Requests then queue at the nodes, as they do if the
	// clients have machines of their own.
	LowPriority bool
	// OneCore gives each node one core's worth of threads. It implies LowPriority.
	OneCore bool
	// Partitions is the initial number of partitions of a Kahuna cluster. 0 leaves the number to the server.
	Partitions int
	// MemoryBytes is the memory budget of each Kahuna node. 0 leaves it to the server.
	MemoryBytes int
	// NoSplits turns off Kahuna's automatic splits and merges.
	NoSplits bool
	// RoundTrip is added to the round-trip time between nodes. Clients are not delayed.
	RoundTrip time.Duration
	// SyncDelay is added to each fsync, fdatasync and msync. The delays of concurrent syncs overlap.
	SyncDelay time.Duration
	// CappedDisks gives each node a disk of package disk.
	CappedDisks bool
	// LogVolume gives each node a second such disk for its write-ahead log. It requires CappedDisks.
	LogVolume bool
	// Credentials and secureArgs are set by Secure, for the clients and the nodes.
	Credentials Credentials
	secureArgs  []string

	kahuna   bool // nodes join one at a time, and the cluster has a Layout
	ports    int  // how many a node listens on; the first is for clients
	peer     int  // index of the port for other nodes
	election int  // index of a second port for other nodes, or 0
	metrics  int  // index of the port that serves /metrics over HTTP, or -1
	version  []string
	args     func(s System, dir string, nodes [][]string, n int) []string // of node n; nodes are the addresses of each
	// configure, if not nil, writes the files that node n needs into its directory.
	configure func(s System, dir string, nodes [][]string, n int) error
	probe     func(ctx context.Context, addr string) error
}

// proxyHost is the loopback address of the proxies that add System.RoundTrip. Each listens on the
// same port as its node, because the released Kahuna can advertise another host but no other port.
const proxyHost = "127.0.0.2"

// peerAddr returns the address at which other nodes reach the node that listens on addrs.
func (s System) peerAddr(addrs []string) string {
	if s.RoundTrip == 0 {
		return addrs[s.peer]
	}
	return proxyAddr(addrs[s.peer])
}

// proxyAddr returns the address of the proxy for addr.
func proxyAddr(addr string) string {
	_, port, _ := strings.Cut(addr, ":")
	return proxyHost + ":" + port
}

// command returns the command that starts node n.
func (s System) command(dir string, nodes [][]string, n int) *exec.Cmd {
	args := s.args(s, dir, nodes, n)
	if !s.LowPriority && !s.OneCore {
		return exec.Command(s.Program, args...)
	}
	cmd := exec.Command("nice", append([]string{"-n", "5", s.Program}, args...)...)
	if s.OneCore {
		cmd.Env = append(cmd.Environ(), "GOMAXPROCS=1")
	}
	return cmd
}

// delaySyncs changes cmd so that each of its syncs waits for d first.
func delaySyncs(cmd *exec.Cmd, d time.Duration) error {
	// The injector waits in steps of several milliseconds. It calls this function on a goroutine of each sync, so
	// the function waits itself and leaves the injector no delay.
	wrapper, err := inject.DelaySyncs(cmd.Path, func() time.Duration {
		delay.Sleep(d)
		return 0
	})
	if err != nil {
		return fmt.Errorf("delay the syncs of %s: %w", cmd.Path, err)
	}
	cmd.Path = wrapper.Binary
	cmd.Env = append(cmd.Environ(), wrapper.Env...)
	return nil
}

// NewKahuna is the server of this repository.
func NewKahuna(program string) System {
	return System{Name: Kahuna, Program: program, kahuna: true, ports: 4, peer: 2, metrics: 3, version: []string{"version"},
		probe: Credentials{}.probeRESP, args: kahunaArgs}
}

func kahunaArgs(s System, dir string, nodes [][]string, n int) []string {
	a := nodes[n]
	args := append(framework.ServerArgs(dir, a[0], a[1], a[2], a[3]), "--node-name", nodeName(n))
	if first := n - n%(len(nodes)/max(1, s.Clusters)); n > first {
		args = append(args, "--join", s.peerAddr(nodes[first]))
	}
	if s.Partitions > 0 {
		args = append(args, "--partitions", fmt.Sprint(s.Partitions))
	}
	if s.MemoryBytes > 0 {
		args = append(args, "--memory-bytes-max", fmt.Sprint(s.MemoryBytes))
	}
	if s.NoSplits {
		args = append(args, "--split-ops-per-second", "0", "--split-bytes", "0", "--merge-after-ms", "0")
	}
	if s.RoundTrip > 0 {
		args = append(args, "--advertise-host", proxyHost)
	}
	return append(args, s.secureArgs...)
}

// NewRedis is a redis-server that syncs its log before each reply.
func NewRedis(program string) System {
	return System{Name: Redis, Program: program, ports: 1, metrics: -1, version: []string{"--version"}, probe: Credentials{}.probeRESP,
		args: func(_ System, dir string, nodes [][]string, n int) []string {
			host, port, _ := strings.Cut(nodes[n][0], ":")
			return []string{"--bind", host, "--port", port, "--dir", dir, "--daemonize", "no", "--appendonly", "yes",
				"--appendfsync", "always", "--save", ""}
		}}
}

// NewEtcd is an etcd. It syncs its log before each reply by default.
func NewEtcd(program string) System {
	return System{Name: Etcd, Program: program, ports: 2, peer: 1, metrics: 0, version: []string{"--version"}, probe: probeEtcd,
		args: func(s System, dir string, nodes [][]string, n int) []string {
			var members []string
			for i, a := range nodes {
				members = append(members, fmt.Sprintf("n%d=http://%s", i, s.peerAddr(a)))
			}
			client, peer := "http://"+nodes[n][0], "http://"+nodes[n][1]
			args := []string{"--name", fmt.Sprint("n", n), "--data-dir", dir, "--listen-client-urls", client, "--advertise-client-urls", client,
				"--listen-peer-urls", peer, "--initial-advertise-peer-urls", "http://" + s.peerAddr(nodes[n]),
				"--initial-cluster", strings.Join(members, ","),
				"--quota-backend-bytes", "8589934592", "--log-level", "error", "--logger", "zap"}
			if s.LogVolume { // etcd renames its log directory into place, so that cannot be the mount point.
				args = append(args, "--wal-dir", logVolumePath(dir)+"/wal")
			}
			return args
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
