// Package layering enforces the program's structure: which package may import which, and what is
// banned in deterministic code. Check reports every violation with the reason for its rule.
//
// Files are checked regardless of build tags. Test files are exempt, and so are packages whose name
// ends in "test", which only tests may import.
package layering

// layer is a set of packages at one level. A package belongs to the layer that lists it or its
// closest parent. It may import lower layers and its own subpackages.
type layer struct {
	packages      []string
	deterministic bool // no clocks, randomness, network or goroutines
}

// in returns the named subdirectories of dir.
func in(dir string, names ...string) []string {
	for i, name := range names {
		names[i] = dir + "/" + name
	}
	return names
}

const (
	app     = "internal/app"
	base    = "internal/base"
	cluster = "internal/cluster"
	network = "internal/net"
	redis   = "internal/redis"
	state   = "internal/state"
	storage = "internal/storage"
)

// layers are ordered from top to bottom. "" is package main at the module's root.
var layers = []layer{
	{packages: []string{"tests", "examples"}},
	{packages: []string{""}},
	{packages: in(app, "cli")},
	{packages: in(app, "daemon")},
	{packages: in(app, "console", "metrics", "rollout")},
	{packages: in(app, "nodeinfo")},
	{packages: in(app, "admin", "config", "demo", "importer", "kvcopy", "lockrun", "version")},
	{packages: in(app, "exit", "keytree", "kvfile", "lockrun/proctree", "remote", "streamcopy")},
	{packages: []string{"server", "commands", "client"}},
	{packages: []string{"commands/admin", "commands/coordination"}},
	{packages: []string{"commands/data"}},
	{packages: []string{"commands/command"}},
	{packages: in(redis, "audit", "auth", "cursor", "pubsub", "script", "stats", "tracking")},
	{packages: in(redis, "script/lua")},
	{packages: in(cluster, "lessor")},
	{packages: []string{"txn/coord"}},
	{packages: []string{"txn/commit", "txn/contention"}},
	{packages: in(cluster, "node")},
	{packages: in(cluster, "backup/recovery")},
	{packages: in(cluster, "status/health", "operator", "backup")},
	{packages: in(cluster, "backup/target")},
	{packages: in(cluster, "backup/archive")},
	{packages: in(cluster, "controller", "consistency")},
	{packages: in(cluster, "replicas")},
	{packages: in(cluster, "gc", "logdir", "sentinel", "settings", "feed/watch", "feed/watchset", "feed/invalidation", "wait", "upgrade", "status/keyspace")},
	{packages: in(cluster, "membership")},
	{packages: in(cluster, "status/nodestatus")},
	{packages: in(cluster, "meta")},
	{packages: in(cluster, "ship")},
	{packages: in(cluster, "router")},
	{packages: []string{cluster + "/router/scanmerge", "txn/staging"}},
	{packages: in(cluster, "tso")},
	{packages: in(cluster, "partition")},
	{packages: in(cluster, "partition/keyqueue", "partition/locktable")},
	{packages: in(cluster, "partition/proposal")},
	{packages: in(cluster, "upgrade/clusterversion", "pace")},
	{packages: in(network, "longpoll")},
	{packages: in(network, "rpc", "transport")},
	{packages: []string{"raftgroup", network + "/certs"}},
	{packages: in(base, "bundle")},
	{packages: in(base, "clock/backoff", "round")},
	{packages: in(base, "clock")},
	// The layers below are functions of the log.
	{packages: in(cluster, "placement"), deterministic: true},
	{packages: in(state, "fsm"), deterministic: true},
	{packages: in(state, "recordcache"), deterministic: true},
	{packages: []string{"txn", "internal/guard"}, deterministic: true},
	{packages: in(state, "datatypes", "hashes", "leases", "streams"), deterministic: true},
	{packages: []string{"locks", "sequencer", state + "/keys"}, deterministic: true},
	{packages: in(state, "collection"), deterministic: true},
	{packages: []string{"mvcc"}, deterministic: true},
	{packages: []string{storage}, deterministic: true},
	{packages: in(redis, "acl"), deterministic: true},
	{packages: []string{"internal/op", redis + "/resp"}, deterministic: true},
	{packages: in(base, "chunk", "codec", "glob"), deterministic: true},
	{packages: in(base, "async/workerpool", "cpugate", "fs/reread")},
	{packages: in(base, "fs/diskfree", "fs/fsync", "fs/privatetmp", "histogram", "invariants", "linediff", "logbuffer", "memory", "recent", "socket", "async/lastknown", "async/notify", "async/taskgroup", "text", "timerslack", "yield")},
}

const orderReason = "layers go strictly downward, so that each can be understood and simulated without those above it"

// owned is a library that only some packages may import.
type owned struct {
	library string // an import path, with all below it
	by      []string
	reason  string
}

var libraries = []owned{
	{"github.com/dgraph-io", []string{storage},
		"only storage knows Badger: one place decides what a transaction and a durable write are"},
	{"github.com/hashicorp", []string{"raftgroup"},
		"only raftgroup knows hashicorp/raft: its traps (unknown outcomes, stale leaders) are handled in one place"},
	{"github.com/tidwall/redcon", []string{"server"},
		"only server knows redcon: its parser is safe only behind the frame scanner"},
	{"github.com/prometheus", in(app, "daemon", "admin", "metrics"),
		"packages count in plain fields; only the program exports them"},
	{"github.com/pelletier/go-toml", in(app, "config"),
		"settings come from one place"},
	{"github.com/urfave/cli", in(app, "cli"),
		"flags are the program's; everything else gets values"},
	{"github.com/minio/minio-go", in(cluster, "backup/target"),
		"only target knows the S3 client: credentials and timeouts are decided there"},
	{"github.com/redis/go-redis", nil, "a Redis client is for tests"},
	{"github.com/anishathalye/porcupine", nil, "a checker is for tests"},
	{"go.etcd.io", nil, "etcd is for benchmarks"},
}

// banned is an import that is forbidden in deterministic packages.
type banned struct {
	library string // as in owned
	except  []string
	reason  string
}

var bannedImports = []banned{
	{library: "math/rand", reason: "replicas must come to the same result: randomness is not in the log"},
	{library: "crypto/rand", reason: "replicas must come to the same result: randomness is not in the log"},
	{library: "net", reason: "the state machine does not use the network"},
	{library: "os", except: []string{storage}, reason: "only storage touches the disk, so that what is durable is decided there"},
	{library: "syscall", except: []string{storage}, reason: "only storage touches the machine"},
	{library: "golang.org/x/sys", except: []string{storage}, reason: "only storage touches the machine"},
}

// bannedNames are functions of the standard library that deterministic packages may not use, by import path.
var bannedNames = map[string]map[string]string{
	"time": names("the state machine has no clock: times come with the log",
		"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker"),
	"context": names("a deadline is a clock: times come with the log",
		"WithTimeout", "WithTimeoutCause", "WithDeadline", "WithDeadlineCause"),
}

const goReason = "goroutines make the order of events differ between replicas; concurrent work belongs in a higher layer"

// exceptions lists uses that are allowed because they do not affect the result of a log entry.
var exceptions = []struct{ pkg, what, reason string }{
	{storage, "go", "verifies and writes tables and history files in parallel, and waits for Badger's Close, which hangs on a broken disk"},
	{storage, "time.After", "waits for disk space, and bounds the wait for Close"},
	{storage, "time.AfterFunc", "bounds the age of the list of tables that point reads verify"},
	{storage, "time.Sleep", "waits for disk space"},
}

func excepted(pkg, what string) bool {
	for _, e := range exceptions {
		if e.what == what && within(pkg, []string{e.pkg}) {
			return true
		}
	}
	return false
}

const testPackageReason = "a package whose name ends in test is for tests only"

func names(reason string, all ...string) map[string]string {
	m := map[string]string{}
	for _, name := range all {
		m[name] = reason
	}
	return m
}
