package fleet

import (
	"context"
	"fmt"

	"kahuna/client"
)

// kahuna is a pool whose registration and campaign share one lease.
type kahuna struct {
	pool  *client.Pool
	lease *client.Lease // set by Register
}

// Kahuna returns a Connect for pools with the given options.
func Kahuna(o client.Options) Connect {
	return func() (Client, error) { return &kahuna{pool: client.NewPool(o)}, nil }
}

func (c *kahuna) Close() { c.pool.Close() }

func (c *kahuna) Get(ctx context.Context, key string) error {
	_, err := c.pool.Get(ctx, key)
	return err
}

func (c *kahuna) Put(ctx context.Context, key, value string) error {
	_, err := c.pool.Set(ctx, key, value)
	return err
}

func (c *kahuna) Register(ctx context.Context, key string) (<-chan struct{}, error) {
	lease, err := c.pool.Grant(ctx, TTL)
	if err != nil {
		return nil, err
	}
	c.lease = lease
	_, err = c.pool.Set(ctx, key, address, client.WithLease(lease.ID()))
	return lease.Context().Done(), err
}

func (c *kahuna) Follow(ctx context.Context, prefix string) (Watch, error) {
	_, since, err := c.pool.List(ctx, prefix)
	return func(seen func(string)) error {
		for commit, err := range c.pool.Watch(ctx, prefix, since) {
			if err != nil {
				return err
			}
			for _, change := range commit.Changes {
				seen(change.Value)
			}
		}
		return fmt.Errorf("the watch of %s has ended", prefix)
	}, err
}

func (c *kahuna) Campaign(ctx context.Context, election string) (<-chan struct{}, error) {
	leadership, err := c.lease.Election(election).Campaign(ctx, address)
	if err != nil {
		return nil, err
	}
	return leadership.Context().Done(), nil
}
