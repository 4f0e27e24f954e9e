package scanmerge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/op"
)

// partitions is a Reader of three partitions. One node leads the first two.
type partitions struct {
	keys    [3][]string // Sorted.
	failing int         // The number of a partition whose scans fail, or 0.
	local   bool        // Whether the reader's node has all replicas.
	calls   int
}

const width = op.Slots / 3

var errDown = errors.New("the partition is down")

func part(i int) Part {
	p := Part{Partition: uint32(i + 1), From: op.Position{Slot: uint16(i * width)}}
	if i < 2 {
		p.To.Slot = uint16((i + 1) * width)
	}
	return p
}

func (r *partitions) ForEachPart(_ context.Context, from, to op.Position, fn func(from, to op.Position) (op.Outcome, bool)) (last op.Outcome) {
	for i, more := int(from.Slot)/width, true; more; i++ {
		p := part(i)
		last, more = fn(from, p.To)
		from, more = p.To, more && p.To.Slot != to.Slot
	}
	return last
}

func (r *partitions) Scan(_ context.Context, s *op.Scan) op.Outcome {
	i := int(s.From.Slot) / width
	if i+1 == r.failing {
		return op.Outcome{Err: errDown}
	}
	return op.Outcome{Result: r.page(s, r.keys[i])}
}

func (r *partitions) ScanLocally(_ context.Context, s *op.Scan) *op.Result {
	if !r.local {
		return nil
	}
	res := r.page(s, slices.Sorted(slices.Values(slices.Concat(r.keys[:]...))))
	return &res
}

func (r *partitions) PartsByLeader(*op.Scan) map[string][]Part {
	return map[string][]Part{"a": {part(0), part(1)}, "b": {part(2)}}
}

func (r *partitions) ScanTogether(_ context.Context, _ string, s *op.Scan, _ []Part) *op.Result {
	if r.failing == 1 || r.failing == 2 {
		return nil
	}
	res := r.page(s, slices.Sorted(slices.Values(slices.Concat(r.keys[0], r.keys[1]))))
	return &res
}

func (r *partitions) page(s *op.Scan, keys []string) (res op.Result) {
	r.calls++
	for _, key := range keys {
		if key <= string(s.Start) || len(s.End) > 0 && key >= string(s.End) {
			continue
		}
		if len(res.Items) == int(s.Limit) {
			res.Next = &op.Position{Name: res.Items[s.Limit-1].Key}
			break
		}
		res.Items = append(res.Items, op.Item{Key: []byte(key)})
	}
	return res
}

// spread returns 300 keys, of which the ith is in the partition at(i).
func spread(at func(i int) int) (r *partitions, all []string) {
	r = new(partitions)
	for i := range 300 {
		all = append(all, fmt.Sprintf("%03d", i))
		r.keys[at(i)] = append(r.keys[at(i)], all[i])
	}
	return r, all
}

func TestPagesInKeyOrder(t *testing.T) {
	for name, at := range map[string]func(int) int{
		"even": func(i int) int { return i % 3 }, "in blocks": func(i int) int { return 2 - i/100 }, "in one partition": func(int) int { return 2 },
	} {
		for _, limit := range []int{1, 7, 100, 1000} {
			r, want := spread(at)
			var got []string
			for s := (op.Scan{ByName: true, Limit: uint32(limit)}); ; {
				out := Page(t.Context(), r, &s)
				if !out.Succeeded() || len(out.Items) != min(limit, len(want)-len(got)) {
					t.Fatalf("%s: a page of %d after %d keys has %d keys: %v", name, limit, len(got), len(out.Items), out.Err)
				}
				for _, it := range out.Items {
					got = append(got, string(it.Key))
				}
				if out.Next == nil {
					break
				}
				s.Start, s.After = out.Next.Name, true
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: pages of %d have the keys %q", name, limit, got)
			}
		}
	}
}

func TestEvenKeysTakeOneCallForEachNode(t *testing.T) {
	r, _ := spread(func(i int) int { return i % 3 })
	if out := Page(t.Context(), r, &op.Scan{ByName: true, Limit: 100}); len(out.Items) != 100 || r.calls != 2 {
		t.Errorf("%d keys took %d calls", len(out.Items), r.calls)
	}
}

func TestLocalReplicasTakeOnePass(t *testing.T) {
	r, all := spread(func(i int) int { return 2 - i/100 })
	r.local = true
	out := Page(t.Context(), r, &op.Scan{ByName: true, Limit: 100})
	if len(out.Items) != 100 || string(out.Next.Name) != all[99] || r.calls != 1 {
		t.Errorf("%d keys up to %q took %d calls", len(out.Items), out.Next.Name, r.calls)
	}
}

func TestPageFailsWithAnyPartition(t *testing.T) {
	for failing := 1; failing <= 3; failing++ {
		for _, byName := range []bool{false, true} {
			r, _ := spread(func(i int) int { return i % 3 })
			r.failing = failing
			if out := Page(t.Context(), r, &op.Scan{ByName: byName, Limit: 1000}); out.Err != errDown {
				t.Errorf("with a failure in partition %d, the scan (in key order: %v) ended with %v", failing, byName, out.Err)
			}
		}
	}
}
