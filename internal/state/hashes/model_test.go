package hashes

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc/viewtest"
)

// model is a naive implementation of a hash.
type model struct {
	names  []string
	values map[string]string
}

func (m *model) set(f op.Field) bool {
	name := string(f.Name)
	_, had := m.values[name]
	if !had {
		m.names = append(m.names, name)
	}
	m.values[name] = string(f.Value)
	return !had
}

func (m *model) remove(name string) bool {
	if _, had := m.values[name]; !had {
		return false
	}
	delete(m.values, name)
	m.names = slices.DeleteFunc(m.names, func(n string) bool { return n == name })
	return true
}

// TestModel compares random operations with the model. Odd seeds use the format of version 1.
func TestModel(t *testing.T) {
	for seed := range uint64(120) {
		r := rand.New(rand.NewPCG(seed, 1))
		v, m := viewtest.New(), &model{values: map[string]string{}}
		if seed%2 == 1 {
			v.Rules = op.V1
		}
		name := func() []byte { return []byte("f" + strconv.Itoa(r.IntN(1+int(seed/2)))) }
		for range 60 {
			step(t, r, v, m, name)
			v.Begin(v.Now() + 1)
			compare(t, v, m)
			if t.Failed() {
				t.Fatalf("seed %d", seed)
			}
		}
	}
}

func step(t *testing.T, r *rand.Rand, v *viewtest.View, m *model, name func() []byte) {
	v.Begin(v.Now() + 1)
	switch r.IntN(3) {
	case 0:
		o := &op.HashDelete{Key: []byte("h")}
		want := 0
		for range 1 + r.IntN(20) {
			o.Fields = append(o.Fields, name())
		}
		for _, f := range o.Fields {
			if m.remove(string(f)) {
				want++
			}
		}
		expect(t, v, o, want, want > 0)
	case 1:
		f := op.Field{Name: name(), Value: []byte("nx")}
		_, had := m.values[string(f.Name)]
		if !had {
			m.set(f)
			expect(t, v, &op.HashSet{Key: []byte("h"), Fields: []op.Field{f}, IfNone: true, MaxBytes: 1 << 20}, 1, true)
		} else {
			expect(t, v, &op.HashSet{Key: []byte("h"), Fields: []op.Field{f}, IfNone: true, MaxBytes: 1 << 20}, 0, false)
		}
	default:
		o := &op.HashSet{Key: []byte("h"), MaxBytes: 1 << 20}
		want := 0
		for range 1 + r.IntN(20) {
			f := op.Field{Name: name(), Value: []byte(strconv.Itoa(r.IntN(1000)))}
			if o.Fields = append(o.Fields, f); m.set(f) {
				want++
			}
		}
		expect(t, v, o, want, true)
	}
}

func expect(t *testing.T, v *viewtest.View, o op.Op, n int, done bool) {
	t.Helper()
	res, handled, err := Run(v, o)
	if err != nil || !handled || res.Int != int64(n) || res.Done != done {
		t.Errorf("%T: %+v, %v; want %d, %v", o, res, err, n, done)
	}
}

func compare(t *testing.T, v *viewtest.View, m *model) {
	t.Helper()
	asked := &op.HashGet{Key: []byte("h"), Whole: true, MaxBytes: 1 << 20}
	for _, name := range m.names {
		asked.Fields = append(asked.Fields, []byte(name))
	}
	res, _, err := Run(v, asked)
	if err != nil || res.Found != (len(m.names) > 0) || int(res.Int) != len(m.names) {
		t.Fatalf("%+v, %v; want %d fields", res, err, len(m.names))
	}
	r := Read(res.Value)
	for i, want := range m.names {
		name, value, ok := r.Next()
		if !ok || string(name) != want || string(value) != m.values[want] || string(res.Items[i].Value) != m.values[want] {
			t.Fatalf("field %d is %q=%q, asked for %q; want %q=%q", i, name, value, res.Items[i].Value, want, m.values[want])
		}
	}
}
