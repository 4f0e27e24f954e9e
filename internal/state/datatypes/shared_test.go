package datatypes

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/internal/state/hashes"
	"kahuna/mvcc/viewtest"
)

// filled returns a View with n members of a length in a set or sorted set, and these members.
func filled(t *testing.T, key string, n, length int) (*viewtest.View, []string) {
	o := &op.Store{Key: []byte(key), Type: types[key[0]]}
	var members []string
	for i := range n {
		members = append(members, fmt.Sprintf("%03d%s", i, strings.Repeat(".", length-3)))
		o.Elements = append(o.Elements, op.Scored{Member: []byte(members[i])})
	}
	v := viewtest.New()
	if res, _, err := Run(v, o); err != nil || res.Collection().Len != int64(n) {
		t.Fatalf("stored %d of %d members: %v", res.Collection().Len, n, err)
	}
	return v, members
}

func TestScanPages(t *testing.T) {
	for _, c := range []struct {
		members, length int
		count           int64
		want            []int // the lengths of the pages
	}{
		{smallLen, 3, 50, []int{smallLen}},
		{smallLen + 1, 3, 50, []int{50, 50, 29}},
		{40, 40 << 10, 100, []int{26, 14}}, // the 26th member passes scanBytes
	} {
		for _, key := range []string{"s", "z"} {
			v, want := filled(t, key, c.members, c.length)
			o := &op.ScanElements{Key: []byte(key), Type: types[key[0]], Count: c.count}
			var got []string
			var pages []int
			for range c.want {
				res, _, err := Run(v, o)
				if err != nil {
					t.Fatal(err)
				}
				page := elements(res.Value, types[key[0]])
				for _, e := range page {
					got = append(got, strings.TrimSuffix(e, "=0"))
				}
				pages = append(pages, len(page))
				if res.Next != nil {
					o.From = res.Next.Name
				}
			}
			if !slices.Equal(pages, c.want) || !slices.Equal(got, want) || len(o.From) > 3 {
				t.Errorf("%s, %+v: pages of %v, the last cursor has %d bytes", key, c, pages, len(o.From))
			}
		}
	}
}

func TestSeparator(t *testing.T) {
	for _, c := range [][3]string{{"", "abc", "a"}, {"ab", "abcd", "abc"}, {"abc", "axy", "ax"}} {
		if got := separator([]byte(c[0]), []byte(c[1])); string(got) != c[2] {
			t.Errorf("between %q and %q: %q, want %q", c[0], c[1], got, c[2])
		}
	}
}

func TestRanksAreDistinct(t *testing.T) {
	for seed := range random(20) {
		got := slices.Sorted(seed.ranks(8, 8, false))
		if !slices.Equal(got, []int{0, 1, 2, 3, 4, 5, 6, 7}) {
			t.Errorf("seed %d: %v", seed, got)
		}
	}
}

func TestOversizedStoreKeepsKey(t *testing.T) {
	v, _ := filled(t, "s", 1, 3)
	member := op.Scored{Member: make([]byte, collection.BytesMax/1024-elementOverheadMax)}
	o := &op.Store{Key: []byte("s"), Type: types['s'], Elements: slices.Repeat([]op.Scored{member}, 1024)}
	if res := viewtest.Exec(t, v, o, Run); res.Status != op.CollectionFull {
		t.Errorf("status %d, want CollectionFull", res.Status)
	}
}

// A hash comes in one page if Redis could store it as a listpack. Log entries below version 10 keep their limit.
func TestSmallHashComesInOnePage(t *testing.T) {
	for _, c := range []struct {
		rules                    op.ClusterVersion
		fields, valueBytes, want int
	}{
		{op.V10, smallHashLen, 64, smallHashLen},
		{op.V10, smallHashLen + 1, 1, 10},
		{op.V10, smallHashLen, 65, 10},
		{op.V9, smallHashLen + 1, 65, smallHashLen + 1},
	} {
		v, fill := viewtest.New(), &op.HashSet{Key: []byte("h"), MaxBytes: 1 << 20}
		v.Rules = c.rules
		for i := range c.fields {
			fill.Fields = append(fill.Fields, op.Field{Name: fmt.Appendf(nil, "%064d", i), Value: make([]byte, c.valueBytes)})
		}
		viewtest.Exec(t, v, fill, hashes.Run)
		res := viewtest.Exec(t, v, &op.ScanElements{Key: fill.Key, Type: op.TypeHash, Count: 10}, Run)
		if got := len(elements(res.Value, op.TypeHash)); got != c.want || (res.Next == nil) != (got == c.fields) {
			t.Errorf("%+v: the first page has %d fields and the cursor %v", c, got, res.Next)
		}
	}
}
