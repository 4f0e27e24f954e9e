package recipe

import (
	"context"
	"fmt"
	"strconv"
	"time"

	library "kahuna/client"
	"kahuna/tests/framework/wire"
)

const (
	// sessionTTL exceeds the length of a round, so that no system's renewals are measured.
	sessionTTL = time.Minute
	// callTimeout bounds a call that nothing else ends.
	callTimeout = 2 * sessionTTL
)

var sessionMilli = fmt.Sprint(sessionTTL.Milliseconds())

// kahuna is a connection and a lease. It grants the lease, and names its holder, as package client does by default.
type kahuna struct {
	conn         *wire.Conn
	owner, lease string
	// pool serves the Caller. It knows only the node of conn, and connects at its first use.
	pool *library.Pool
}

// Kahuna returns a Connect that spreads the clients over the given nodes.
func Kahuna(addrs []string) Connect {
	return func(n int, leased bool) (Session, error) {
		addr := addrs[n%len(addrs)]
		conn, err := wire.Dial(addr, callTimeout)
		if err != nil {
			return nil, err
		}
		s := &kahuna{conn: conn, owner: fmt.Sprint("client.", n), pool: library.NewPool(library.Options{Addrs: []string{addr}})}
		if !leased {
			return s, nil
		}
		lease, err := s.do("LEASE", "GRANT", sessionMilli)
		if err != nil {
			s.Close()
			return nil, err
		}
		s.lease = strconv.FormatInt(lease.Int, 10)
		return s, nil
	}
}

// do returns an error for an error reply, and for nil or 0, which no command of a recipe may return.
func (s *kahuna) do(args ...string) (*wire.Reply, error) {
	r, err := s.conn.Do(args...)
	if err == nil && (r.Err() != "" || r.Nil() || r.Kind == ':' && r.Int == 0) {
		err = fmt.Errorf("%.64q returned %s", args, r)
	}
	return r, err
}

func (s *kahuna) run(args ...string) error {
	_, err := s.do(args...)
	return err
}

func (s *kahuna) Lock(name string, onSession bool) (Hold, error) {
	args := []string{"LOCK", name, s.owner, sessionMilli, "WAIT", sessionMilli}
	var asHolder []string
	if onSession {
		asHolder = []string{"LEASE", s.lease, "HOLDER", "0"}
		args = append([]string{"LOCK", name, s.owner, "0", "WAIT", sessionMilli}, asHolder...)
	}
	token, err := s.do(args...)
	if err != nil {
		return nil, err
	}
	return kahunaHold{s, name, token.Int, asHolder}, nil
}

type kahunaHold struct {
	s     *kahuna
	name  string
	token int64
	// asHolder has the options of a hold on the lease. It is nil for other holds.
	asHolder []string
}

func (h kahunaHold) Put(key, value string) error {
	return h.s.run("KSET", key, value, "IFHELD", h.name, fmt.Sprint(h.token))
}

func (h kahunaHold) Unlock() error {
	return h.s.run(append([]string{"UNLOCK", h.name, h.s.owner, "TOKEN", fmt.Sprint(h.token)}, h.asHolder...)...)
}

func (s *kahuna) Get(key string) (string, int64, error) {
	r, err := s.do("KGET", key, "META")
	if err != nil {
		return "", 0, err
	}
	return r.Field("value").Text, r.Field("revision").Int, nil
}

func (s *kahuna) Create(key, value string) error { return s.Put(key, value) }
func (s *kahuna) Put(key, value string) error    { return s.run("KSET", key, value) }
func (s *kahuna) Delete(key string) error        { return s.run("KDEL", key) }

func (s *kahuna) Close() error {
	s.pool.Close()
	return s.conn.Close()
}

func (s *kahuna) Transact(key string, fence Hold, update func(string) (string, error)) error {
	ctx := context.Background()
	return s.pool.Txn(ctx, func(tx *library.Tx) error {
		if h, fenced := fence.(kahunaHold); fenced {
			if err := tx.AssertHeld(ctx, h.name, h.token); err != nil {
				return err
			}
		}
		old, err := tx.Get(ctx, key)
		if err != nil {
			return err
		}
		value, err := update(old.Value)
		if err == nil {
			_, err = tx.Set(ctx, key, value)
		}
		return err
	})
}

func (s *kahuna) Campaign(election, value string) (func() error, error) {
	ctx := context.Background()
	leadership, err := s.pool.Election(election, sessionTTL).Campaign(ctx, value)
	return func() error { return leadership.Resign(ctx) }, err
}

func (s *kahuna) CompareAndSet(key, value string, version int64) error {
	return s.run("KSET", key, value, "IFREV", strconv.FormatInt(version, 10))
}

func (s *kahuna) PutEphemeral(key, value string) error {
	return s.run("KSET", key, value, "LEASE", s.lease)
}

func (s *kahuna) Watch(key string) (func() (string, error), error) {
	now, err := s.do("TIMESTAMP")
	if err != nil {
		return nil, err
	}
	since := now.Int
	return func() (string, error) {
		for {
			page, err := s.do("KCHANGES", key, "SINCE", strconv.FormatInt(since, 10), "BLOCK", sessionMilli, "EXACT")
			if err != nil {
				return "", err
			}
			since = page.Parts[0].Int
			if changes := page.Parts[1].Parts; len(changes) > 0 {
				return changes[len(changes)-1].Parts[3].Text, nil
			}
		}
	}, nil
}
