package wait_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
)

func addEntry(key string, milli uint64) *op.StreamAdd {
	return &op.StreamAdd{Key: []byte(key), Mode: op.ExplicitID, ID: op.StreamID{Milli: milli}, Fields: [][]byte{[]byte("f"), []byte("v")}}
}

// describe returns the IDs in some outcomes, or their errors and statuses.
func describe(out []op.Outcome, err error) string {
	var all []any
	for _, o := range out {
		view, _ := o.Stream()
		for _, e := range view.Entries {
			all = append(all, e.ID.Milli)
		}
		if o.Status != op.OK {
			all = append(all, "status", o.Status)
		}
		err = errors.Join(err, o.Err)
	}
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(all)
}

// reply is the reply of a blocked command.
type reply chan string

func (r reply) want(t *testing.T, want string, within time.Duration) {
	t.Helper()
	select {
	case got := <-r:
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	case <-time.After(within):
		t.Fatalf("the command that waits for %s was not served within %v", want, within)
	}
}

func (r reply) wantNone(t *testing.T) {
	t.Helper()
	time.Sleep(promptly)
	if len(r) > 0 {
		t.Fatalf("the command ended with %s", <-r)
	}
}

func readFrom(key string, first uint64, seen op.Timestamp) wait.EntryRead {
	return wait.EntryRead{Seen: seen, Range: &op.StreamRange{Key: []byte(key), First: op.StreamID{Milli: first}, Last: op.MaxStreamID, Count: op.NoLimit}}
}

func await(ctx context.Context, c *clustertest.Cluster, node int, reads ...wait.EntryRead) reply {
	r := make(reply, 1)
	c.Nodes[node].Waits().AwaitEntries(ctx, reads, func(out []op.Outcome, err error) { r <- describe(out, err) })
	return r
}

func jobsLeader(c *clustertest.Cluster) int { return c.AwaitLeader(jobsPartition(c)) }

// The leader's work for an entry does not depend on the number of readers.
func TestReadersShareAWakeUp(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.Nodes[jobsLeader(c)].Replica(jobsPartition(c))
		_, before, _ := leader.Stats()
		var all []reply
		for i := range 3000 {
			all = append(all, await(t.Context(), c, i%3, readFrom(jobs, 1, 0)))
		}
		time.Sleep(promptly)
		c.Do(0, addEntry(jobs, 1))
		for _, r := range all {
			r.want(t, "[1]", promptly)
		}
		// Each node's request reads once when it is queued, and the node reads once after the wake-up.
		if _, after, _ := leader.Stats(); after-before < 3 || after-before > 2*3 {
			t.Errorf("the leader served %d reads for the readers of 3 nodes", after-before)
		}
	})
}

func TestReaders(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		for node := range 3 {
			key, other := fmt.Sprint("s", node), fmt.Sprint("other", node)
			c.Do(0, addEntry(key, 1)) // between the first read and the wait
			await(t.Context(), c, node, readFrom(key, 1, 0)).want(t, "[1]", promptly)

			ctx, cancel := context.WithCancel(t.Context())
			cancelled := await(ctx, c, node, readFrom(key, 2, 0))
			late := await(t.Context(), c, node, readFrom(key, 9, 0))
			early := await(t.Context(), c, node, readFrom(other, 1, 0), readFrom(key, 2, 0))
			cancel()
			cancelled.want(t, fmt.Sprint(router.ErrTryAgain, ": the wait was cancelled"), promptly)
			c.Do(0, clustertest.Set(key, "text"))
			c.Do(0, &op.Delete{Key: []byte(key)})
			time.Sleep(12 * time.Second) // longer than a poll
			early.wantNone(t)

			c.Do(0, addEntry(key, 2), &op.Delete{Key: []byte(key)}) // The reader gets what the deletion removes.
			early.want(t, "[2]", promptly)
			late.wantNone(t)
			c.Do(0, addEntry(key, 9))
			late.want(t, "[9]", promptly)

			ctx, cancel = context.WithTimeout(t.Context(), time.Second)
			await(ctx, c, node, readFrom(key, 10, 0)).want(t, "[]", time.Second+promptly)
			cancel()
			if left := c.Nodes[node].Waits().KeyWaiters(); left != 0 {
				t.Errorf("node %d still counts %d waiters", node, left)
			}
		}
	})
}

// All readers of a stream on one node share a request, which must cover each of them.
func TestSharedRequestCoversEveryRead(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		late := await(t.Context(), c, 0, readFrom("s", 9, 0))
		late.wantNone(t)
		twice := await(t.Context(), c, 0, readFrom("s", 2, 0), readFrom("s", 5, 0), readFrom("other", 1, 0))
		twice.wantNone(t)
		c.Do(0, addEntry("s", 2))
		twice.want(t, "[2]", promptly)
		late.wantNone(t)
		c.Do(0, addEntry("s", 9))
		late.want(t, "[9]", promptly)
		time.Sleep(promptly)
		if size := c.Nodes[0].Waits().Keys().Size(); size != 0 {
			t.Errorf("the table still has %d streams", size)
		}
	})
}

// The reads after the last two IDs start at the same ID, but one of them is empty.
func TestReadersAtTheHighestID(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		key, highest := []byte(jobs), op.MaxStreamID
		before := await(t.Context(), c, 0, wait.EntryRead{Range: &op.StreamRange{Key: key, First: highest, Last: highest, Count: 1}})
		after := await(t.Context(), c, 0, wait.EntryRead{Range: &op.StreamRange{Key: key, First: highest, Count: 1}})
		add := addEntry(jobs, 0)
		add.ID = highest
		c.Do(0, add)
		before.want(t, fmt.Sprint([]uint64{highest.Milli}), promptly)
		after.wantNone(t)
	})
}

// groupConsumer is a blocking command that takes one entry of jobs.
type groupConsumer struct {
	reply
	attempts atomic.Int32
}

func consume(t *testing.T, c *clustertest.Cluster, node int, group string) *groupConsumer {
	g := &groupConsumer{reply: make(reply, 1)}
	var out []op.Outcome
	try := func(_ [][]byte, reserved []bool) wait.TryResult {
		g.attempts.Add(1)
		o := &op.GroupRead{Key: []byte(jobs), Group: []byte(group), Consumer: []byte("c"), Count: 1}
		if reserved[0] {
			o.Count = 0
		}
		out = c.Nodes[node].Router().Do(context.Background(), []op.Op{o})
		switch {
		case describe(out, nil) != "[]":
			return wait.Complete
		case out[0].Int > 0:
			return wait.Reserved
		}
		return wait.Empty
	}
	done := func(err error) { g.reply <- describe(out, err) }
	block, err := c.Nodes[node].Waits().TryKeys(t.Context(), wait.KeyCommand{Keys: [][]byte{[]byte(jobs)}, Type: op.TypeStream, Group: []byte(group), Try: try})
	if block == nil {
		done(err)
	} else {
		block(t.Context(), done)
	}
	time.Sleep(promptly)
	return g
}

func createGroup(group string) *op.GroupCreate {
	return &op.GroupCreate{Key: []byte(jobs), Group: []byte(group), AtEnd: true, MakeStream: true}
}

// An entry wakes only the consumer of each group that has waited longest.
func TestConsumersAreServedInOrder(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		c.Do(0, createGroup("g"), createGroup("other"))
		var all []*groupConsumer
		for _, node := range []int{2, 0, 1, 2, 1} {
			all = append(all, consume(t, c, node, "g"))
		}
		other := consume(t, c, 1, "other")
		c.Do(0, addEntry(jobs, 1))
		all[0].want(t, "[1]", promptly)
		other.want(t, "[1]", promptly)
		c.Do(0, &op.GroupAck{Key: []byte(jobs), Group: []byte("g"), IDs: []op.StreamID{{Milli: 1}}})
		all[1].wantNone(t)
		c.Do(0, addEntry(jobs, 2), addEntry(jobs, 3), addEntry(jobs, 4))
		for i := 1; i < 4; i++ {
			all[i].want(t, fmt.Sprintf("[%d]", i+1), promptly)
		}
		all[4].wantNone(t)
		for i, want := range []int32{2, 2, 2, 2, 1} {
			if got := all[i].attempts.Load(); got != want {
				t.Errorf("consumer %d made %d attempts, want %d", i, got, want)
			}
		}
	})
}

func TestConsumersAreUnblocked(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		key, group := []byte(jobs), []byte("g")
		status := func(s op.Status) string { return fmt.Sprintf("[status %d]", s) }
		for want, change := range map[string]op.Op{
			status(op.NotFound):  &op.Delete{Key: key},
			status(op.WrongType): clustertest.Set(jobs, "text"),
			status(op.NoGroup):   &op.GroupDestroy{Key: key, Group: group},
			"[1]":                &op.GroupSetID{Key: key, Group: group},
		} {
			c.Do(0, &op.Delete{Key: key}, addEntry(jobs, 1), createGroup("g"))
			first, second := consume(t, c, 1, "g"), consume(t, c, 2, "g")
			c.Do(0, change)
			first.want(t, want, promptly)
			if want == "[1]" {
				c.Do(0, addEntry(jobs, 2))
				want = "[2]"
			}
			second.want(t, want, promptly)
		}
	})
}

func TestStreamWaitsSurviveTheLeader(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		c.Do(0, createGroup("g"))
		leader := jobsLeader(c)
		node := (leader + 1) % 3
		reader, consumer := await(t.Context(), c, node, readFrom(jobs, 1, 0)), consume(t, c, node, "g")
		c.Stop(leader)
		c.Do(node, addEntry(jobs, 1))
		reader.want(t, "[1]", 5*time.Second)
		consumer.want(t, "[1]", 5*time.Second)
	})
}
