package clustertest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Keys writes keys to a cluster, and later checks that all of them are present.
type Keys struct {
	c   *Cluster
	All []string
}

// NewKeys returns an empty set of keys in c.
func (c *Cluster) NewKeys() *Keys { return &Keys{c: c} }

// Write sets count keys through a node. form is the format of a key's name, with one verb for its
// number.
func (k *Keys) Write(through int, count int, form string) {
	k.c.t.Helper()
	for i := range count {
		key := fmt.Sprintf(form, i)
		k.c.Do(through, Set(key, "v"+key))
		k.All = append(k.All, key)
	}
}

// Check reads every key through a node, and compares the count and the order of scans.
func (k *Keys) Check(through int) {
	k.c.t.Helper()
	for _, key := range k.All {
		if out := k.c.Do(through, Get(key)); string(out[0].Value) != "v"+key {
			k.c.t.Fatalf("%s is %q", key, out[0].Value)
		}
	}
	out := k.c.Do(through, &op.Count{Space: op.SpaceKey}, &op.Scan{Space: op.SpaceKey, Limit: 1 << 20},
		&op.Scan{Space: op.SpaceKey, Limit: 1 << 20, ByName: true})
	if out[0].Count() != int64(len(k.All)) || len(out[1].Items) != len(k.All) || len(out[2].Items) != len(k.All) {
		k.c.t.Fatalf("%d keys are counted, %d and %d listed, of %d", out[0].Count(), len(out[1].Items), len(out[2].Items), len(k.All))
	}
	for i := range out[1].Items[1:] {
		a, b := out[1].Items[i].Key, out[1].Items[i+1].Key
		if fsm.Compare(*Position(string(a)), *Position(string(b))) >= 0 {
			k.c.t.Fatalf("%q before %q", a, b)
		}
	}
}

// CheckReplicas is CompareReplicas, and also fails the test if the range map lags behind an epoch.
func (c *Cluster) CheckReplicas() {
	c.t.Helper()
	if behind := c.CompareReplicas(); len(behind) > 0 {
		c.t.Errorf("the map's epochs are behind: %v", behind)
	}
}

// CompareReplicas waits until placement and recounts have finished. It then checks that all
// replicas of a partition are equal and match the range map. An abandoned split or merge leaves a
// partition's epoch ahead of the map; the result gives the difference for each such partition.
func (c *Cluster) CompareReplicas() (behind map[uint32]uint64) {
	c.t.Helper()
	behind = map[uint32]uint64{}
	c.WaitPlaced()
	for i := range c.Nodes {
		c.WaitReady(i)
		c.Wait(func() error {
			for _, r := range c.Nodes[i].Replicas() {
				if s := r.Machine().State(); s.Uncounted && r.ID() != fsm.Meta {
					return fmt.Errorf("partition %d is not recounted on node %d", r.ID(), i)
				}
			}
			return nil
		})
	}
	time.Sleep(5 * time.Second) // Let every replica apply its whole log.
	for i, n := range c.Nodes {
		if found, err := Inspect(n); err != nil || len(found.Problems) > 0 {
			c.t.Errorf("node %d: %v, %v", i, found.Problems, err)
		}
	}
	c.Wait(c.compareSnapshots)
	s := c.Nodes[0].Router().State()
	if err := s.Validate(); err != nil {
		c.t.Error(err)
	}
	for _, r := range s.Ranges {
		for i := range c.Nodes {
			replica := c.Nodes[i].Replica(r.ID)
			if replica == nil {
				continue
			}
			is := replica.Machine().State()
			if fsm.Compare(is.From, r.From) != 0 || fsm.Compare(is.To, r.To) != 0 || is.Epoch < r.Epoch {
				c.t.Errorf("partition %d is %v to %v at epoch %d on node %d, and %v in the map", r.ID, is.From, is.To, is.Epoch, i, r)
			}
			if is.Epoch > r.Epoch {
				behind[r.ID] = is.Epoch - r.Epoch
			}
		}
	}
	return behind
}

// compareSnapshots fails the test if two replicas differ at one applied index. It returns an error if
// their indexes differ, because even the leader of an idle partition raises its safe point.
func (c *Cluster) compareSnapshots() error {
	c.t.Helper()
	type snapshot struct {
		index  uint64
		stream []byte
	}
	first := map[uint32]snapshot{}
	for i, n := range c.Nodes {
		for _, r := range n.Replicas() {
			if r.ID() == fsm.Meta {
				continue // The TSO keeps writing to it.
			}
			var b bytes.Buffer
			index, err := r.Machine().Snapshot(&b)
			other, seen := first[r.ID()]
			switch {
			case err != nil:
				c.t.Fatal(err)
			case !seen:
				first[r.ID()] = snapshot{index, b.Bytes()}
			case index != other.index:
				return fmt.Errorf("partition %d is at index %d on node %d, and at %d on another", r.ID(), index, i, other.index)
			case !bytes.Equal(other.stream, b.Bytes()):
				c.t.Errorf("partition %d differs on node %d at index %d", r.ID(), i, index)
			}
		}
	}
	return nil
}

// EditReplicas changes the planned replicas of a partition.
func (c *Cluster) EditReplicas(id uint32, edit func(ids []string) []string) {
	c.t.Helper()
	err := c.Nodes[0].Meta().Change(c.t.Context(), meta.StateKey, func(value []byte) ([]byte, error) {
		s, err := placement.Decode(value)
		if err != nil {
			return nil, err
		}
		r := s.FindRange(id)
		r.Replicas = edit(slices.Clone(r.Replicas))
		return s.Encode(), nil
	})
	if err != nil {
		c.t.Fatal(err)
	}
}

// RemoveReplica removes node from from the planned replicas of a partition, and waits until it has
// destroyed its replica.
func (c *Cluster) RemoveReplica(id uint32, from int) {
	c.t.Helper()
	node := c.Nodes[from].Stats().NodeID
	gone := c.Nodes[from].Replica(id)
	c.EditReplicas(id, func(ids []string) []string { return slices.DeleteFunc(ids, func(n string) bool { return n == node }) })
	c.Wait(func() error {
		if c.Nodes[from].Replica(id) == gone {
			return errors.New("the replica is still there")
		}
		return nil
	})
}

// AwaitRemoval waits up to ten virtual minutes for placement.ErrRemoved on a channel from Expect.
func AwaitRemoval(t *testing.T, fatal <-chan error) {
	t.Helper()
	select {
	case err := <-fatal:
		if !errors.Is(err, placement.ErrRemoved) {
			t.Errorf("the removed node stopped with %v", err)
		}
	case <-time.After(10 * time.Minute):
		t.Fatal("the removed node did not stop")
	}
}

// AddNodeWithoutReplicas adds a drained member, which needs the other nodes for every request, and returns its index.
func (c *Cluster) AddNodeWithoutReplicas() int {
	c.t.Helper()
	i := len(c.Nodes)
	c.Nodes = append(c.Nodes, nil)
	c.Open(i)
	c.WaitReady(i)
	n := c.Nodes[i]
	c.Wait(func() error { return n.Operator().Drain(c.t.Context(), n.Identity().Node(), false) })
	c.Wait(func() error {
		if held := len(n.Replicas()); held > 1 { // Every member has a replica of the meta group.
			return fmt.Errorf("node %d has %d replicas", i, held)
		}
		return nil
	})
	return i
}
