package release

import (
	"context"
	"crypto/tls"
	"iter"
	"net"
	"time"

	"kahuna/client"
)

// The API of package client in release 1.0.0. This file stops compiling if a name or a signature changes.
var (
	_ func(client.Options) *client.Client = client.New
	_ func(error) bool                    = client.Unchanged
	_ func(error) bool                    = client.Uncertain

	_ interface {
		Close()
		Addr() string
		Do(context.Context, ...string) (client.Reply, error)
		Pipeline(context.Context, ...[]string) ([]client.Reply, error)
		Try(context.Context, client.Policy, func(context.Context) error) error
	} = (*client.Client)(nil)

	_ = client.Options{
		Addrs: []string{}, User: "", Password: "", TLS: &tls.Config{}, DialTimeout: time.Second,
		Dial: func(context.Context, string, string) (net.Conn, error) { return nil, nil },
	}
	_ = client.Policy{Attempt: time.Second, Unreachable: time.Second, Repeatable: true, Harmless: true}

	_ interface {
		Nil() bool
		Err() error
		Field(string) *client.Reply
	} = &client.Reply{Kind: byte(0), Text: "", Int: int64(0), Parts: []client.Reply{}}

	_ interface {
		error
		Prefix() string
	} = &client.ServerError{Text: ""}

	_ = []interface {
		error
		Unwrap() error
	}{&client.UnreachableError{Err: error(nil)}, &client.BrokenError{Addr: "", Err: error(nil)}}
)

// What release 1.1.0 added.
var (
	_ = []time.Duration{client.TTLDefault, client.TTLMin, client.Forever}
	_ = []error{client.ErrNotFound, client.ErrCondition, client.ErrCollected, client.ErrHeld, client.ErrLost, client.ErrReleased, client.ErrClosed}

	_ func(time.Duration) time.Duration = client.Margin
	_ func() string                     = client.NewOwner
	_ func(client.Options) *client.Pool = client.NewPool

	_ = []client.WriteOption{
		client.IfHeld("", int64(0)), client.IfRevision(int64(0)), client.IfTimestamp(int64(0)), client.IfValue(""),
		client.WithLease(int64(0)), client.WithTTL(time.Second),
	}
	_ = client.Options{DB: int(0)}
	_ = client.LockRequest{Names: []string{}, Owner: "", TTL: time.Second, Wait: time.Second, Shared: true, Permits: int(0), Lease: &client.Lease{}}
	_ = client.Commit{Timestamp: int64(0), Changes: []client.Change{{Deleted: true,
		Key: "", Value: "", Revision: int64(0), Omitted: true, Timestamp: int64(0), TTL: time.Second, Lease: int64(0)}}}
	_ = client.Leader{Elected: true, Value: ""}
	_ = client.Range{First: int64(0), Last: int64(0), Step: int64(0)}

	_ = []interface {
		error
		Is(error) bool
	}{&client.HeldError{Names: []string{}, Wait: time.Second}, &client.ServerError{}}

	_ = []interface {
		Do(context.Context, ...string) (client.Reply, error)
		Get(context.Context, string) (client.KeyValue, error)
		Set(context.Context, string, string, ...client.WriteOption) (int64, error)
		Delete(context.Context, string, ...client.WriteOption) (bool, error)
	}{(*client.Pool)(nil), (*client.Tx)(nil)}

	_ interface {
		Close()
		Acquire(context.Context, client.LockRequest) (*client.Hold, error)
		Election(string, time.Duration) *client.Election
		GetAt(context.Context, string, int64) (client.KeyValue, error)
		Grant(context.Context, time.Duration) (*client.Lease, error)
		List(context.Context, string) ([]client.KeyValue, int64, error)
		Mutex(string, time.Duration) *client.Mutex
		RWMutex(string, time.Duration) *client.RWMutex
		Semaphore(string, int, time.Duration) *client.Semaphore
		Sequence(string) *client.Sequence
		Timestamp(context.Context) (int64, error)
		Txn(context.Context, func(*client.Tx) error) error
		Watch(context.Context, string, int64) iter.Seq2[client.Commit, error]
	} = (*client.Pool)(nil)

	_ = []interface {
		Context() context.Context
		Expiry() time.Time
		RenewUntilReleased()
		Renewed() <-chan time.Time
	}{(*client.Hold)(nil), (*client.Lease)(nil)}

	_ interface {
		Owner() string
		Token() int64
		Tokens() []int64
		Unlock(context.Context) error
	} = (*client.Hold)(nil)

	_ interface {
		ID() int64
		Revoke(context.Context) error
	} = (*client.Lease)(nil)

	_ = []func(context.Context) (*client.Hold, error){
		new(client.Mutex).Lock, new(client.Mutex).TryLock, new(client.RWMutex).Lock, new(client.RWMutex).RLock, new(client.RWMutex).TryRLock,
		new(client.Semaphore).Acquire, new(client.Semaphore).TryAcquire,
	}

	_ interface {
		Campaign(context.Context, string) (*client.Leadership, error)
		Leader(context.Context) (client.Leader, error)
		Observe(context.Context) iter.Seq2[client.Leader, error]
	} = (*client.Election)(nil)

	_ interface {
		Context() context.Context
		Fence() client.WriteOption
		Proclaim(context.Context, string) error
		Resign(context.Context) error
		Token() int64
	} = (*client.Leadership)(nil)

	_ interface {
		Next(context.Context) (int64, error)
		NextFor(context.Context, string) (int64, error)
		Reserve(context.Context, int64) (client.Range, error)
	} = (*client.Sequence)(nil)
)

// What release 1.3.0 added.
var (
	_ = client.Change{Event: "", Previous: &client.KeyValue{}}
	_ = client.SequenceSettings{Step: new(int64), Min: new(int64), Max: new(int64), Cycle: new(bool)}
	_ = client.WatchOptions{Exact: true, KeysOnly: true, Meta: true, Locks: true}

	_ func() time.Duration                                 = new(client.Lease).TTL
	_ func(context.Context, client.SequenceSettings) error = new(client.Sequence).Alter

	_ interface {
		Adopt(context.Context, int64) (*client.Lease, error)
		WatchWith(context.Context, string, int64, client.WatchOptions) iter.Seq2[client.Commit, error]
	} = (*client.Pool)(nil)
)

// What release 1.4.0 added.
var (
	_ = client.Options{Label: "", NoRouting: true}
	_ = client.LockRequest{Label: ""}
	_ = client.HeldError{Holders: []client.Holder{{Owner: "", Label: "", Token: int64(0), TTL: time.Second, Lease: int64(0)}}}
	_ = client.Waiter{Owner: "", Label: "", Mode: "", Waited: time.Second}

	_ func() string = client.NewOwner
	_ func() string = new(client.HeldError).Reason

	_ interface {
		Holders(context.Context, string) ([]client.Holder, error)
		Waiters(context.Context, string) ([]client.Waiter, error)
	} = (*client.Pool)(nil)
)

// What release 1.5.0 added.
var _ = client.Options{GetPassword: func(context.Context) (string, error) { return "", nil }}

// What release 1.6.0 added.
var (
	_ = client.TxnOptions{Pessimistic: true, Timeout: time.Second}

	_ interface {
		TxnWith(context.Context, client.TxnOptions, func(*client.Tx) error) error
	} = (*client.Pool)(nil)

	_ interface {
		Start() int64
		Set(context.Context, string, string, ...client.WriteOption) (int64, error)
		Delete(context.Context, string, ...client.WriteOption) (bool, error)
	} = (*client.Tx)(nil)
)

// What release 1.7.0 added.
var _ interface {
	Context() context.Context
	AssertHeld(context.Context, string, int64) error
} = (*client.Tx)(nil)

// What release 1.8.0 added.
var _ = client.Options{Spread: true, LibraryName: ""}
