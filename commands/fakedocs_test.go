package commands

import (
	"context"
	"strings"
	"sync"

	"kahuna/internal/cluster/meta"
)

// fakeDocuments are documents in memory. Each change is told to the handlers before it is over, as on a node that is up to date.
type fakeDocuments struct {
	mu       sync.Mutex
	docs     []meta.Entry // in the order of their keys
	version  uint64
	handlers []*Handler
	conflict func() // is called once before the next Put, which then finds what it did
}

func (f *fakeDocuments) Get(_ context.Context, key string) (meta.Entry, bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, d := range f.docs {
		if d.Key == key {
			return d, true, nil
		}
	}
	return meta.Entry{}, false, nil
}

func (f *fakeDocuments) Put(ctx context.Context, key string, value []byte, ifVersion uint64) (uint64, error) {
	if between := f.conflict; between != nil {
		f.conflict = nil
		between()
	}
	version, err := f.change(key, ifVersion, func(rest []meta.Entry, version uint64) []meta.Entry {
		return append(rest, meta.Entry{Key: key, Value: value, Version: version})
	})
	return version, err
}

func (f *fakeDocuments) Delete(_ context.Context, key string, ifVersion uint64) error {
	_, err := f.change(key, ifVersion, func(rest []meta.Entry, _ uint64) []meta.Entry { return rest })
	return err
}

func (f *fakeDocuments) change(key string, ifVersion uint64, fn func([]meta.Entry, uint64) []meta.Entry) (uint64, error) {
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

func (f *fakeDocuments) Local(prefix string) (all []meta.Entry, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, d := range f.docs {
		if strings.HasPrefix(d.Key, prefix) {
			all = append(all, d)
		}
	}
	return all, nil
}

func (f *fakeDocuments) Changed() <-chan struct{} { return nil }

// add has a handler told of changes. Handlers that are added share their users.
func (f *fakeDocuments) add(h *Handler) { f.handlers = append(f.handlers, h) }
