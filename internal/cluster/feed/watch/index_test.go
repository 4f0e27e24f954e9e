package watch

import (
	"math/rand/v2"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// The index wakes exactly the entries whose prefix the key has.
func TestIndexAgainstModel(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	index := newPrefixIndex()
	woken := map[*indexEntry]bool{}
	var all []*indexEntry
	word := func(n int) string {
		b := make([]byte, rng.IntN(n))
		for i := range b {
			b[i] = 'a' + byte(rng.IntN(2))
		}
		return string(b)
	}
	for range 5000 {
		switch k := rng.IntN(4); {
		case k == 0:
			var w *indexEntry
			w = index.add(op.SpaceKey+op.Space(rng.IntN(2)), word(5), func(op.Timestamp) { woken[w] = true })
			all = append(all, w)
		case k == 1 && len(all) > 0:
			i := rng.IntN(len(all))
			index.remove(all[i])
			all = append(all[:i], all[i+1:]...)
		default:
			clear(woken)
			n := op.Name{Space: op.SpaceKey + op.Space(rng.IntN(3)), Key: []byte(word(7))}
			index.observe([]mvcc.Change{{Name: n}})
			for _, w := range all {
				if want := w.space == n.Space && strings.HasPrefix(string(n.Key), w.prefix); woken[w] != want {
					t.Fatalf("%q of %d after a change of %q of %d: woken=%t", w.prefix, w.space, n.Key, n.Space, woken[w])
				}
				delete(woken, w)
			}
			if len(woken) > 0 {
				t.Fatal("a removed entry was woken")
			}
		}
	}
	clear(woken)
	if index.wakeAll(); len(woken) != len(all) || int(index.n.Load()) != len(all) {
		t.Errorf("%d of %d were woken", len(woken), len(all))
	}
}

func TestEmptyIndexDoesNotAllocate(t *testing.T) {
	index := newPrefixIndex()
	changes := []mvcc.Change{{Name: op.Key([]byte("k"))}}
	index.remove(index.add(op.SpaceKey, "", func(op.Timestamp) {}))
	if n := testing.AllocsPerRun(100, func() { index.observe(changes) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
