package router

import (
	"testing"
	"time"

	"kahuna/internal/op"
)

// A session that stops tracking single partitions must not forget that it has seen them.
func TestSessionOfManyPartitions(t *testing.T) {
	var s ReplicaSession
	for id := range uint32(sessionPartitions + 1) {
		s.saw(id, time.Duration(id+1))
	}
	if s.since(5) < 6 || s.since(sessionPartitions) != sessionPartitions+1 || len(s.after) > sessionPartitions {
		t.Errorf("partition 5 was seen at %d, and the session tracks %d partitions", s.since(5), len(s.after))
	}
}

func TestReplicaReadWithoutAReplica(t *testing.T) {
	runScripted(t, twoRanges, func(s *scripted) {
		s.scriptOps(func(m message, _ op.Op) op.Result { return op.Result{Int: int64(m.partition)} })
		for _, last := range []op.Op{get(highKey), set(highKey)} {
			out, ok := s.ReplicaReader().ReadReplicas(s.ctx, new(ReplicaSession), []op.Op{get(highKey), get(lowKey), last}, false)
			if !ok || out[0].Int != 2 || out[1].Int != 1 || out[2].Int != 2 {
				t.Errorf("the outcomes are %+v", out)
			}
		}
		for _, m := range s.received() {
			if m.partition == 2 && !m.ops[0].ReadOnly() {
				t.Error("the write has passed the read of its key")
			}
		}
	})
}
