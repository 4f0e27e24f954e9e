package workload

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"kahuna/tests/bench/load"
)

const (
	// etcdConnections is the number of gRPC connections that the workers of system.EtcdShared
	// share.
	etcdConnections = 4
	etcdTxnOps      = 100 // below the server's limit of 128
	sessionTTLSec   = 60
)

// etcdDriver drives etcd through its own Go client, the way applications do.
type etcdDriver struct {
	addrs      []string
	own        bool // each worker has a connection of its own
	clients    []*clientv3.Client
	keys       keySpace
	valueBytes int
}

func newEtcdDriver(cluster Cluster, own bool) (Driver, error) {
	d := &etcdDriver{addrs: cluster.Addrs, own: own, keys: dataKeys(cluster.Keys), valueBytes: cluster.valueBytes()}
	for n := range max(etcdConnections, len(d.addrs)) {
		c, err := d.connect(n)
		if err != nil {
			_ = d.Close() // the first error is more useful
			return nil, err
		}
		d.clients = append(d.clients, c)
	}
	return d, nil
}

// connect makes client number n. Clients are spread over the nodes.
func (d *etcdDriver) connect(n int) (*clientv3.Client, error) {
	return ConnectEtcd(d.addrs[n%len(d.addrs)])
}

// ConnectEtcd returns a client of the etcd node at addr.
func ConnectEtcd(addr string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: []string{addr}, DialTimeout: setUpTimeout, Logger: zap.NewNop()})
}

// EtcdLeader returns the address of the node that leads.
func EtcdLeader(addrs []string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), setUpTimeout)
	defer cancel()
	for _, addr := range addrs {
		c, err := ConnectEtcd(addr)
		if err != nil {
			return "", err
		}
		status, err := c.Status(ctx, addr)
		if err := errors.Join(err, c.Close()); err != nil {
			return "", err
		}
		if status.Leader == status.Header.MemberId {
			return addr, nil
		}
	}
	return "", errors.New("no node of etcd leads")
}

func (d *etcdDriver) Close() error {
	var errs []error
	for _, c := range d.clients {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}

// Supports is false for what etcd lacks: pipelines, scripts, collections, interactive transactions and
// expiry without a lease.
func (d *etcdDriver) Supports(w Workload) bool {
	switch w.Kind {
	case GetExpiring, Limiter, Queue, Stream, HotMulti, AssertedMulti, HotScript, Invoice, SortedSet, Pessimistic, LeasedLock, FencedLock:
		return false
	}
	return w.Pipeline == 1
}

func (d *etcdDriver) Prepare(ctx context.Context) error { return prepareShares(ctx, d.prepareShare) }

// prepareShare writes the transactions of loader n.
func (d *etcdDriver) prepareShare(ctx context.Context, n int) error {
	rng, client := newRand(n), d.clients[n%len(d.clients)]
	var key []byte
	value := make([]byte, d.valueBytes)
	for from := n * etcdTxnOps; from < d.keys.count; from += prepareConnections * etcdTxnOps {
		ops := make([]clientv3.Op, min(etcdTxnOps, d.keys.count-from))
		for i := range ops {
			key = d.keys.key(key, from+i)
			fillValue(value, rng, key)
			ops[i] = clientv3.OpPut(string(key), string(value))
		}
		if _, err := client.Txn(ctx).Then(ops...).Commit(); err != nil {
			return err
		}
	}
	return nil
}

func (d *etcdDriver) Worker(ctx context.Context, w Workload, n int) (load.Worker, error) {
	client, disconnect := d.clients[n%len(d.clients)], func() error { return nil }
	if d.own {
		var err error
		if client, err = d.connect(n); err != nil {
			return nil, err
		}
		disconnect = client.Close
	}
	ctx, cancel := context.WithCancel(ctx)
	base := etcdWorker{client: client, ctx: ctx, cancel: cancel, closed: func() error { return nil }, disconnect: disconnect}
	op, err := d.operation(&base, w, n)
	if err != nil {
		cancel()
		return nil, errors.Join(err, disconnect())
	}
	base.op = op
	return &base, nil
}

// etcdWorker counts one call of op as one operation. A refusal that the client did not retry counts
// as a wrong reply.
type etcdWorker struct {
	client     *clientv3.Client
	ctx        context.Context // ends with the worker
	cancel     context.CancelFunc
	op         func() error
	closed     func() error // releases what the operations have created
	disconnect func() error
}

func (w *etcdWorker) Do(t *load.Tally) error {
	err := w.op()
	switch {
	case err == nil:
		t.Right()
	case w.ctx.Err() != nil:
		return w.ctx.Err()
	default:
		t.Wrong("%v", err)
	}
	return nil
}

func (w *etcdWorker) Close() error {
	err := w.closed()
	w.cancel()
	return errors.Join(err, w.disconnect())
}

func (d *etcdDriver) operation(w *etcdWorker, wl Workload, n int) (func() error, error) {
	rng := newRand(n)
	switch wl.Kind {
	case Set:
		return d.set(w, rng), nil
	case Scan:
		return d.scan(w, rng), nil
	case Get:
		return d.get(w, rng), nil
	case Lock:
		return w.lock(lockName(n))
	case Sequence:
		return w.sequence(), nil
	case TxnOneSlot, TxnTwoSlots:
		return w.txn(wl.Kind, n), nil
	}
	return nil, fmt.Errorf("no such workload: %s", wl.ID)
}

// lock is concurrency.Mutex with a session of the worker, which keeps its lease alive and revokes
// it at the end.
func (w *etcdWorker) lock(name string) (func() error, error) {
	session, err := concurrency.NewSession(w.client, concurrency.WithTTL(sessionTTLSec), concurrency.WithContext(w.ctx))
	if err != nil {
		return nil, err
	}
	w.closed = func() error {
		session.Orphan()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), time.Second)
		defer cancel()
		_, err := w.client.Revoke(ctx, session.Lease())
		return err
	}
	mutex := concurrency.NewMutex(session, name)
	return func() error {
		if err := mutex.Lock(w.ctx); err != nil {
			return err
		}
		return mutex.Unlock(w.ctx)
	}, nil
}
