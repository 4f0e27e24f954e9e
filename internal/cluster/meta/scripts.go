package meta

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// The script index is one entry, and each script's text is an entry under its SHA-1.
const (
	scriptIndexKey = "scripts"
	scriptPrefix   = "script/"
)

// When the cluster exceeds these limits, the oldest scripts are evicted.
const (
	scriptsMax      = 4096
	scriptsBytesMax = 32 << 20
	scriptRow       = 20 + 4 // one index row: SHA-1 and length
)

// Scripts stores Lua scripts in the meta group, so that every node can run them.
//
// A script's text is written before its index row and carries the index's generation. Flush
// increments the generation, which invalidates every older text even if its deletion fails.
type Scripts struct {
	store *Store

	mu         sync.Mutex
	changed    <-chan struct{} // from Store.Changed, taken before generation was read
	generation uint64
}

// NewScripts returns the scripts that are kept in store.
func NewScripts(store *Store) *Scripts { return &Scripts{store: store} }

// scriptIndex lists the scripts saved since the last flush, oldest first.
type scriptIndex struct {
	generation uint64
	rows       []byte // scriptRow bytes each
}

func decodeScripts(b []byte) scriptIndex {
	if len(b) < 8 {
		return scriptIndex{}
	}
	return scriptIndex{binary.BigEndian.Uint64(b), slices.Clone(b[8:])}
}

func (x *scriptIndex) encode() []byte {
	return append(binary.BigEndian.AppendUint64(nil, x.generation), x.rows...)
}

func (x *scriptIndex) has(name []byte) bool {
	for row := range slices.Chunk(x.rows, scriptRow) {
		if string(row[:20]) == string(name) {
			return true
		}
	}
	return false
}

// add appends a script and returns the SHA-1s of the scripts that it evicts.
func (x *scriptIndex) add(name []byte, size int) (evicted []string) {
	x.rows = binary.BigEndian.AppendUint32(append(x.rows, name...), uint32(size))
	total := 0
	for row := range slices.Chunk(x.rows, scriptRow) {
		total += int(binary.BigEndian.Uint32(row[20:]))
	}
	for len(x.rows) > scriptsMax*scriptRow || total > scriptsBytesMax && len(x.rows) > scriptRow {
		evicted = append(evicted, hex.EncodeToString(x.rows[:20]))
		total -= int(binary.BigEndian.Uint32(x.rows[20:]))
		x.rows = x.rows[scriptRow:]
	}
	return evicted
}

var errFlushed = errors.New("the scripts were flushed concurrently")

// Save stores a script under its SHA-1, given as 40 hexadecimal digits.
func (s *Scripts) Save(ctx context.Context, sha, body string) error {
	name, err := hex.DecodeString(sha)
	if err != nil || len(name) != 20 {
		return fmt.Errorf("invalid script SHA-1 %q: expected 40 hexadecimal digits", sha)
	}
	for {
		if err := s.save(ctx, name, body); !errors.Is(err, errFlushed) {
			return err
		}
	}
}

func (s *Scripts) save(ctx context.Context, name []byte, body string) error {
	entry, _, err := s.store.Get(ctx, scriptIndexKey)
	if err != nil {
		return err
	}
	index := decodeScripts(entry.Value)
	if index.has(name) { // Another node may have deleted the text while it was unlisted.
		if _, found, err := s.Load(ctx, hex.EncodeToString(name)); err != nil || found {
			return err
		}
	}
	value := append(binary.BigEndian.AppendUint64(nil, index.generation), body...)
	err = s.store.Change(ctx, scriptPrefix+hex.EncodeToString(name), func([]byte) ([]byte, error) { return value, nil })
	if err != nil {
		return err
	}
	var evicted []string
	err = s.store.Change(ctx, scriptIndexKey, func(b []byte) ([]byte, error) {
		now := decodeScripts(b)
		if now.generation != index.generation {
			return nil, errFlushed
		}
		if evicted = nil; !now.has(name) {
			evicted = now.add(name, len(body))
		}
		return now.encode(), nil
	})
	for _, sha := range evicted {
		s.remove(ctx, sha)
	}
	return err
}

// remove deletes a script's text. If that fails, the text stays until the next Flush.
func (s *Scripts) remove(ctx context.Context, sha string) {
	if entry, found, err := s.store.Get(ctx, scriptPrefix+sha); err == nil && found {
		_ = s.store.Delete(ctx, entry.Key, entry.Version)
	}
}

// Load returns a script that any node has saved.
func (s *Scripts) Load(ctx context.Context, sha string) (body string, found bool, err error) {
	if len(sha) != 40 || strings.Trim(sha, "0123456789abcdef") != "" {
		return "", false, nil
	}
	entry, found, err := s.store.Get(ctx, scriptPrefix+sha)
	if err != nil || !found || len(entry.Value) < 8 {
		return "", false, err
	}
	list, _, err := s.store.Get(ctx, scriptIndexKey)
	if err != nil || decodeScripts(list.Value).generation != binary.BigEndian.Uint64(entry.Value) {
		return "", false, err
	}
	return string(entry.Value[8:]), true, nil
}

// Flush invalidates all scripts and then deletes their texts.
func (s *Scripts) Flush(ctx context.Context) error {
	err := s.store.Change(ctx, scriptIndexKey, func(b []byte) ([]byte, error) {
		index := scriptIndex{generation: decodeScripts(b).generation + 1}
		return index.encode(), nil
	})
	if err != nil {
		return err
	}
	all, err := s.store.List(ctx, scriptPrefix)
	if err != nil {
		return nil // The texts are already invalid, and the next flush deletes them.
	}
	for _, entry := range all {
		_ = s.store.Delete(ctx, entry.Key, entry.Version)
	}
	return nil
}

// Generation returns a number that increases with each Flush that the local replica has applied.
// While no entry changes, it only polls a channel.
func (s *Scripts) Generation() uint64 {
	s.mu.Lock()
	seen, generation := s.changed, s.generation
	s.mu.Unlock()
	if seen != nil {
		select {
		case <-seen:
		default:
			return generation
		}
	}
	changed := s.store.Changed()
	entry, _, err := s.store.LocalGet(scriptIndexKey)
	if err != nil {
		return generation
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.generation, s.changed = max(s.generation, decodeScripts(entry.Value).generation), changed
	return s.generation
}
