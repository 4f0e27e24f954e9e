package growth

import (
	"bytes"
	"context"
	"math/rand/v2"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kahuna/tests/bench/workload"
)

const (
	etcdTxnOps = 100 // below the server's limit of 128
	// etcdPageSize is larger than Kahuna's pages, because etcd counts all remaining keys of a range for each page.
	etcdPageSize = 100_000
)

// etcdDo runs operations in one transaction, and returns nil after an error.
func (e *Env) etcdDo(conditions []clientv3.Cmp, ops ...clientv3.Op) *clientv3.TxnResponse {
	ctx, cancel := context.WithTimeout(e.ctx, replyTimeout)
	defer cancel()
	r, err := e.etcd.Txn(ctx).If(conditions...).Then(ops...).Commit()
	if !e.ok(err) {
		return nil
	}
	return r
}

// etcdGet returns an empty response after an error.
func (e *Env) etcdGet(key string, options ...clientv3.OpOption) *clientv3.GetResponse {
	ctx, cancel := context.WithTimeout(e.ctx, replyTimeout)
	defer cancel()
	r, err := e.etcd.Get(ctx, key, options...)
	if !e.ok(err) {
		return &clientv3.GetResponse{}
	}
	return r
}

func (e *Env) etcdRevision() int64 { return e.etcdGet("none").Header.GetRevision() }

// number returns the value of a mark, or 0 if it has none.
func (e *Env) number(mark string) int64 {
	n, _ := strconv.ParseInt(e.marks[mark], 10, 64)
	return n
}

func (e *Env) etcdPut(prefix, tag string, n int, options ...clientv3.OpOption) {
	for first := 0; first < n && e.err == nil; first += etcdTxnOps {
		var ops []clientv3.Op
		for i := first; i < min(n, first+etcdTxnOps); i++ {
			ops = append(ops, clientv3.OpPut(prefix+uuid(i), text(tag, workload.ValueBytes), options...))
		}
		e.etcdDo(nil, ops...)
	}
}

// etcdGrant makes a mark stand for a new lease, and returns the option that attaches a key to it.
func (e *Env) etcdGrant(mark string) clientv3.OpOption {
	const hourSeconds = 3600
	if lease, err := e.etcd.Grant(e.ctx, hourSeconds); e.ok(err) {
		e.marks[mark] = strconv.FormatInt(int64(lease.ID), 10)
	}
	return clientv3.WithLease(clientv3.LeaseID(e.number(mark)))
}

func (e *Env) etcdWriteRevisions() {
	for i := 0; i < tenth(e.Size) && e.err == nil; i++ {
		e.etcdDo(nil, clientv3.OpPut("revised", oldTag+strconv.Itoa(i)))
	}
}

func etcdGetRevision(e *Env) int {
	i := rand.IntN(tenth(e.Size))
	found := e.etcdGet("revised", clientv3.WithRev(e.number("unrevised")+int64(i)+1)).Kvs
	return count(len(found) == 1 && string(found[0].Value) == oldTag+strconv.Itoa(i))
}

// etcdListing is like listing. It reads at the revision of a mark, or the present if the mark is empty.
func etcdListing(prefix, mark, tag string) step {
	return func(e *Env) (n int) {
		for from := prefix; ; {
			page := e.etcdGet(from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)), clientv3.WithRev(e.number(mark)),
				clientv3.WithLimit(etcdPageSize))
			for _, kv := range page.Kvs {
				if bytes.HasPrefix(kv.Value, []byte(tag)) {
					n++
				}
				from = string(kv.Key) + "\x00"
			}
			if !page.More {
				return n
			}
		}
	}
}

// etcdCatchUp is like catchUp. With previous values, it counts those.
func etcdCatchUp(previous bool) step {
	return func(e *Env) (n int) {
		ctx, cancel := context.WithTimeout(e.ctx, replyTimeout)
		defer cancel()
		options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithRev(e.number("past") + 1)}
		if previous {
			options = append(options, clientv3.WithPrevKV())
		}
		seen := 0
		for page := range e.etcd.Watch(ctx, "k/", options...) {
			for _, event := range page.Events {
				value, tag := event.Kv.GetValue(), newTag
				if previous {
					value, tag = event.PrevKv.GetValue(), oldTag
				}
				if bytes.HasPrefix(value, []byte(tag)) {
					n++
				}
			}
			seen += len(page.Events)
			if !e.ok(page.Err()) || seen >= e.Size {
				break
			}
		}
		return n
	}
}

// etcdListAndWrite lists ten keys, and writes one unless any of them has changed.
func etcdListAndWrite(e *Env) int {
	listed := e.etcdGet("few/", clientv3.WithPrefix())
	unchanged := clientv3.Compare(clientv3.ModRevision("few/").WithPrefix(), "<", listed.Header.GetRevision()+1)
	if r := e.etcdDo([]clientv3.Cmp{unchanged}, clientv3.OpPut("sum", "10")); r == nil || !r.Succeeded {
		return 0
	}
	return len(listed.Kvs)
}

func etcdDeletePrefix(prefix string) step {
	return func(e *Env) int {
		r := e.etcdDo(nil, clientv3.OpDelete(prefix, clientv3.WithPrefix()))
		if r == nil {
			return 0
		}
		return int(r.Responses[0].GetResponseDeleteRange().GetDeleted())
	}
}

// etcdLock locks and unlocks a mutex on the lease $session.
func etcdLock(e *Env) int {
	key := "mutex/" + e.marks["session"]
	free := clientv3.Compare(clientv3.CreateRevision(key), "=", 0)
	lock := clientv3.OpPut(key, "", clientv3.WithLease(clientv3.LeaseID(e.number("session"))))
	e.etcdDo([]clientv3.Cmp{free}, lock, clientv3.OpGet("mutex/", clientv3.WithFirstCreate()...))
	return etcdDeletePrefix(key)(e)
}

// etcdLeaseInfo asks for the keys, because etcd cannot count them without listing them.
func etcdLeaseInfo(e *Env) int {
	r, err := e.etcd.TimeToLive(e.ctx, clientv3.LeaseID(e.number("lease")), clientv3.WithAttachedKeys())
	if !e.ok(err) {
		return 0
	}
	return len(r.Keys)
}

func etcdRevoke(e *Env) int {
	_, err := e.etcd.Revoke(e.ctx, clientv3.LeaseID(e.number("lease")))
	e.ok(err)
	remaining := e.etcdGet("leased/", clientv3.WithPrefix(), clientv3.WithCountOnly()).Count
	return leased(e.Size) - int(remaining)
}
