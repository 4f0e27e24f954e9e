package recipe

import (
	"errors"
	"io"
	"log"

	"github.com/go-zookeeper/zk"
)

// zooKeeper is a session. Its locks are zk.Lock, and always on the session.
type zooKeeper struct{ conn *zk.Conn }

var openACL = zk.WorldACL(zk.PermAll)

// anyVersion makes a write unconditional.
const anyVersion = -1

// ZooKeeper returns a Connect that spreads the clients over the given nodes.
func ZooKeeper(addrs []string) Connect {
	return func(n int, _ bool) (Session, error) {
		conn, _, err := zk.Connect([]string{addrs[n%len(addrs)]}, sessionTTL, zk.WithLogger(log.New(io.Discard, "", 0)))
		return zooKeeper{conn}, err
	}
}

func (s zooKeeper) Lock(name string, _ bool) (Hold, error) {
	l := zk.NewLock(s.conn, "/"+name, openACL)
	return zooKeeperHold{s, l}, l.Lock()
}

// zooKeeperHold writes without a condition. The write fails if the session, and so the lock, has ended.
type zooKeeperHold struct {
	zooKeeper
	lock *zk.Lock
}

func (h zooKeeperHold) Unlock() error { return h.lock.Unlock() }

// Get first syncs, because a read alone may be stale.
func (s zooKeeper) Get(key string) (string, int64, error) {
	if _, err := s.conn.Sync("/" + key); err != nil {
		return "", 0, err
	}
	value, stat, err := s.conn.Get("/" + key)
	if err != nil {
		return "", 0, err
	}
	return string(value), int64(stat.Version), nil
}

func (s zooKeeper) Create(key, value string) error {
	_, err := s.conn.Create("/"+key, []byte(value), 0, openACL)
	if errors.Is(err, zk.ErrNodeExists) {
		return s.Put(key, value)
	}
	return err
}

func (s zooKeeper) Put(key, value string) error { return s.CompareAndSet(key, value, anyVersion) }
func (s zooKeeper) Delete(key string) error     { return s.conn.Delete("/"+key, anyVersion) }

func (s zooKeeper) CompareAndSet(key, value string, version int64) error {
	_, err := s.conn.Set("/"+key, []byte(value), int32(version))
	return err
}

func (s zooKeeper) PutEphemeral(key, value string) error {
	_, err := s.conn.Create("/"+key, []byte(value), zk.FlagEphemeral, openACL)
	return err
}

// Transact needs no condition for a fence, because its write fails once the session has ended.
func (s zooKeeper) Transact(key string, _ Hold, update func(string) (string, error)) error {
	value, version, err := s.Get(key)
	if err == nil {
		value, err = update(value)
	}
	if err != nil {
		return err
	}
	return s.CompareAndSet(key, value, version)
}

func (s zooKeeper) Campaign(election, value string) (func() error, error) {
	l := zk.NewLock(s.conn, "/"+election, openACL)
	return l.Unlock, l.LockWithData([]byte(value))
}

// Watch reads the value after each event, which does not carry it.
func (s zooKeeper) Watch(key string) (func() (string, error), error) {
	_, _, events, err := s.conn.GetW("/" + key)
	return func() (string, error) {
		if event := <-events; event.Type != zk.EventNodeDataChanged {
			return "", errors.Join(errors.New("the watch of "+key+" has ended"), event.Err)
		}
		value, _, later, err := s.conn.GetW("/" + key)
		if err == nil {
			events = later
		}
		return string(value), err
	}, err
}

func (s zooKeeper) Close() error {
	s.conn.Close()
	return nil
}
