package mvcc_test

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/internal/storage/history"
	"kahuna/mvcc"
)

// memory is a Batch in a map.
type memory map[string][]byte

func (m memory) Set(key, value []byte) { m[string(key)] = value }
func (m memory) Delete(key []byte)     { delete(m, string(key)) }

func (m memory) Get(key []byte) ([]byte, bool, error) {
	value, ok := m[string(key)]
	return value, ok, nil
}

func (m memory) keys(lo, hi []byte) []string {
	keys := slices.Sorted(maps.Keys(m))
	return slices.DeleteFunc(keys, func(k string) bool { return k < string(lo) || len(hi) > 0 && k >= string(hi) })
}

func (m memory) Scan(lo, hi []byte, reverse, _ bool, fn func(key, value []byte) (bool, error)) error {
	keys := m.keys(lo, hi)
	if reverse {
		slices.Reverse(keys)
	}
	for _, k := range keys {
		if more, err := fn([]byte(k), m[k]); err != nil || !more {
			return err
		}
	}
	return nil
}

func (m memory) Walk(lo, hi []byte, fn func(key, value []byte) ([]byte, bool, error)) error {
	var next []byte
	return m.Scan(lo, hi, false, false, func(key, value []byte) (more bool, err error) {
		if string(key) < string(next) {
			return true, nil
		}
		next, more, err = fn(key, value)
		return more, err
	})
}

func (m memory) ScanUnfiled(lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
	return m.Scan(lo, hi, false, false, func(key, value []byte) (bool, error) {
		if len(storage.TrimFiled(value)) < len(value) {
			return true, nil
		}
		return fn(key, value)
	})
}

// MeasureFiled reports nothing, because no test measures filed versions in memory.
func (memory) MeasureFiled(func(op.Timestamp, int64)) error { return nil }

var errInjected = errors.New("injected failure")

// faulty is a Reader whose nth call fails.
type faulty struct {
	memory
	n int
}

func (f *faulty) fails() bool {
	f.n--
	return f.n == 0
}

func (f *faulty) Get(key []byte) ([]byte, bool, error) {
	if f.fails() {
		return nil, false, errInjected
	}
	return f.memory.Get(key)
}

func (f *faulty) Scan(lo, hi []byte, reverse, keysOnly bool, fn func(key, value []byte) (bool, error)) error {
	if f.fails() {
		return errInjected
	}
	return f.memory.Scan(lo, hi, reverse, keysOnly, fn)
}

func (f *faulty) ScanUnfiled(lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
	if f.fails() {
		return errInjected
	}
	return f.memory.ScanUnfiled(lo, hi, fn)
}

// fixture builds versions in memory and compares reads with text.
type fixture struct {
	*testing.T
	memory memory
	rules  op.ClusterVersion // of the Writer
	safe   op.Timestamp
}

func newFixture(t *testing.T) *fixture { return newFixtureAt(t, op.V2) }

func newFixtureAt(t *testing.T, rules op.ClusterVersion) *fixture {
	return &fixture{T: t, memory: memory{}, rules: rules}
}

func key(name string) op.Name { return op.Key([]byte(name)) }

func (f *fixture) writer() mvcc.Writer {
	return mvcc.Writer{Batch: f.memory, Version: f.rules, Safe: f.safe}
}

func (f *fixture) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) equal(what string, got any, want string) {
	f.Helper()
	if fmt.Sprint(got) != want {
		f.Errorf("%s: got %v, want %s", what, got, want)
	}
}

// change applies words of the form KEY=VALUE[/EXPIRY][/norev][/list][/lease]. An empty value deletes.
func (f *fixture) change(w *mvcc.Working, changes string) {
	f.Helper()
	for _, change := range strings.Split(changes, " ") {
		name, rest, _ := strings.Cut(change, "=")
		parts := strings.Split(rest, "/")
		rec := mvcc.Record{Type: op.TypeString, Value: []byte(parts[0])}
		for _, option := range parts[1:] {
			switch option {
			case "norev":
				rec.NoRev = true
			case "list":
				rec.Type = op.TypeList
			case "lease":
				rec.Lease = 7
			default:
				at, _ := strconv.Atoi(option)
				rec.ExpireAt = op.Timestamp(at)
			}
		}
		var err error
		if rest == "" {
			_, err = w.Delete(key(name))
		} else {
			_, err = w.Put(key(name), rec)
		}
		f.check(err)
	}
}

// write commits changes at a timestamp.
func (f *fixture) write(at op.Timestamp, changes string) *fixture {
	f.Helper()
	var w mvcc.Working
	w.Reset(f.memory, at)
	f.change(&w, changes)
	f.check(w.Flush(f.writer()))
	return f
}

// intent prewrites a key at a timestamp, for the transaction with that ID.
func (f *fixture) intent(at op.Timestamp, name string) *fixture {
	f.check(f.writer().PutIntent(at, at, key(name), op.Write{Name: key(name), Type: op.TypeString}))
	return f
}

// collector gathers the results of a read.
type collector struct{ items []string }

func (c *collector) add(values ...any) { c.items = append(c.items, fmt.Sprint(values...)) }

func (c *collector) record(n op.Name, r mvcc.Record) (bool, error) {
	c.add(string(n.Key), "=", text(r, false))
	return true, nil
}

// read returns the results of a read, or its error. It also fails each call of the Reader in turn,
// which the read must report.
func (f *fixture) read(read func(mvcc.Reader, *collector) error) string {
	f.Helper()
	for n := 1; ; n++ {
		r, c := faulty{f.memory, n}, collector{}
		err := read(&r, &c)
		switch {
		case r.n > 0 && err != nil:
			return failure(err)
		case r.n > 0:
			return strings.Join(c.items, " ")
		case !errors.Is(err, errInjected):
			f.Fatalf("call %d of the reader failed, and the read returned %v, %v", n, c.items, err)
		}
	}
}

func (f *fixture) get(name string, at op.Timestamp) string {
	return f.read(func(r mvcc.Reader, c *collector) error {
		rec, _, err := mvcc.NewAt(r, at).Get(key(name))
		c.add(text(rec, false))
		return err
	})
}

func (f *fixture) versions(name string, at op.Timestamp) string {
	return "[" + f.read(func(r mvcc.Reader, c *collector) error {
		_, err := mvcc.NewAt(r, at).VersionsFrom(key(name), math.MaxUint64, func(rec mvcc.Record, lost bool) (bool, error) {
			c.add(text(rec, lost))
			return true, nil
		})
		return err
	}) + "]"
}

// text formats a version as VALUE@TIMESTAMP#REVISION.
func text(r mvcc.Record, lost bool) string {
	value := shorten(r.Value)
	switch {
	case r.Deleted:
		value = "deleted"
	case lost:
		value = "lost"
	}
	if r.Lease != 0 {
		value += "/lease"
	}
	return fmt.Sprintf("%s@%d#%d", value, r.TS, r.Rev)
}

func shorten(value []byte) string {
	if len(value) > 9 {
		return fmt.Sprint(len(value), "B")
	}
	return string(value)
}

func failure(err error) string {
	if met, ok := errors.AsType[*mvcc.IntentError](err); ok {
		return "intent on " + string(met.Intent.Name.Key)
	}
	return fmt.Sprint(err)
}

// large is a value that is stored in chunks.
var large = strings.Repeat("x", 2000)

func never(op.Name) bool { return false }

// everywhere is the position at both ends of a whole space.
var everywhere op.Position

func (m memory) WalkLive(lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (storage.Visit, error)) error {
	return m.Walk(lo, hi, func(key, value []byte) ([]byte, bool, error) {
		step, err := fn(key, value)
		return step.To, !step.Stop, err
	})
}

func (f *faulty) WalkLive(lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (storage.Visit, error)) error {
	if f.fails() {
		return errInjected
	}
	return f.memory.WalkLive(lo, hi, at, fn)
}

// rows returns the keys of one kind.
func (f *fixture) rows(kind storage.Kind) []string {
	return f.memory.keys([]byte{byte(kind)}, []byte{byte(kind) + 1})
}

// current returns the encoded current record of a key.
func (f *fixture) current(name string) []byte {
	return f.memory[string(storage.AppendCurrent(nil, key(name)))]
}

func (m memory) FiledAt(key []byte) (value []byte, err error) {
	err = m.Scan(key, nil, false, false, func(k, v []byte) (bool, error) {
		if len(storage.TrimFiled(v)) < len(v) && history.Covers(k, v, key) {
			value = v
		}
		return false, nil
	})
	return value, err
}

func (f *faulty) FiledAt(key []byte) ([]byte, error) {
	if f.fails() {
		return nil, errInjected
	}
	return f.memory.FiledAt(key)
}
