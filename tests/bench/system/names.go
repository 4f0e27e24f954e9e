package system

import "strings"

// The names of the systems in --systems and in the report. Unless its comment says otherwise, each
// client of a system has its own connection, and the clients are spread evenly over the nodes.
const (
	Kahuna = "kahuna"
	Redis  = "redis"
	Etcd   = "etcd"
	// ZooKeeper runs only the parts "recipes", "cloud" and "fleet".
	ZooKeeper = "zookeeper"
	// Baseline is the Kahuna binary given by --baseline.
	Baseline = "baseline"
	// KahunaLeader, BaselineLeader and EtcdLeader use the servers of Kahuna, Baseline and Etcd with
	// all clients at the leader.
	KahunaLeader   = Kahuna + leaderSuffix
	BaselineLeader = Baseline + leaderSuffix
	EtcdLeader     = Etcd + leaderSuffix
	// KahunaRouted and BaselineRouted use the servers of Kahuna and Baseline with clients that send each command to
	// the cluster port of its leader.
	KahunaRouted   = Kahuna + routedSuffix
	BaselineRouted = Baseline + routedSuffix
	// EtcdShared uses the servers of Etcd with clients that share a few connections, which is
	// etcd's fastest setup. No other system has a counterpart, so it runs only on request.
	EtcdShared = "etcd-shared"
)

const (
	leaderSuffix = "-leader"
	routedSuffix = "-routed"
)

// Program returns the program that a system runs: Kahuna, Baseline, Redis, Etcd or ZooKeeper.
func Program(name string) string {
	program, _, _ := strings.Cut(name, "-")
	return program
}

// AtLeader reports whether all clients of a system connect to the leader.
func AtLeader(name string) bool { return strings.HasSuffix(name, leaderSuffix) }

// Routed reports whether the clients of a system route by key.
func Routed(name string) bool { return strings.HasSuffix(name, routedSuffix) }

// Counterpart returns the system that runs another program with the clients of the named system.
func Counterpart(name, program string) string {
	return program + strings.TrimPrefix(name, Program(name))
}
