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

// Each script's text is an entry under its SHA-1. One index lists the scripts of EVAL, and another
// those of SCRIPT LOAD. A script can be in both.
const (
	scriptIndexKey = "scripts"
	pinnedIndexKey = "scripts-pinned"
	scriptPrefix   = "script/"
)

// The limits of each index. Beyond them, Save evicts the oldest scripts of its index, and Pin the least
// recently used of its own (see scriptuses.go).
const (
	scriptsMax      = 4096
	scriptsBytesMax = 32 << 20
	scriptRow       = 20 + 4 // one index row: SHA-1 and length
)

// Scripts stores Lua scripts in the meta group, so that every node can run them.
//
// The index of EVAL holds the current generation, and the texts and the pinned index carry the one
// in which they were written. Flush increments the generation, which invalidates them even if their
// deletion fails.
//
// Pin writes the index row and then the text. An eviction reads the text's version, then the
// indexes, and deletes only that version. So it either sees the row or cannot delete the new text.
type Scripts struct {
	store *Store
	uses  scriptUses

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

// bytes returns the total size of the listed scripts.
func (x *scriptIndex) bytes() (total int) {
	for row := range slices.Chunk(x.rows, scriptRow) {
		total += int(binary.BigEndian.Uint32(row[20:]))
	}
	return total
}

// add appends a script and returns the SHA-1s of the scripts that it evicts.
func (x *scriptIndex) add(name []byte, size int) (evicted []string) {
	x.rows = binary.BigEndian.AppendUint32(append(x.rows, name...), uint32(size))
	total := x.bytes()
	for x.count() > scriptsMax || total > scriptsBytesMax && x.count() > 1 {
		evicted = append(evicted, hex.EncodeToString(x.rows[:20]))
		total -= int(binary.BigEndian.Uint32(x.rows[20:]))
		x.rows = x.rows[scriptRow:]
	}
	return evicted
}

var errFlushed = errors.New("the scripts were flushed concurrently")

// Save stores a script under its SHA-1, given as 40 hexadecimal digits. Later calls may evict it.
func (s *Scripts) Save(ctx context.Context, sha, body string) error {
	return s.write(ctx, sha, body, s.save)
}

// Pin is like Save, but only Pin evicts the script.
func (s *Scripts) Pin(ctx context.Context, sha, body string) error {
	return s.write(ctx, sha, body, s.pin)
}

// write repeats attempt until no Flush interrupts it.
func (s *Scripts) write(ctx context.Context, sha, body string, attempt func(context.Context, []byte, string) error) error {
	name, err := hex.DecodeString(sha)
	if err != nil || len(name) != 20 {
		return fmt.Errorf("invalid script SHA-1 %q: expected 40 hexadecimal digits", sha)
	}
	for {
		if err := attempt(ctx, name, body); !errors.Is(err, errFlushed) {
			return err
		}
	}
}

func (s *Scripts) index(ctx context.Context, key string) (scriptIndex, error) {
	entry, _, err := s.store.Get(ctx, key)
	return decodeScripts(entry.Value), err
}

// generationOf returns the generation of a text or an index.
func generationOf(value []byte) uint64 {
	if len(value) < 8 {
		return 0
	}
	return binary.BigEndian.Uint64(value)
}

func (s *Scripts) writeText(ctx context.Context, name []byte, body string, generation uint64) error {
	return s.store.Change(ctx, scriptPrefix+hex.EncodeToString(name), func(old []byte) ([]byte, error) {
		if generationOf(old) > generation {
			return nil, errFlushed
		}
		return append(binary.BigEndian.AppendUint64(nil, generation), body...), nil
	})
}

func (s *Scripts) save(ctx context.Context, name []byte, body string) error {
	index, err := s.index(ctx, scriptIndexKey)
	if err != nil {
		return err
	}
	if index.has(name) { // Another node may have deleted the text while it was unlisted.
		if _, found, err := s.Load(ctx, hex.EncodeToString(name)); err != nil || found {
			return err
		}
	}
	if err := s.writeText(ctx, name, body, index.generation); err != nil {
		return err
	}
	var evicted []string
	err = s.store.Change(ctx, scriptIndexKey, func(b []byte) ([]byte, error) {
		evicted = nil
		now := decodeScripts(b)
		if now.generation != index.generation {
			return nil, errFlushed
		}
		if !now.has(name) {
			evicted = now.add(name, len(body))
		}
		return now.encode(), nil
	})
	for _, sha := range evicted {
		s.evict(ctx, sha)
	}
	return err
}

func (s *Scripts) pin(ctx context.Context, name []byte, body string) error {
	index, err := s.index(ctx, scriptIndexKey)
	if err != nil {
		return err
	}
	pinned, err := s.index(ctx, pinnedIndexKey)
	if err != nil {
		return err
	}
	if pinned.generation == index.generation && pinned.has(name) { // An earlier Pin may have failed before the text.
		sha := hex.EncodeToString(name)
		s.Use(ctx, sha)
		if _, found, err := s.Load(ctx, sha); err != nil || found {
			return err
		}
	}
	var evicted []string
	uses := s.uses.get()
	err = s.store.Change(ctx, pinnedIndexKey, func(b []byte) ([]byte, error) {
		evicted = nil
		now := decodeScripts(b)
		if now.generation > index.generation {
			return nil, errFlushed
		}
		if now.generation < index.generation {
			now = scriptIndex{generation: index.generation}
		}
		now.moveToEnd(uses)
		if !now.has(name) {
			evicted = now.add(name, len(body))
		}
		return now.encode(), nil
	})
	if err != nil {
		return err
	}
	s.uses.forget(uses)
	for _, sha := range evicted {
		s.evict(ctx, sha)
	}
	return s.writeText(ctx, name, body, index.generation)
}

// evict deletes a script's text unless an index lists it. If that fails, the text stays until the next
// Flush.
func (s *Scripts) evict(ctx context.Context, sha string) {
	text, found, err := s.store.Get(ctx, scriptPrefix+sha)
	if err != nil || !found {
		return
	}
	name, _ := hex.DecodeString(sha) // scriptIndex.add has encoded it
	for _, key := range []string{pinnedIndexKey, scriptIndexKey} {
		index, err := s.index(ctx, key)
		if err != nil || index.generation >= generationOf(text.Value) && index.has(name) {
			return
		}
	}
	_ = s.store.Delete(ctx, text.Key, text.Version)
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
	index, err := s.index(ctx, scriptIndexKey)
	if err != nil || index.generation != generationOf(entry.Value) {
		return "", false, err
	}
	return string(entry.Value[8:]), true, nil
}

// Flush invalidates all scripts and then deletes their texts.
func (s *Scripts) Flush(ctx context.Context) error {
	var index scriptIndex
	err := s.store.Change(ctx, scriptIndexKey, func(b []byte) ([]byte, error) {
		index.generation = generationOf(b) + 1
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
		if generationOf(entry.Value) < index.generation { // A newer text was saved after the flush.
			_ = s.store.Delete(ctx, entry.Key, entry.Version)
		}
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
	s.generation, s.changed = max(s.generation, generationOf(entry.Value)), changed
	return s.generation
}
