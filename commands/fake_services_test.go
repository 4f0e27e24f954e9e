package commands

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// fakeFeed is the Feed of a fake. Its history begins on 2025-02-19.
type fakeFeed struct{ fake *fake }

func (f fakeFeed) Changes(_ context.Context, o *op.Changes) op.Outcome {
	f.fake.mu.Lock()
	defer f.fake.mu.Unlock()
	return f.changes(o)
}

func (f fakeFeed) changes(o *op.Changes) op.Outcome {
	at := f.fake.tick()
	switch {
	case f.fake.fail != nil:
		return op.Outcome{Err: f.fake.fail}
	case o.Since > at:
		return op.Outcome{Err: router.ErrFuture}
	case o.Since == 0:
		return op.Outcome{TS: at}
	case o.Since < op.FromUnixMilli(1_740_000_000_000):
		return op.Outcome{Status: op.Collected}
	}
	var items []op.Item
	for _, h := range f.fake.state.rows {
		for i, v := range h.versions {
			if h.name.Space == o.Space && bytes.HasPrefix(h.name.Key, o.Prefix) && v.TS > o.Since {
				items = append(items, op.Item{Key: h.name.Key, Value: f.fake.state.whole(h.name.Key, v), Rev: v.Rev, TS: v.TS, Deleted: v.Deleted,
					Lost: v.NoRev && i < len(h.versions)-1, Type: fsm.ItemType(v.Type)})
			}
		}
	}
	slices.SortFunc(items, func(a, b op.Item) int { return cmp.Or(cmp.Compare(a.TS, b.TS), bytes.Compare(a.Key, b.Key)) })
	for i := range items {
		if i >= int(o.Limit) && items[i].TS != items[i-1].TS {
			return op.Outcome{Items: items[:i], TS: items[i-1].TS}
		}
	}
	return op.Outcome{Items: items, TS: at}
}

func (f fakeFeed) HasRead(op.Timestamp) bool { return f.fake.feedHasRead }

func (f fakeFeed) AwaitChanges(ctx context.Context, o *op.Changes, _ func(op.Timestamp), done func(op.Outcome)) {
	go func() { done(f.await(ctx, o)) }()
}

func (f fakeFeed) ResumeChanges(ctx context.Context, o *op.Changes, progress func(op.Timestamp), done func(op.Outcome)) {
	f.AwaitChanges(ctx, o, progress, done)
}

func (f fakeFeed) await(ctx context.Context, o *op.Changes) op.Outcome {
	for {
		f.fake.mu.Lock()
		out, moved := f.changes(o), f.fake.moved
		f.fake.mu.Unlock()
		if out.Err != nil || out.Status != op.OK || len(out.Items) > 0 {
			return out
		}
		select {
		case <-moved:
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				out.Err = fmt.Errorf("%w: the wait was ended", router.ErrTryAgain)
			}
			return out
		}
	}
}

// fakeKeyWaits wakes a waiter whenever one of its keys holds elements. It reserves no key.
type fakeKeyWaits struct{ fake *fake }

func (f fakeKeyWaits) TryKeys(_ context.Context, c wait.KeyCommand) (wait.Block, error) {
	if c.Try(c.Keys, make([]bool, len(c.Keys))) == wait.Complete {
		return nil, nil
	}
	return func(ctx context.Context, done func(error)) {
		go func() { done(f.wait(ctx, c)) }()
	}, nil
}

func (f fakeKeyWaits) AwaitEntries(ctx context.Context, reads []wait.EntryRead, done func([]op.Outcome, error)) {
	var ops []op.Op
	var out []op.Outcome
	c := wait.KeyCommand{Type: op.TypeStream, Try: func([][]byte, []bool) wait.TryResult {
		if got := f.fake.Do(ctx, ops); slices.ContainsFunc(got, wait.HasEntries) {
			out = got
			return wait.Complete
		}
		return wait.Empty
	}}
	for _, read := range reads {
		c.Keys, ops = append(c.Keys, read.Range.Key), append(ops, read.Range)
	}
	go func() {
		err := f.wait(ctx, c)
		done(out, err)
	}()
}

func (f fakeKeyWaits) wait(ctx context.Context, c wait.KeyCommand) error {
	for {
		f.fake.mu.Lock()
		moved, now := f.fake.moved, f.fake.tick()
		ready := slices.ContainsFunc(c.Keys, func(key []byte) bool {
			r, live := f.fake.state.at(op.Key(key), now)
			return live && r.Type == c.Type
		})
		f.fake.mu.Unlock()
		if ready && c.Try(c.Keys, make([]bool, len(c.Keys))) == wait.Complete {
			return nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return fmt.Errorf("%w: the wait was ended", router.ErrTryAgain)
			}
			return nil
		}
	}
}

// fakeHistory is a History that begins on 2025-02-19.
type fakeHistory struct {
	fake  *fake
	holds []gc.Hold
}

func (h *fakeHistory) now() op.Timestamp {
	h.fake.mu.Lock()
	defer h.fake.mu.Unlock()
	return h.fake.tick()
}

func (h *fakeHistory) Hold(_ context.Context, _ gc.Holder, at op.Timestamp, ttlMilli int64) (gc.Hold, error) {
	now := h.now()
	if at == 0 {
		at = now
	}
	switch {
	case at > now:
		return gc.Hold{}, router.ErrFuture
	case at < op.FromUnixMilli(1_740_000_000_000):
		return gc.Hold{}, gc.ErrCollected
	}
	hold := gc.Hold{ID: now, At: at, Until: now.Add(ttlMilli)}
	h.holds = append(h.holds, hold)
	return hold, h.fake.fail
}

func (h *fakeHistory) Renew(_ context.Context, _ gc.Holder, id op.Timestamp, ttlMilli int64) (bool, error) {
	i := h.find(id)
	if i >= 0 {
		h.holds[i].Until = h.now().Add(ttlMilli)
	}
	return i >= 0, h.fake.fail
}

func (h *fakeHistory) Release(_ context.Context, _ gc.Holder, id op.Timestamp) (bool, error) {
	i := h.find(id)
	if i >= 0 {
		h.holds = slices.Delete(h.holds, i, i+1)
	}
	return i >= 0, h.fake.fail
}

func (h *fakeHistory) find(id op.Timestamp) int {
	return slices.IndexFunc(h.holds, func(hold gc.Hold) bool { return hold.ID == id })
}

func (h *fakeHistory) Holds(context.Context, gc.Holder) ([]gc.Hold, op.Timestamp, error) {
	return slices.Clone(h.holds), h.now(), h.fake.fail
}

// fakeBackups records backups without writing them.
type fakeBackups struct{ made []backup.Info }

func (b *fakeBackups) Save(_ context.Context, path string, since op.Timestamp) (backup.Info, error) {
	if path == "/full/disk" {
		return backup.Info{}, fmt.Errorf("%w: write /full/disk.part: no space left on device", backup.ErrFile)
	}
	b.made = append(b.made, backup.Info{ID: op.Timestamp(1000 + len(b.made)), Since: since, Node: "n1", Path: path, Names: 7, Bytes: 300, Running: path == "/under/way"})
	return b.made[len(b.made)-1], nil
}

func (b *fakeBackups) List(context.Context) ([]backup.Info, error) { return b.made, nil }

func (b *fakeBackups) Open(context.Context, string, op.Timestamp) (backup.Stream, error) {
	return &fakeStream{backups: b, parts: []string{"first", "", "last"}}, nil
}

func (b *fakeBackups) RunNow(_ context.Context, full bool) error {
	b.made = append(b.made, backup.Info{ID: 3000, Path: fmt.Sprint("/target/full=", full), Running: true})
	return nil
}

func (b *fakeBackups) Status(context.Context) (backup.Status, error) {
	return backup.Status{Target: "/target", FullSchedule: "@daily", Running: len(b.made) > 0, NextRunMilli: 5, NextRunKind: "full", Recent: b.made}, nil
}

// fakeStream is a backup.Stream with fixed parts.
type fakeStream struct {
	backups *fakeBackups
	parts   []string
}

func (*fakeStream) ID() op.Timestamp { return 2000 }
func (*fakeStream) Close()           {}

func (s *fakeStream) Next(context.Context) (part []byte, err error) {
	if len(s.parts) == 0 {
		return nil, io.EOF
	}
	part, s.parts = []byte(s.parts[0]), s.parts[1:]
	return part, nil
}

func (s *fakeStream) Commit(_ context.Context, path string) error {
	s.backups.made = append(s.backups.made, backup.Info{ID: s.ID(), Path: path})
	return nil
}

// fakeUserStore is an in-memory auth.Store. Handlers reload before each change returns, as on a
// node that is up to date.
type fakeUserStore struct {
	mu       sync.Mutex
	docs     []meta.Entry
	version  uint64
	handlers []*Handler
	conflict func() // called once before the next Put, to cause a conflict
	downKey  string // a key whose Get fails as if the meta group had no leader
}

func (f *fakeUserStore) Get(_ context.Context, key string) (meta.Entry, bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if key == f.downKey {
		return meta.Entry{}, false, router.ErrClusterDown
	}
	for _, d := range f.docs {
		if d.Key == key {
			return d, true, nil
		}
	}
	return meta.Entry{}, false, nil
}

func (f *fakeUserStore) Put(ctx context.Context, key string, value []byte, ifVersion uint64) (uint64, error) {
	if between := f.conflict; between != nil {
		f.conflict = nil
		between()
	}
	version, err := f.change(key, ifVersion, func(rest []meta.Entry, version uint64) []meta.Entry {
		return append(rest, meta.Entry{Key: key, Value: value, Version: version})
	})
	return version, err
}

func (f *fakeUserStore) Delete(_ context.Context, key string, ifVersion uint64) error {
	_, err := f.change(key, ifVersion, func(rest []meta.Entry, _ uint64) []meta.Entry { return rest })
	return err
}

func (f *fakeUserStore) change(key string, ifVersion uint64, fn func([]meta.Entry, uint64) []meta.Entry) (uint64, error) {
	f.mu.Lock()
	present, rest := uint64(0), []meta.Entry{}
	for _, d := range f.docs {
		if d.Key == key {
			present = d.Version
		} else {
			rest = append(rest, d)
		}
	}
	if present != ifVersion {
		f.mu.Unlock()
		return 0, meta.ErrVersion
	}
	f.version++
	version := f.version
	f.docs = fn(rest, version)
	handlers := f.handlers
	f.mu.Unlock()
	for _, h := range handlers {
		if err := h.auth.Load(); err != nil {
			return 0, err
		}
	}
	return version, nil
}

func (f *fakeUserStore) LocalDurable(prefix string) ([]meta.Entry, error) { return f.Local(prefix) }

func (f *fakeUserStore) Local(prefix string) (all []meta.Entry, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, d := range f.docs {
		if strings.HasPrefix(d.Key, prefix) {
			all = append(all, d)
		}
	}
	return all, nil
}

func (f *fakeUserStore) Changed() <-chan struct{} { return nil }

// add makes h reload its users after each change.
func (f *fakeUserStore) add(h *Handler) { f.handlers = append(f.handlers, h) }

// emptyScriptStore is a script.Store that keeps nothing.
type emptyScriptStore struct{}

func (emptyScriptStore) Save(context.Context, string, string) error         { return nil }
func (emptyScriptStore) Pin(context.Context, string, string) error          { return nil }
func (emptyScriptStore) Load(context.Context, string) (string, bool, error) { return "", false, nil }
func (emptyScriptStore) Flush(context.Context) error                        { return nil }
func (emptyScriptStore) Use(context.Context, string)                        {}
func (emptyScriptStore) Generation() uint64                                 { return 0 }
