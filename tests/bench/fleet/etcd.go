package fleet

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

// etcd is a client whose registration and campaign share one session.
type etcd struct {
	client  *clientv3.Client
	session *concurrency.Session // set by Register
}

// Etcd returns a Connect for the given nodes.
func Etcd(addrs []string) Connect {
	return func() (Client, error) {
		c, err := clientv3.New(clientv3.Config{Endpoints: addrs, Logger: zap.NewNop()})
		return &etcd{client: c}, err
	}
}

func (c *etcd) Close() { _ = c.client.Close() } // It reports only that the client is closed.

func (c *etcd) Get(ctx context.Context, key string) error {
	_, err := c.client.Get(ctx, key)
	return err
}

func (c *etcd) Put(ctx context.Context, key, value string) error {
	_, err := c.client.Put(ctx, key, value)
	return err
}

func (c *etcd) Register(ctx context.Context, key string) (<-chan struct{}, error) {
	session, err := concurrency.NewSession(c.client, concurrency.WithTTL(int(TTL.Seconds())))
	if err != nil {
		return nil, err
	}
	c.session = session
	_, err = c.client.Put(ctx, key, address, clientv3.WithLease(session.Lease()))
	return session.Done(), err
}

func (c *etcd) Follow(ctx context.Context, prefix string) (Watch, error) {
	listed, err := c.client.Get(ctx, prefix, clientv3.WithPrefix())
	return func(seen func(string)) error {
		for res := range c.client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(listed.Header.Revision+1)) {
			if err := res.Err(); err != nil {
				return err
			}
			for _, event := range res.Events {
				seen(string(event.Kv.Value))
			}
		}
		return fmt.Errorf("the watch of %s has ended", prefix)
	}, err
}

func (c *etcd) Campaign(ctx context.Context, election string) (<-chan struct{}, error) {
	err := concurrency.NewElection(c.session, election).Campaign(ctx, address)
	return c.session.Done(), err
}
