package router

import (
	"context"
	"errors"
	"slices"
	"testing"

	"kahuna/internal/cluster/router/scanmerge"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// A scan uses a node's combined result if there is one, and otherwise reads each of the node's partitions.
func TestScanByNode(t *testing.T) {
	combined := []op.Result{{Items: []op.Item{{Key: []byte("3")}}}}
	for name, test := range map[string]struct {
		at      op.Timestamp
		results []op.Result
		err     error
		noHint  bool // Whether the leader of the second partition is unknown.
		want    string
	}{
		"the node scans":         {at: 7, results: combined, want: "3"},
		"the node declines":      {at: 7, want: "12"},
		"the call fails":         {at: 7, err: errResponseLost, want: "12"},
		"it leads one partition": {at: 7, results: combined, noHint: true, want: "12"},
		"the current state":      {at: mvcc.Latest, results: combined, want: "12"},
	} {
		runScripted(t, twoRanges, func(s *scripted) {
			s.SetHint(1, "leader")
			if !test.noHint {
				s.SetHint(2, "leader")
			}
			s.scanTogether = func(_ context.Context, req scanRequest) (scanResponse, error) {
				whole := func(p scanmerge.Part) bool {
					want := twoRanges[p.Partition-1]
					return p.From.Slot == want.From.Slot && p.To.Slot == want.To.Slot
				}
				if req.at != test.at || len(req.parts) != 2 || !whole(req.parts[0]) || !whole(req.parts[1]) {
					t.Errorf("%s: the request is %+v", name, req)
				}
				return scanResponse{Items: test.results}, test.err
			}
			s.scriptOps(func(m message, _ op.Op) op.Result {
				return op.Result{Items: []op.Item{{Key: []byte{'0' + byte(m.partition)}}}}
			})
			out := s.ReadAt(s.ctx, test.at, []op.Op{&op.Scan{Space: op.SpaceKey, Limit: 9, ByName: true}}, true)[0]
			var got []byte
			for _, it := range out.Items {
				got = append(got, it.Key...)
			}
			if string(got) != test.want || out.Err != nil {
				t.Errorf("%s: the scan returned %q, %v, want %q", name, got, out.Err, test.want)
			}
		})
	}
}

// The partitions of a snapshot scan are read in separate passes. A later one must not hide a failure.
func TestSnapshotScanFailsWithOnePartition(t *testing.T) {
	for failing := uint32(1); failing <= 2; failing++ {
		runScripted(t, twoRanges, func(s *scripted) {
			s.scriptOps(func(m message, _ op.Op) op.Result {
				if m.partition == failing {
					return damaged
				}
				return done
			})
			if out := s.ReadAt(s.ctx, 7, []op.Op{&op.Scan{Space: op.SpaceKey, Limit: 9, ByName: true}}, true)[0]; !errors.Is(out.Err, ErrFault) {
				t.Errorf("with a failure in partition %d, the scan returned %+v", failing, out)
			}
		})
	}
}

// The first partition fills its share, so the page must not include a later key of the second.
func TestOrderedScanEndsAtTheFirstGap(t *testing.T) {
	runScripted(t, twoRanges, func(s *scripted) {
		s.scriptOps(func(m message, o op.Op) op.Result {
			last := map[uint32]string{1: "b", 2: "y"}[m.partition]
			if len(o.(*op.Scan).Start) > 0 {
				return done
			}
			return op.Result{Items: []op.Item{{Key: []byte(last)}}, Next: &op.Position{Name: []byte(last)}}
		})
		out := s.doRange(&op.Scan{Limit: 2, ByName: true})
		if slices.ContainsFunc(out.Items, func(it op.Item) bool { return string(it.Key) == "y" }) || len(out.Items) != 1 {
			t.Errorf("the page is %+v", out)
		}
	})
}
