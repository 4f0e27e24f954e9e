package commands

import (
	"context"
	"math"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/sequencer"
)

func sequenceRows() []Command {
	rows := slices.Concat(
		keyed(1, 1, 1, "RW insert",
			Command{Name: "seqcreate", Arity: -2, Flags: "write denyoom fast",
				Syntax: "name [START start] [STEP step] [MIN min] [MAX max] [CYCLE]", parse: parseSeqCreate,
				Summary: "Create a sequence. Also returns OK if it exists with the same settings. With CYCLE, the sequence wraps " +
					"around when the next value or the requested COUNT no longer fits."}),
		keyed(1, 1, 1, "RW access update",
			Command{Name: "seqnext", Arity: -2, Flags: "write denyoom fast", Syntax: "name [COUNT count] [IDEM key]", parse: parseSeqNext,
				Summary: "Return the next value, or with COUNT a range of values as first, last and step. Repeating an IDEM key " +
					"returns the same result. A missing sequence is created with default settings."},
			Command{Name: "seqset", Arity: -3, Audit: auditArgs, Flags: "write fast", Syntax: "name value [FORCE]", parse: parseSeqSet,
				Summary: "Set the last issued value. Moving against the direction of the step requires FORCE."},
		),
		keyed(1, 1, 1, "RO access",
			Command{Name: "seqget", Arity: 2, Flags: "readonly fast", Syntax: "name", parse: parseSeqGet,
				Summary: "Return a sequence's name, start, step, min, max, cycle, last (nil before the first value) and created " +
					"as a map, or nil if it does not exist."}),
		keyed(1, 1, 1, "RM delete",
			Command{Name: "seqdel", Arity: 2, Audit: auditArgs, Flags: "write fast", Syntax: "name", parse: parseSeqDel,
				Summary: "Delete a sequence. Returns 1 or 0."}),
		[]Command{{Name: "seqscan", Arity: -2, Flags: "readonly", Syntax: "cursor [MATCH pattern] [COUNT count]",
			Complexity: scanComplexity, parse: parseScan(op.SpaceSeq), Summary: "Iterate over the names of sequences, like SCAN."},
			{Name: "timestamp", Arity: -1, Flags: "fast", Syntax: "[COUNT count]", parse: parseTimestamp,
				Summary: "Return a cluster-wide unique timestamp that is larger than all earlier ones. COUNT reserves up to 4096 " +
					"consecutive timestamps and returns the first."}},
	)
	for i := range rows {
		rows[i].KeySpace = op.SpaceSeq
	}
	return grouped("sequences", "sequence", rows)
}

func parseSeqCreate(p *parser) request {
	name, req := p.name(), sequencer.Options{}
	for p.more() {
		var setting **int64
		switch {
		case p.is("START"):
			setting = &req.Start
		case p.is("STEP"):
			setting = &req.Step
		case p.is("MIN"):
			setting = &req.Min
		case p.is("MAX"):
			setting = &req.Max
		case !req.Cycle && p.is("CYCLE"):
			req.Cycle = true
			continue
		}
		if setting == nil || *setting != nil {
			p.fail(errSyntax)
			break
		}
		v := p.int()
		*setting = &v
	}
	if req.Step != nil && *req.Step == 0 {
		p.fail(errStepZero)
	}
	return one(&op.SeqCreate{Name: name, SeqSettings: req.Settings()}, replyOK)
}

func parseSeqNext(p *parser) request {
	o := &op.SeqNext{Name: p.name(), Count: 1}
	count := false
	for p.more() {
		switch {
		case !count && p.is("COUNT"):
			count, o.Count = true, uint32(p.positive(math.MaxUint32))
		case o.Idem == nil && p.is("IDEM"):
			o.Idem, o.IdemMilli = p.name(), p.h.limits.IdemMilli
		default:
			p.fail(errSyntax)
		}
	}
	if !count {
		return one(o, replyInt)
	}
	return one(o, func(w *resp.Writer, a replyInput) {
		w.Array(3)
		w.Int(a.first().Int)
		w.Int(a.first().Last)
		w.Int(a.first().Step)
	})
}

func parseSeqSet(p *parser) request {
	o := &op.SeqSet{Name: p.name(), Value: p.int(), Force: p.is("FORCE")}
	p.end()
	return one(o, replyOK)
}

func parseSeqDel(p *parser) request { return one(&op.SeqDelete{Name: p.lookup()}, replyDone) }

func parseSeqGet(p *parser) request {
	name := p.lookup()
	return one(&op.SeqGet{Name: name}, func(w *resp.Writer, a replyInput) {
		if !a.first().Found || a.first().Seq == nil {
			w.Null()
			return
		}
		writeSeq(w, name, a.first().Seq)
	})
}

func writeSeq(w *resp.Writer, name []byte, s *op.SeqState) {
	w.Map(8)
	w.BulkString("name")
	w.Bulk(op.ClientName(name))
	writeEntries(w, []mapEntry{{"start", s.Start}, {"step", s.Step}, {"min", s.Min}, {"max", s.Max}})
	w.BulkString("cycle")
	w.Bool(s.Cycle)
	w.BulkString("last")
	if s.Started {
		w.Int(s.Last)
	} else {
		w.Null()
	}
	w.BulkString("created")
	w.Uint(uint64(s.Created))
}

func parseTimestamp(p *parser) request {
	n := int64(1)
	if p.is("COUNT") {
		if n = p.int(); n < 1 || n > timestampsMax {
			p.fail(errTimestamps)
		}
	}
	p.end()
	return request{run: func(ctx context.Context, c *call) error {
		ts, err := c.s.h.backend.Timestamps(ctx, int(n))
		if err == nil {
			c.w.Uint(uint64(ts))
		}
		return err
	}}
}
