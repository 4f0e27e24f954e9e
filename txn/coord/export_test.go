package coord

import (
	"context"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

// ShareFirstWrites makes the direct commits whose first write is to one of the keys behave as if
// another were running, so that their primary's part runs last.
func (c *Coordinator) ShareFirstWrites(keys ...string) {
	for _, key := range keys {
		c.exclusive.add([][]byte{[]byte(key)}, 1)
	}
}

// Transact runs fn as a Job whose keys are not known in advance.
func (c *Coordinator) Transact(ctx context.Context, watches []op.ReadVersion, fn func(tx Doer) error) (done bool, err error) {
	out, err := c.Run(ctx, &Job{Watches: watches, Run: fn})
	return out.Done, err
}

// Open returns the number of open interactive transactions.
func (c *Coordinator) Open() int {
	c.txns.mu.Lock()
	defer c.txns.mu.Unlock()
	return len(c.txns.open)
}

// Contend makes keys contended, as a conflict does.
func (c *Coordinator) Contend(keys ...string) {
	for _, key := range keys {
		c.contended.Add([][]byte{[]byte(key)})
	}
}

// Message is a message of one job, which a test delivers and cancels.
type Message struct{ m message }

// NewMessage returns the message with a Seq in a fixed slot. It was sent at now.
func (c *Coordinator) NewMessage(seq uint64, now op.Timestamp, key, command string) *Message {
	m := message{members: []*member{{keys: [][]byte{[]byte(key)}, steps: codec.AppendBytes(nil, command), count: 1}}}
	m.receipt = c.newReceipt(op.RequestID{Incarnation: 1, Seq: seq}, now, m.keys())
	return &Message{m}
}

func (m *Message) Deliver(c *Coordinator) (op.Result, error) {
	return c.sharing.receive(context.Background(), m.m.receipt.request, codec.Append(nil, &m.m))
}

func (m *Message) Cancel(c *Coordinator) (op.Result, error) {
	return c.cancelReceipt(c.ctx, m.m.receipt)
}

func (m *Message) ReceiptKey() []byte { return m.m.receipt.key }

// SharingEncodings returns a message and a response as nodes exchange them.
func SharingEncodings() (request, response []byte) {
	m := &message{receipt: receipt{key: []byte("r"), until: 5}, members: []*member{
		{keys: [][]byte{[]byte("a"), []byte("b")}, withAnyPipeline: true, steps: []byte("steps"), count: 2,
			reply: memberReply{replies: []byte("replies"), met: true}}}}
	return codec.Append(nil, m), m.encodeReplies()
}

// RunOnReplica runs a job as a leader does for a request of another node.
func (c *Coordinator) RunOnReplica(replica *partition.Replica, request op.RequestID, j *Job) (op.Result, error) {
	l := &leaderRun{c: c, replica: replica, job: j, keys: j.Keys, request: request}
	return l.run(context.Background())
}

// RecordReply runs a job that has a reply on a replica, as a leader does for a request of another node.
func (c *Coordinator) RecordReply(replica *partition.Replica, request op.RequestID, ofSteps bool, reply []byte) error {
	l := &leaderRun{c: c, replica: replica, keys: [][]byte{[]byte("replied")}, request: request}
	l.job = &Job{ofSteps: ofSteps, Run: func(tx Doer) error {
		l.reply = reply
		return tx.Do(context.Background(), []op.Op{&op.Set{Key: l.keys[0]}})[0].Err
	}}
	_, err := l.run(context.Background())
	return err
}

// ValidateOnReplica validates the read of a job that has written nothing.
func (c *Coordinator) ValidateOnReplica(replica *partition.Replica, seen op.ReadVersion) error {
	_, err := (&leaderRun{c: c, replica: replica}).validate(context.Background(), []op.ReadVersion{seen})
	return err
}

// eventsIf returns a filter that publishes the events of strings if on is set.
func eventsIf(on bool) op.EventFilter {
	if !on {
		return nil
	}
	return func(class byte) bool { return class == '$' }
}

// RunOps runs the first of some plain commands.
func (c *Coordinator) RunOps(ctx context.Context, p *Pipeline, ops []op.Op, events bool) []op.Outcome {
	out, _ := c.RunPipelined(ctx, p, Batch{Ops: ops, Events: eventsIf(events)})
	return out
}

// RunSteps runs the first of some transactions, and returns their replies and their common error.
func (c *Coordinator) RunSteps(ctx context.Context, p *Pipeline, steps []Step, events bool) (replies [][]byte, err error) {
	out, _ := c.RunPipelined(ctx, p, Batch{Ops: make([]op.Op, len(steps)), Step: func(i int) Step { return steps[i] }, Events: eventsIf(events)})
	for i := range out {
		replies, err = append(replies, out[i].Value), out[i].Err
	}
	return replies, err
}
