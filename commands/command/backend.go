package command

import (
	"context"
	"fmt"
	"time"

	"kahuna/internal/cluster/status/keyspace"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// Doer executes operations and returns one outcome for each, in order. Operations on a single key
// go to its partition and keep their order only within that partition. Scan, Count and BeginFlush span
// all partitions of their range. An outcome's Err wraps one of the errors in errorPrefix.
type Doer = coord.Doer

// Backend executes commands on the cluster.
type Backend interface {
	Doer
	// RunPipelined runs the first of a connection's commands, in order for every observer, and
	// returns their outcomes. See coord.Coordinator.RunPipelined.
	RunPipelined(ctx context.Context, p *coord.Pipeline, b coord.Batch) (out []op.Outcome, asSteps bool)
	// Transact runs a job as one strictly serializable transaction, here or through Handler.Execute
	// on another node.
	Transact(ctx context.Context, job *coord.Job) (coord.Outcome, error)
	// Snapshot returns a Doer that reads at timestamp at, or at the current time if at is 0, and
	// the timestamp that it uses.
	Snapshot(ctx context.Context, at op.Timestamp) (Doer, op.Timestamp, error)
	// Begin starts an interactive transaction. The caller must commit it or roll it back.
	Begin(ctx context.Context, o coord.BeginOptions) (Txn, error)
	// TxnStatus returns the status of the interactive transaction that began at start.
	TxnStatus(ctx context.Context, start op.Timestamp) (coord.Status, error)
	// Timestamps allocates n consecutive timestamps and returns the first.
	Timestamps(ctx context.Context, n int) (op.Timestamp, error)
	// Wait waits for a lock in arrival order, and returns immediately. See wait.Service.AwaitLock.
	Wait(ctx context.Context, l wait.Lock, done func(op.Outcome))
	// LockSince returns the op.LockAcquire.Since for a command on a lock that has just arrived.
	LockSince(lock []byte) op.Timestamp
	// ClusterVersion returns the cluster version as this node knows it. It must be cheap.
	ClusterVersion() op.ClusterVersion
	// Info describes the node. It must not block.
	Info() NodeInfo
	// Keyspace counts the keys of the cluster, or of the partitions that this node leads. It may
	// block for a few seconds.
	Keyspace(ledOnly bool) keyspace.Totals
}

// NodeInfo is what INFO, HELLO and ROLE report about the node.
type NodeInfo struct {
	Program      string // program name, in lower case
	Version      string // program version
	RedisVersion string // the Redis version reported to clients
	NodeID       string // 40 hexadecimal digits
	NodeName     string
	RunID        string // 40 hexadecimal digits that change at each start
	ClusterID    string
	Started      time.Time
	Port         int // port of the main listener
	ClusterPort  int
	PeerPort     int
	AdminPort    int
	ClientsMax   int
	IdleSeconds  int64 // timeout for idle clients; 0 means none
	ProcessID    int
	OS           string
	Commands     int64 // client commands since the start
	BytesIn      int64 // bytes received from clients
	BytesOut     int64
	Rejected     int64 // connections refused because of ClientsMax
	Nodes        int
	Partitions   int
	Leaders      int // partitions led by this node
	Replicas     int // replicas per partition
	StoreBytes   int64
	Memory       MemoryInfo
	MemoryMax    int64         // the memory budget; 0 means none
	CPUUser      time.Duration // CPU time of the process
	CPUSystem    time.Duration
	LogBytes     int64
	Extra        []Field // additional lines for the Cluster section of INFO
}

// MemoryInfo is the memory usage of the process, in bytes.
type MemoryInfo struct {
	Used     int64 // in use by the Go runtime, including garbage
	Peak     int64 // the high-water mark of Used
	Resident int64 // the resident set size, including mapped files
}

// Field is one line of INFO.
type Field = struct{ Name, Value string }

// Setting is a configuration setting as CONFIG GET shows it.
type Setting = Field

func IntField[T int | int64](name string, v T) Field { return Field{name, fmt.Sprint(v)} }
