package client

import (
	"context"
	"fmt"
	"strconv"
	"time"
)

// KeyValue is a version of a key.
type KeyValue struct {
	Key      string
	Value    string
	Revision int64 // counts the writes and deletions of this key
	// Omitted is set by List and Watch if Value is not the key's value: the key is a collection, or
	// the version was written with NOREV and has been replaced.
	Omitted bool

	// Only Get and GetAt set these fields.
	Timestamp int64         // of the commit
	TTL       time.Duration // remaining; negative if the key has no expiry time
	Lease     int64         // the ID of the key's lease, or 0
}

// WriteOption is a condition or an attribute of a write. A write takes at most one of IfRevision,
// IfTimestamp and IfValue. The other options combine freely.
type WriteOption struct{ args []string }

func option(args ...string) WriteOption { return WriteOption{args} }

// IfRevision requires that the key has this revision. 0 requires that it does not exist.
func IfRevision(revision int64) WriteOption { return option("IFREV", decimal(revision)) }

// IfTimestamp requires that the key has this timestamp, which unlike a revision is never reused.
func IfTimestamp(timestamp int64) WriteOption { return option("IFTS", decimal(timestamp)) }

// IfValue requires that the key has this value.
func IfValue(value string) WriteOption { return option("IFEQ", value) }

// IfHeld requires that the fencing token holds the lock at the moment of the commit.
func IfHeld(lock string, token int64) WriteOption { return option("IFHELD", lock, decimal(token)) }

// WithLease makes Set attach the key to the lease with this ID. If the lease has ended, the error
// matches ErrLost.
func WithLease(id int64) WriteOption { return option("LEASE", decimal(id)) }

// WithTTL makes Set give the key an expiry time.
func WithTTL(ttl time.Duration) WriteOption { return option("PX", millis(ttl)) }

func decimal(n int64) string { return strconv.FormatInt(n, 10) }

// keyspace has the key operations that Pool and Tx share.
type keyspace struct {
	send func(ctx context.Context, repeatable bool, args ...string) (Reply, error)
}

// Get returns a key that holds a string, or ErrNotFound.
func (k keyspace) Get(ctx context.Context, key string) (KeyValue, error) { return k.read(ctx, key) }

// GetAt is like Get, but reads the key as of a timestamp.
func (p *Pool) GetAt(ctx context.Context, key string, timestamp int64) (KeyValue, error) {
	return p.read(ctx, key, "ASOF", decimal(timestamp))
}

func (k keyspace) read(ctx context.Context, key string, options ...string) (KeyValue, error) {
	r, err := k.send(ctx, true, append([]string{"KGET", key, "META"}, options...)...)
	if err != nil {
		return KeyValue{}, err
	}
	if r.Nil() {
		return KeyValue{}, ErrNotFound
	}
	value := r.Field("value")
	if value == nil || value.Kind != '$' {
		return KeyValue{}, fmt.Errorf("key %q is a collection, not a string; read it with Do", key)
	}
	return KeyValue{Key: key, Value: value.Text, Revision: r.number("revision"), Timestamp: r.number("timestamp"),
		TTL: time.Duration(r.number("ttl-ms")) * time.Millisecond, Lease: r.number("lease")}, nil
}

// Set writes a key and returns its new revision, or ErrCondition. On a Pool, a write whose outcome
// is unknown is not repeated: see Uncertain.
func (k keyspace) Set(ctx context.Context, key, value string, options ...WriteOption) (revision int64, err error) {
	r, err := k.write(ctx, options, "KSET", key, value)
	if err == nil && r.Nil() {
		err = ErrCondition
	}
	return r.Int, err
}

// Delete deletes a key. It returns false if the key does not exist or a condition failed.
func (k keyspace) Delete(ctx context.Context, key string, conditions ...WriteOption) (deleted bool, err error) {
	r, err := k.write(ctx, conditions, "KDEL", key)
	return r.Int == 1, err
}

func (k keyspace) write(ctx context.Context, options []WriteOption, args ...string) (Reply, error) {
	for _, o := range options {
		args = append(args, o.args...)
	}
	return k.send(ctx, false, args...)
}

// Timestamp returns a unique timestamp that is larger than that of every earlier commit.
func (p *Pool) Timestamp(ctx context.Context) (int64, error) {
	r, err := p.call(ctx, true, "TIMESTAMP")
	return r.Int, err
}

// List returns all keys with a prefix in order, and the timestamp of the snapshot that it has read.
// Pass that to Watch to get every later change.
func (p *Pool) List(ctx context.Context, prefix string) (keys []KeyValue, timestamp int64, err error) {
	keys, timestamp, _, err = p.listOneCluster(ctx, prefix)
	return keys, timestamp, err
}

// listOneCluster is List, which starts again if the cluster is replaced meanwhile. It also returns the cluster's lifetime.
func (p *Pool) listOneCluster(ctx context.Context, prefix string) (keys []KeyValue, timestamp int64, cluster context.Context, err error) {
	for {
		cluster = p.o.cluster.lifetime()
		keys, timestamp, err = p.listPages(ctx, prefix)
		if err != nil || cluster.Err() == nil {
			return keys, timestamp, cluster, err
		}
	}
}

func (p *Pool) listPages(ctx context.Context, prefix string) (keys []KeyValue, timestamp int64, err error) {
	if timestamp, err = p.Timestamp(ctx); err != nil {
		return nil, 0, err
	}
	for after := []string(nil); ; {
		r, err := p.call(ctx, true, append([]string{"KPREFIX", prefix, "ASOF", decimal(timestamp), "LIMIT", "1000"}, after...)...)
		if err == nil {
			err = r.checkPage("KPREFIX")
		}
		if err != nil {
			return nil, 0, err
		}
		for _, entry := range r.Parts[1].Parts {
			key, value, revision := entry.Parts[0], entry.Parts[1], entry.Parts[2]
			keys = append(keys, KeyValue{Key: key.Text, Value: value.Text, Revision: revision.Int, Omitted: value.Kind != '$'})
		}
		if r.Parts[0].Nil() {
			return keys, timestamp, nil
		}
		after = []string{"AFTER", r.Parts[0].Text}
	}
}
