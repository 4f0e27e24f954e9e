package collection

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"testing"

	"kahuna/internal/base/codec"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// entry is an element of a model. A model is a slice in the order of the flat encoding.
type entry struct {
	name, value string
	score       float64
}

// modelRun applies random operations to a collection and to its model.
type modelRun struct {
	t       testing.TB
	r       *rand.Rand
	kind    op.Type
	v       *memView
	model   []entry
	growing bool
	longPct int // share of long names and values
	height  int // the highest root so far
}

// text returns a random string. Long ones differ only at the end, which makes long separators.
func (m *modelRun) text() string {
	s := fmt.Sprint(m.r.IntN(20_000))
	switch n := m.r.IntN(100); {
	case n < m.longPct:
		return strings.Repeat("x", []int{keyPrefixBytes - 2, 200, keyBytesMax - 4, valueBytesMax - 3, 900}[m.r.IntN(5)]) + s
	case n == 99:
		return ""
	}
	return s
}

// name returns an existing name more often while the collection shrinks.
func (m *modelRun) name() string {
	if len(m.model) > 0 && (!m.growing || m.r.IntN(5) == 0) {
		return m.model[m.r.IntN(len(m.model))].name
	}
	return m.text()
}

func (m *modelRun) adds() bool { return m.growing == (m.r.IntN(10) > 0) }

// span returns a short range. From version 3 on, it often lies at an end, where removals are trims.
func (m *modelRun) span() (from, to int) {
	from = m.r.IntN(len(m.model) + 1)
	if m.v.rules >= op.V3 {
		from = []int{from, 0, max(len(m.model)-m.r.IntN(4), 0)}[m.r.IntN(3)]
	}
	return from, min(len(m.model), from+m.r.IntN(12))
}

func (m *modelRun) find(name string) int {
	return slices.IndexFunc(m.model, func(e entry) bool { return e.name == name })
}

func (m *modelRun) equal(what string, got, want any) {
	if got != want {
		m.t.Helper()
		m.t.Fatalf("%s is %.80v, want %.80v", what, got, want)
	}
}

func (m *modelRun) hash(h *Hash) {
	name := m.name()
	i := m.find(name)
	value, found := h.Get([]byte(name))
	m.equal("Get", found && string(value) == m.model[i].value, i >= 0)
	switch {
	case !m.adds():
		if m.equal("Delete", h.Delete([]byte(name)), i >= 0); i >= 0 {
			m.model = slices.Delete(m.model, i, i+1)
		}
		return
	case i < 0:
		m.model, i = append(m.model, entry{name: name}), len(m.model)
	}
	m.model[i].value = m.text()
	m.equal("Set", h.Set([]byte(name), []byte(m.model[i].value)), !found)
	field, _ := h.At(h.Seek([]byte(name)))
	m.equal("At(Seek)", string(field), name)
}

func (m *modelRun) list(l *List) {
	from, to := m.span()
	at := to
	for e := range l.Range(from, to, true) {
		at--
		m.equal("Range", string(e), m.model[at].name)
	}
	m.equal("the end of Range", at, from)
	e := entry{name: m.text()}
	switch n := m.r.IntN(8); {
	case m.adds() && n == 0 && from < to:
		l.Set(from, []byte(e.name))
		m.model[from] = e
	case m.growing || n == 1:
		i := []int{0, len(m.model), from}[n%3]
		l.Insert(i, []byte(e.name))
		m.model = slices.Insert(m.model, i, e)
	case n == 2 && len(m.model) > 4:
		l.Keep(2, len(m.model)-2)
		m.model = m.model[2 : len(m.model)-2]
	default:
		l.RemoveRange(from, to)
		m.model = slices.Delete(m.model, from, to)
	}
}

func (m *modelRun) set(s *Set) {
	name := m.name()
	i, found := slices.BinarySearchFunc(m.model, name, func(e entry, name string) int { return cmp.Compare(e.name, name) })
	m.equal("Has", s.Has([]byte(name)), found)
	m.equal("Seek", s.Seek([]byte(name)), i)
	if m.adds() {
		if m.equal("Add", s.Add([]byte(name)), !found); !found {
			m.model = slices.Insert(m.model, i, entry{name: name})
		}
		m.equal("At", string(s.At(i)), name)
	} else if m.equal("Remove", s.Remove([]byte(name)), found); found {
		m.model = slices.Delete(m.model, i, i+1)
	}
}

func (m *modelRun) sortedSet(z *SortedSet) {
	scores := []float64{0, math.Copysign(0, -1), math.Inf(1), math.Inf(-1), float64(m.r.IntN(50) - 25), m.r.NormFloat64()}
	e := entry{name: m.name(), score: scores[m.r.IntN(len(scores))]}
	i := m.find(e.name)
	rank, _, found := z.Rank([]byte(e.name))
	m.equal("Rank", found && rank == i, i >= 0)
	m.equal("SeekScore", z.SeekScore(e.score, false), sort.Search(len(m.model), func(i int) bool { return m.model[i].score >= e.score }))
	m.equal("SeekScore after", z.SeekScore(e.score, true), sort.Search(len(m.model), func(i int) bool { return m.model[i].score > e.score }))
	switch adds := m.adds(); {
	case adds:
		m.equal("Set", z.Set([]byte(e.name), e.score), !found)
		if found && m.model[i].score == e.score {
			return
		} else if found {
			m.model = slices.Delete(m.model, i, i+1)
		}
		i, _ = slices.BinarySearchFunc(m.model, e, func(a, b entry) int {
			return cmp.Or(cmp.Compare(a.score, b.score), cmp.Compare(a.name, b.name))
		})
		m.model = slices.Insert(m.model, i, e)
	case !m.growing && m.r.IntN(4) == 0:
		from, to := m.span()
		z.RemoveRange(from, to)
		m.model = slices.Delete(m.model, from, to)
	default:
		if m.equal("Remove", z.Remove([]byte(e.name)), found); found {
			m.model = slices.Delete(m.model, i, i+1)
		}
	}
}

// step runs one operation with several changes.
func (m *modelRun) step() { m.stepOn(m.v.next(), op.OK) }

// stepOn is step on a view of m.v, for an operation that ends with a status.
func (m *modelRun) stepOn(v mvcc.View, status op.Status) {
	before := slices.Clone(m.model)
	res, err := use(v, key, m.kind, func(c *base) op.Result {
		for range 1 + m.r.IntN(12) {
			switch m.kind {
			case op.TypeHash:
				m.hash(&Hash{base: c})
			case op.TypeList:
				m.list(&List{c})
			case op.TypeSet:
				m.set(&Set{c})
			default:
				m.sortedSet(&SortedSet{c})
			}
			m.equal("Len", c.Len(), len(m.model))
		}
		m.height = max(m.height, int(c.trees[0].root.height))
		return op.Result{Status: status}
	})
	if err != nil || res.Status != status {
		m.t.Fatalf("status %d, error %v", res.Status, err)
	}
	if status != op.OK {
		m.model = before
	}
}

func flatOf(kind op.Type, model []entry) (b []byte) {
	for i, e := range model {
		if i == 0 {
			b = []byte{formatFlat}
		}
		switch b = codec.AppendBytes(b, e.name); kind {
		case op.TypeHash:
			b = codec.AppendBytes(b, e.value)
		case op.TypeSortedSet:
			b = codec.AppendBytes(b, binary.BigEndian.AppendUint64(nil, math.Float64bits(e.score)))
		}
	}
	return b
}

// compare checks the whole value, its size, and that no page has leaked.
func (m *modelRun) compare() {
	m.t.Helper()
	want := flatOf(m.kind, m.model)
	got, err := Flatten(m.v, key, m.kind, m.v.head().Value)
	if err != nil || !bytes.Equal(got, want) {
		m.t.Fatalf("the whole value differs from the model's %d elements (error %v)", len(m.model), err)
	}
	m.equal("Size", Size(m.kind, m.v.head().Value), len(want))
	if m.v.rules >= op.V2 && (len(m.model) == 0 || IsHead(m.kind, m.v.head().Value)) {
		m.equal("the number of unreachable pages", m.v.unreachable(), 0)
	}
}

// cycle grows the collection to a size and empties it again. atTop runs in between.
func (m *modelRun) cycle(size int, atTop func()) {
	for _, m.growing = range []bool{true, false} {
		for i := 0; m.growing && len(m.model) < size || !m.growing && len(m.model) > 0; i++ {
			if m.step(); i%40 == 0 {
				m.compare()
			}
		}
		if m.compare(); m.growing {
			atTop()
		}
	}
}

var kinds = []op.Type{op.TypeHash, op.TypeList, op.TypeSet, op.TypeSortedSet}

func newRun(t testing.TB, kind op.Type, seed uint64, longPct int) *modelRun {
	return &modelRun{t: t, r: rand.New(rand.NewPCG(seed, 1)), kind: kind, v: newView(), longPct: longPct}
}

func TestModel(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, kind := range kinds {
		for _, longPct := range []int{3, 90} {
			t.Run(fmt.Sprintf("type %d, %d%% long", kind, longPct), func(t *testing.T) {
				m := newRun(t, kind, 1, longPct)
				m.cycle(scaled(2500, 800), func() {})
				if longPct > 50 && m.height < 2 {
					t.Errorf("the tree reached only height %d", m.height)
				}
			})
		}
	}
}

func TestModelWithLongElements(t *testing.T) {
	for seed := range uint64(scaled(20, 8)) {
		newRun(t, kinds[seed%4], seed, int(seed*5)).cycle(400, func() {})
	}
}

// Version 1 stores the flat encoding and no pages. The first change at version 2 converts it.
func TestConversion(t *testing.T) {
	for _, kind := range kinds[:2] {
		m := newRun(t, kind, 2, 30)
		m.v.rules = op.V1
		m.cycle(300, func() {
			if len(m.v.rows) != 1 || !bytes.Equal(m.v.head().Value, flatOf(kind, m.model)) {
				t.Fatalf("type %d: version 1 stored %d records, want only the flat value", kind, len(m.v.rows))
			}
			m.v.rules = op.V2
		})
	}
}

func putRaw(v mvcc.View, o *op.PutRaw) (op.Result, error) {
	_, err := v.Put(op.Key(o.Key), mvcc.Record{Type: o.Type, Value: o.Value})
	return op.Result{Done: true}, err
}

func TestDumpAndRestore(t *testing.T) {
	for _, kind := range kinds {
		m := newRun(t, kind, 3, 50)
		m.cycle(400, func() {
			res, _ := Dump(m.v, &op.Dump{Key: key, MaxBytes: 100})
			m.equal("the status above MaxBytes", res.Status, op.ReadLimit)
			res, err := Dump(m.v, &op.Dump{Key: key, MaxBytes: BytesMax})
			m.equal("the error of Dump", err, nil)
			pages := len(m.v.rows) - 1
			_, err = Restore(m.v.next(), &op.PutRaw{Key: key, Type: kind, Value: res.Value}, putRaw)
			m.equal("the error of Restore", err, nil)
			m.equal("the number of abandoned pages", m.v.unreachable(), pages)
			m.v.sweep(t)
			m.compare()
		})
	}
}

// Replicas must store the same bytes, also if they run different builds. A change of this digest
// needs a new cluster version.
func TestEncodingIsPinned(t *testing.T) {
	for rules, want := range map[op.ClusterVersion]string{op.V2: "4d7cce9b9160a108a015cdfe", op.V3: "328a69345ff0398fe26cdba2"} {
		sum := sha256.New()
		for _, kind := range kinds {
			m := newRun(t, kind, 4, 40)
			m.v.rules = rules
			m.cycle(500, func() {
				for _, sub := range slices.Sorted(maps.Keys(m.v.rows)) {
					fmt.Fprintf(sum, "%x %x\n", sub, m.v.rows[sub].Value)
				}
			})
		}
		if got := fmt.Sprintf("%x", sum.Sum(nil)[:12]); got != want {
			t.Errorf("version %d: the digest of the stored records is %s, want %s", rules.Number(), got, want)
		}
	}
}

// The pages of version 2 are larger and have no trims. Version 3 reads and changes them, and a
// transaction that began at version 2 may then meet its pages.
func TestPagesOfBothVersionsMix(t *testing.T) {
	for _, kind := range kinds {
		m := newRun(t, kind, 6, 10)
		m.v.rules = op.V2
		m.cycle(800, func() {
			for i := range 300 {
				m.v.rules = []op.ClusterVersion{op.V3, op.V3, op.V2}[i%3]
				m.growing = i/20%2 == 1
				m.step()
			}
			m.compare()
			m.v.rules = op.V3
		})
	}
}

// scaled returns the size of a test, which is smaller under -short and in the quick suite.
func scaled(full, short int) int {
	if testing.Short() || longtest.Quick() {
		return short
	}
	return full
}
