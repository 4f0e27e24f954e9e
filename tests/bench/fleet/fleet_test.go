package fleet

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// memory is a system and all of its clients. A test ends a session, leadership or watch by closing its channel.
type memory struct {
	mu          sync.Mutex
	sessions    []chan struct{}
	leaderships map[string]chan struct{}
	watches     map[string][]chan string
	readErr     error
}

func newMemory() *memory {
	return &memory{leaderships: map[string]chan struct{}{}, watches: map[string][]chan string{}}
}

func (m *memory) connect() (Client, error)          { return m, nil }
func (m *memory) Close()                            {}
func (m *memory) Get(context.Context, string) error { return m.readErr }

// Put delivers the value to watch i of the settings after i+1 milliseconds.
func (m *memory) Put(_ context.Context, _, value string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, watch := range m.watches[configPrefix] {
		time.AfterFunc(time.Duration(i+1)*time.Millisecond, func() { watch <- value })
	}
	return nil
}

func (m *memory) Register(context.Context, string) (<-chan struct{}, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ended := make(chan struct{})
	m.sessions = append(m.sessions, ended)
	return ended, nil
}

var errWatch = errors.New("the watch has ended")

func (m *memory) Follow(ctx context.Context, prefix string) (Watch, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	values := make(chan string, 2)
	m.watches[prefix] = append(m.watches[prefix], values)
	return func(seen func(string)) error {
		for {
			select {
			case value, open := <-values:
				if !open {
					return errWatch
				}
				seen(value)
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}, nil
}

func (m *memory) Campaign(ctx context.Context, election string) (<-chan struct{}, error) {
	m.mu.Lock()
	if m.leaderships[election] == nil {
		defer m.mu.Unlock()
		m.leaderships[election] = make(chan struct{})
		return m.leaderships[election], nil
	}
	m.mu.Unlock()
	<-ctx.Done()
	return nil, ctx.Err()
}

const testSize = 2 * serviceSize

func withFleet(t *testing.T, test func(*testing.T, *memory, *Fleet)) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		f, err := Start(t.Context(), m.connect, testSize, TTL)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Stop()
		synctest.Wait()
		test(t, m, f)
	})
}

func TestLosses(t *testing.T) {
	for want, fault := range map[Losses]func(*memory){
		{}:                                func(*memory) {},
		{Sessions: 1}:                     func(m *memory) { close(m.sessions[testSize-1]) },
		{Leaderships: 1}:                  func(m *memory) { close(m.leaderships["elections/1"]) },
		{Errors: 1, FirstError: errWatch}: func(m *memory) { close(m.watches["tasks/7/"][0]) },
	} {
		withFleet(t, func(t *testing.T, m *memory, f *Fleet) {
			fault(m)
			synctest.Wait()
			f.Stop() // This ends all sessions, leaderships and watches, but is no loss.
			got := f.Losses()
			wantErr := want != Losses{}
			if got != want || (got.Err() != nil) != wantErr {
				t.Errorf("got %+v with the error %v, want %+v", got, got.Err(), want)
			}
		})
	}
}

func TestChangeWaitsForEveryInstance(t *testing.T) {
	withFleet(t, func(t *testing.T, m *memory, f *Fleet) {
		if took, err := f.Change(t.Context()); took != testSize*time.Millisecond || err != nil {
			t.Errorf("got %v, %v, want the delay of the slowest watch", took, err)
		}
		// One instance gets the next change twice, and another not at all.
		m.watches[configPrefix][0] = m.watches[configPrefix][1]
		if _, err := f.Change(t.Context()); err == nil || !strings.Contains(err.Error(), "39 of 40") {
			t.Errorf("got %v, want an error for the missing instance", err)
		}
	})
}

func TestStartFails(t *testing.T) {
	for want, fault := range map[string]func(*memory){
		"the first: refused":            func(m *memory) { m.readErr = errors.New("refused") },
		"1 of 2 services have a leader": func(m *memory) { m.leaderships["elections/0"] = make(chan struct{}) },
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newMemory()
			fault(m)
			if _, err := Start(t.Context(), m.connect, testSize, TTL); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
		})
	}
}

func TestFileLimit(t *testing.T) {
	if err := checkFiles(3000, 20_000); err != nil {
		t.Error(err)
	}
	if err := checkFiles(3000, 12_000); err == nil || !strings.Contains(err.Error(), "ulimit -n") {
		t.Errorf("got %v, want an error with advice", err)
	}
}
