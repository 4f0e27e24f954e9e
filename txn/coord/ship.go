package coord

import (
	"context"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Executor returns the transaction that Job.Encode has described on another node, or nil if it
// cannot run here.
//
// Each call of run makes one attempt and returns the reply for the sender. If err is not nil, the
// transaction has no effect. If reply is nil too, the sender runs the transaction itself.
type Executor func(ctx context.Context, command []byte) (run func(tx Doer) (reply []byte, err error))

// Serve makes the Coordinator run the jobs that other nodes ship to the leaders on this node, and lets
// contended jobs share commits. It needs Options.Shipper.
func (c *Coordinator) Serve(execute Executor) {
	c.sharing.execute.Store(&execute)
	c.o.Shipper.Serve(func(ctx context.Context, replica *partition.Replica, id op.RequestID, body []byte) (op.Result, error) {
		if replica.ID() == fsm.Meta {
			return c.sharing.receive(ctx, id, body)
		}
		declined := op.Result{Status: op.Unsupported}
		j, command, err := decodeJob(body)
		if err != nil {
			return declined, nil
		}
		var run func(Doer) ([]byte, error)
		if j.ofSteps {
			run = pipelineAttempts(ctx, execute.steps(ctx, command), shippedRepliesBytesMax)
		} else {
			run = execute(ctx, command)
		}
		if run == nil {
			return declined, nil
		}
		l := &leaderRun{c: c, replica: replica, job: j, keys: j.Keys, request: id}
		j.Run = func(d Doer) (err error) {
			reply, err := run(d)
			switch t := d.(*tx); {
			case t.err != nil: // The transaction has failed, whatever the reply says.
			case reply == nil:
				t.err = errDeclined
			default:
				l.reply = reply
			}
			return err
		}
		res, err := l.run(ctx)
		if err != nil || res.Status != op.OK || !res.Done {
			return res, err
		}
		if l.failure != nil && l.reply == nil {
			return declined, nil
		}
		res.Value = l.reply
		return res, nil
	})
}

// ShippedBytesMax is the size of the largest job that is sent to another node.
const ShippedBytesMax = 1 << 20

// shippedJob is the encoding of a Job.
type shippedJob struct {
	keys    [][]byte
	header  op.Op // an op.Multi with the watches, or an op.Pipeline for steps
	command rpc.Raw
}

// encodeJob returns nil for a job that cannot be shipped.
func encodeJob(j *Job, keys [][]byte) []byte {
	if j.Encode == nil {
		return nil
	}
	command := j.Encode()
	if command == nil {
		return nil
	}
	var header op.Op = &op.Multi{Watches: j.Watches}
	if j.ofSteps {
		header = &op.Pipeline{}
	}
	b := codec.Append(make([]byte, 0, 128+len(command)), &shippedJob{keys, header, command})
	if len(b) > ShippedBytesMax {
		return nil
	}
	return b
}

func decodeJob(b []byte) (j *Job, command []byte, err error) {
	m, err := codec.Decode[shippedJob](b)
	j = &Job{Keys: m.keys}
	switch header := m.header.(type) {
	case *op.Multi:
		j.Watches = header.Watches
	case *op.Pipeline:
		j.ofSteps = true
	default:
		return nil, nil, op.ErrMalformed
	}
	return j, m.command, err
}
