package fleet

import (
	"context"
	"errors"
	"io"
	"log"
	"path"

	"github.com/go-zookeeper/zk"
)

// zooKeeper is a session. The library takes no contexts, so only Close interrupts a call.
type zooKeeper struct {
	conn    *zk.Conn
	expired <-chan struct{}
}

const (
	// zooKeeperBufferBytes replaces the 1.5 MiB of a client's two buffers, so that a fleet fits into one process.
	zooKeeperBufferBytes = 32 << 10
	// anyVersion makes a write unconditional.
	anyVersion = -1
)

var openACL = zk.WorldACL(zk.PermAll)

// ZooKeeper returns a Connect for the given nodes.
func ZooKeeper(addrs []string) Connect {
	return func() (Client, error) {
		session, expire := context.WithCancel(context.Background())
		onEvent := func(event zk.Event) {
			if event.State == zk.StateExpired {
				expire()
			}
		}
		conn, _, err := zk.Connect(addrs, TTL, zk.WithEventCallback(onEvent), zk.WithLogger(log.New(io.Discard, "", 0)),
			zk.WithMaxBufferSize(zooKeeperBufferBytes), zk.WithMaxConnBufferSize(zooKeeperBufferBytes))
		return zooKeeper{conn, session.Done()}, err
	}
}

func (c zooKeeper) Close() { c.conn.Close() }

func (c zooKeeper) Get(_ context.Context, key string) error {
	_, _, err := c.conn.Get("/" + key)
	return err
}

func (c zooKeeper) Put(_ context.Context, key, value string) error {
	_, err := c.conn.Set("/"+key, []byte(value), anyVersion)
	if errors.Is(err, zk.ErrNoNode) {
		return c.ensure("/"+key, value, zk.FlagPersistent)
	}
	return err
}

func (c zooKeeper) Register(_ context.Context, key string) (<-chan struct{}, error) {
	return c.expired, c.ensure("/"+key, address, zk.FlagEphemeral)
}

// ensure creates a node and its ancestors, unless they exist.
func (c zooKeeper) ensure(node, value string, flags int32) error {
	exists, _, err := c.conn.Exists(node)
	if exists || err != nil {
		return err
	}
	if err := c.ensure(path.Dir(node), "", zk.FlagPersistent); err != nil {
		return err
	}
	_, err = c.conn.Create(node, []byte(value), flags, openACL)
	if errors.Is(err, zk.ErrNodeExists) {
		return nil
	}
	return err
}

func (c zooKeeper) Follow(_ context.Context, prefix string) (Watch, error) {
	return func(seen func(string)) error {
		for {
			value, events, err := c.watchOnce(prefix)
			if err != nil {
				return err
			}
			seen(string(value))
			if event := <-events; event.Err != nil {
				return event.Err
			}
		}
	}, c.ensure(path.Join("/", prefix), "", zk.FlagPersistent)
}

// watchOnce watches the setting that changes, or the children of any other prefix. The library has no recursive watch.
func (c zooKeeper) watchOnce(prefix string) (value []byte, events <-chan zk.Event, err error) {
	if prefix == configPrefix {
		value, _, events, err = c.conn.GetW("/" + changedKey)
	} else {
		_, _, events, err = c.conn.ChildrenW(path.Join("/", prefix))
	}
	return value, events, err
}

func (c zooKeeper) Campaign(_ context.Context, election string) (<-chan struct{}, error) {
	return c.expired, zk.NewLock(c.conn, "/"+election, openACL).LockWithData([]byte(address))
}
