package command

import (
	"context"
	"sync/atomic"
	"time"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/lessor"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/cursor"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/stats"
	"kahuna/txn/coord"
)

// Env holds the services that the commands of all connections share.
type Env struct {
	Backend   Backend
	History   History
	Feed      Feed
	KeyWaits  KeyWaits
	Lessor    *lessor.Service
	Cluster   Cluster
	Operators Operators
	Backups   Backups
	Health    Health

	Limits  Limits
	Table   *Table
	Stats   *stats.Stats
	Cursors *cursor.Table
	Now     func() time.Time
	Rand    func() uint64
	Config  func() []Setting // the settings of CONFIG GET
	// ClockAhead is tso.Service.Ahead. It is nil if cluster time is never ahead of Now.
	ClockAhead func() (ahead time.Duration, wall time.Time)
	// Created is gc.History.Created. It may be nil.
	Created func() op.Timestamp
	// WatchCount is the number of watches in the watch sets of all connections.
	WatchCount atomic.Int64
	// SequenceSkip is the number of values that a new sequence skips. It is 0 except after a restore.
	SequenceSkip atomic.Uint64
	// AuditsKeys is set while the setting audit-prefixes is not empty.
	AuditsKeys atomic.Bool
}

// Client is a connection as its commands see it. Only the connection's goroutine uses it.
type Client struct {
	*Env
	Host   Host
	Conn   Conn
	Memory Memory
	Work   Work
	// Written is nil unless the client uses CLIENT TRACKING.
	Written *Written
	Watches Watches

	Replicas *router.ReplicaSession // non-nil after READONLY on the cluster port
	Leases   *lessor.Connection     // non-nil after LEASE ... CONNECTION
	Backup   backup.Stream          // non-nil after BACKUP OPEN
}

// Host is the session that runs a client's commands.
type Host interface {
	// User returns the session's user, or nil if it has been deleted.
	User() *acl.User
	// Caller identifies the user to leases and snapshot holds.
	Caller() op.Caller
	// Reauthorize returns an error if the user may no longer run the current command.
	Reauthorize() error
	// Authorize returns an error if the user may not run a command line.
	Authorize(row *Row, args [][]byte) error
	// MayRun reports whether the user may run the command with a full name, whatever its arguments.
	MayRun(name string) bool
	// Queuing reports whether the session is inside MULTI.
	Queuing() bool
	// ReadsPast reports whether the session is inside BEGIN READONLY ASOF.
	ReadsPast() bool
	// Tracking reports whether CLIENT TRACKING is on.
	Tracking() bool
	// SeesLentSlots reports whether the client gets the slot map of operator.Topology.LendSlots.
	SeesLentSlots() bool
	// Transact runs the current command as a transaction. If c.Ships is set, another node may run the
	// command instead, and the error is then its LeaderReply.
	Transact(ctx context.Context, c *Call, run func(coord.Doer) error) error
	// Atomic runs operations as one transaction. If c.Ships is set, they are the current command, and another
	// node may run that instead, as for Transact.
	Atomic(ctx context.Context, c *Call, ops []op.Op) ([]op.Result, error)
	// NoteChanges audits the keys that operations have changed. row is their command, or nil for the current one.
	NoteChanges(row *Row, ops []op.Op, out []op.Outcome, inTxn bool)
	// Background returns a call for the current command that any goroutine can use while the command
	// is blocked.
	Background() *Call
}

// NewCall returns a call that runs outside any transaction and writes its reply to w.
func (c *Client) NewCall(w *resp.Writer) *Call { return &Call{Client: c, W: w, Doer: c.Backend} }

// TxnCall returns a call that runs within the transaction tx.
func (c *Client) TxnCall(w *resp.Writer, tx Doer) *Call {
	return &Call{Client: c, W: w, Doer: tx, InTxn: true}
}

// Conn describes a session's connection. See server.ConnInfo.
type Conn struct {
	ID     int64  // unique on this node, increasing from 1
	Remote string // host and port
	Local  string
	// Cluster is true on the cluster port, where clients can be redirected with MOVED.
	Cluster bool
	// Unmetered keeps the commands out of the command statistics and the slow log.
	Unmetered bool
	// Quiet keeps errors out of the statistics, and denied commands out of ACL LOG and the audit log.
	Quiet bool
	// Memory is the account for results, replies and transactions. It may be nil.
	Memory *memory.Account
	// Kill, if not nil, closes the connection from another goroutine. It must not block.
	Kill func()
	// Wake, if not nil, makes the server call Session.Dismissed although the connection is idle. It must not block.
	Wake func()
	// Flush, if not nil, sends the replies written so far and empties the Writer. Serve calls it
	// between replies when the Writer has grown large, or the commands take long.
	Flush func() error
	// Push, if not nil, sends out-of-band data from any goroutine without blocking. Collect moves
	// pushed data that is still unsent into the Writer of the running Serve.
	Push    func(fn func(w *resp.Writer))
	Collect func()
	// Suspend is called by a blocking command. Serve then returns, and the server calls
	// Session.Resume after resume has been called. The server calls interrupt if the client
	// disconnects. If Suspend is nil, the command waits inside Serve.
	Suspend func(interrupt func(cause error)) (resume func())
	// OnInput, if not nil, may follow Suspend. The server then calls f once the client has sent more.
	OnInput func(f func())
	// OutputLimit, if not nil, returns the size of unsent replies above which the server closes the connection.
	OutputLimit func() int64
	// Gone, if not nil, reports whether the client has disconnected. Any goroutine may call it.
	Gone func() bool
	// Reset, if not nil, reports whether the client has reset the connection, and so receives no more replies.
	Reset func() bool
	// Inline, if not nil, reports whether the client has sent an inline command.
	Inline func() bool
	// Truncated, if not nil, reports whether the commands of Serve are only a part of what the client sent at once.
	Truncated func() bool
	// MoreInput, if not nil, reports whether the client sends anything after the commands of Serve within the given time.
	MoreInput func(wait time.Duration) bool
	// DetectLoss, if not nil, makes the connection end if the client's machine is silent for longer than an outage explains.
	DetectLoss func(outage time.Duration)
	// CountBytes, if not nil, sets the counters for the connection's traffic. They may be nil.
	CountBytes func(in, out *atomic.Int64)
	// Bytes, if not nil, returns how much the connection has received and sent. Any goroutine may call it.
	Bytes func() (in, out int64)
	// Reserved is nil unless the connection exceeds clients-max.
	Reserved Reserved
	// TLS is set if the connection uses TLS.
	TLS bool
	// CertificateUsers are the names in the client's verified certificate that may select its user.
	CertificateUsers []string
	// NeedsPassword is set if a user without a password admits the client only when CertificateUsers names it.
	NeedsPassword bool
}

// Reserved is the place of a connection that only an administrator may use. See server.Reserved.
type Reserved interface {
	Promote() bool
	LoggedIn()
	Administers()
	Reject() string
}

// AdvanceReplicaSession records that the client may have seen the latest state of any key. Replicas
// must not show it an older state afterwards.
func (c *Client) AdvanceReplicaSession() {
	if c.Replicas != nil {
		c.Replicas.Renew()
	}
}

// CloseBackup ends the backup that the connection is reading, if any.
func (c *Client) CloseBackup() {
	if c.Backup != nil {
		c.Backup.Close()
		c.Backup = nil
	}
}
