package recipe

import (
	"context"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

// etcd is a connection and a concurrency.Session. Its locks are concurrency.Mutex, and always on the session.
type etcd struct {
	*clientv3.Client
	ctx     context.Context // ends at Close
	session *concurrency.Session
}

// Etcd returns a Connect that spreads the clients over the given nodes.
func Etcd(addrs []string) Connect {
	return func(n int, leased bool) (Session, error) {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{addrs[n%len(addrs)]}, DialTimeout: callTimeout, Logger: zap.NewNop()})
		if err != nil {
			return nil, err
		}
		s := &etcd{Client: c, ctx: c.Ctx()}
		if !leased {
			return s, nil
		}
		s.session, err = concurrency.NewSession(c, concurrency.WithTTL(int(sessionTTL.Seconds())))
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		return s, nil
	}
}

func (s *etcd) Lock(name string, _ bool) (Hold, error) {
	m := concurrency.NewMutex(s.session, name)
	return etcdHold{s, m}, m.Lock(s.ctx)
}

type etcdHold struct {
	s *etcd
	m *concurrency.Mutex
}

func (h etcdHold) Put(key, value string) error { return h.s.putIf(h.m.IsOwner(), key, value) }
func (h etcdHold) Unlock() error               { return h.m.Unlock(h.s.ctx) }

func (s *etcd) putIf(condition clientv3.Cmp, key, value string) error {
	res, err := s.Txn(s.ctx).If(condition).Then(clientv3.OpPut(key, value)).Commit()
	if err == nil && !res.Succeeded {
		return errRefused
	}
	return err
}

func (s *etcd) Get(key string) (string, int64, error) {
	res, err := s.Client.Get(s.ctx, key)
	if err != nil {
		return "", 0, err
	}
	if len(res.Kvs) != 1 {
		return "", 0, fmt.Errorf("%s does not exist", key)
	}
	return string(res.Kvs[0].Value), res.Kvs[0].ModRevision, nil
}

func (s *etcd) Create(key, value string) error { return s.Put(key, value) }

func (s *etcd) Put(key, value string) error {
	_, err := s.Client.Put(s.ctx, key, value)
	return err
}

func (s *etcd) CompareAndSet(key, value string, version int64) error {
	return s.putIf(clientv3.Compare(clientv3.ModRevision(key), "=", version), key, value)
}

func (s *etcd) PutEphemeral(key, value string) error {
	_, err := s.Client.Put(s.ctx, key, value, clientv3.WithLease(s.session.Lease()))
	return err
}

func (s *etcd) Delete(key string) error {
	res, err := s.Client.Delete(s.ctx, key)
	if err == nil && res.Deleted != 1 {
		return errRefused
	}
	return err
}

// Transact uses the STM with its default isolation. The key of a mutex exists for as long as its hold.
func (s *etcd) Transact(key string, fence Hold, update func(string) (string, error)) error {
	read := []string{key}
	h, fenced := fence.(etcdHold)
	if fenced {
		read = append(read, h.m.Key())
	}
	_, err := concurrency.NewSTM(s.Client, func(stm concurrency.STM) error {
		value, err := update(stm.Get(read...))
		if fenced && stm.Rev(h.m.Key()) == 0 {
			return errRefused
		}
		stm.Put(key, value)
		return err
	}, concurrency.WithAbortContext(s.ctx))
	return err
}

func (s *etcd) Campaign(election, value string) (func() error, error) {
	e := concurrency.NewElection(s.session, election)
	return func() error { return e.Resign(s.ctx) }, e.Campaign(s.ctx, value)
}

func (s *etcd) Watch(key string) (func() (string, error), error) {
	responses := s.Client.Watch(s.ctx, key, clientv3.WithCreatedNotify())
	if created := <-responses; !created.Created {
		return nil, fmt.Errorf("the watch of %s was not created: %v", key, created.Err())
	}
	return func() (string, error) {
		res := <-responses
		if len(res.Events) == 0 {
			return "", fmt.Errorf("the watch of %s has ended: %v", key, res.Err())
		}
		return string(res.Events[len(res.Events)-1].Kv.Value), nil
	}, nil
}

// Close leaves the lease to expire, as the session of Kahuna does.
func (s *etcd) Close() error {
	if err := s.Client.Close(); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}
