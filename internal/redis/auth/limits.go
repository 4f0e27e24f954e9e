package auth

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"kahuna/internal/cluster/meta"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/resp"
)

// A user's limits have a meta store entry of their own. The rules thus stay those of Redis, and a limit
// on the default user does not store that user, which would end the effect of requirepass.

const (
	// LimitsPrefix precedes a user's name in the key of its limits. It sorts like KeyPrefix.
	LimitsPrefix = "acl-limits/"
	limitsFormat = 1 // first byte of the entry; then the user's 8-byte ID and the 4-byte limit on connections
	limitsBytes  = 13
)

// ErrNoUser is the error of SetClientsMax for a user that does not exist.
var ErrNoUser = errors.New("the user does not exist")

// limits are the limits of the user with an acl.Entry.ID. They do not apply to a later user of the same name.
type limits struct {
	user    uint64
	clients uint32
}

func (l limits) encode() []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64([]byte{limitsFormat}, l.user), l.clients)
}

// loadLimits reads the limits from this node's copy of the meta store.
func (s *Service) loadLimits() error {
	found, err := s.opts.Store.Local(LimitsPrefix)
	if err != nil {
		return err
	}
	all := make(map[string]limits, len(found))
	for _, d := range found {
		name := d.Key[len(LimitsPrefix):]
		if len(d.Value) != limitsBytes || d.Value[0] != limitsFormat {
			err = errors.Join(err, fmt.Errorf("limits of user %q: %w", name, ErrCorruptUser))
			continue
		}
		all[name] = limits{binary.BigEndian.Uint64(d.Value[1:]), binary.BigEndian.Uint32(d.Value[9:])}
	}
	s.limits.Store(&all)
	return err
}

// ClientsMax returns how many connections a user may have to each node, or 0 for no limit.
func (s *Service) ClientsMax(e *acl.Entry) int64 {
	l := (*s.limits.Load())[e.Name()]
	if l.user != e.ID() {
		return 0
	}
	return int64(l.clients)
}

// SetClientsMax sets the result of ClientsMax. It returns as SetUser does.
func (s *Service) SetClientsMax(ctx context.Context, name string, clients uint32) error {
	id, err := s.storedID(ctx, name)
	if err != nil {
		return err
	}
	want := limits{id, clients}
	for {
		entry, _, err := s.opts.Store.Get(ctx, LimitsPrefix+name)
		if err != nil {
			return err
		}
		_, err = s.opts.Store.Put(ctx, LimitsPrefix+name, want.encode(), entry.Version)
		switch {
		case errors.Is(err, meta.ErrVersion):
			continue
		case err != nil:
			return err
		}
		s.awaitUser(ctx, LimitsPrefix, name, func(uint64) bool { return (*s.limits.Load())[name] == want })
		return nil
	}
}

// storedID returns the acl.Entry.ID of a user according to the cluster.
func (s *Service) storedID(ctx context.Context, name string) (uint64, error) {
	if name == acl.Default {
		return 0, nil
	}
	entry, found, err := s.opts.Store.Get(ctx, KeyPrefix+name)
	if err != nil {
		return 0, err
	}
	if !found {
		return 0, ErrNoUser
	}
	entry.Key = KeyPrefix + name
	record, err := decodeUser(entry)
	if err != nil {
		return 0, resp.Error("ERR " + err.Error())
	}
	return record.ID, nil
}

// discardLimits removes the limits of a deleted user. It ignores errors, because the entry applies to no user.
func (s *Service) discardLimits(ctx context.Context, name string) {
	known, exists := (*s.limits.Load())[name]
	if !exists {
		return
	}
	entry, found, err := s.opts.Store.Get(ctx, LimitsPrefix+name)
	if err == nil && found && bytes.Equal(entry.Value, known.encode()) {
		_ = s.opts.Store.Delete(ctx, LimitsPrefix+name, entry.Version)
	}
}
