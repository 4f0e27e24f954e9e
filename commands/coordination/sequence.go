package coordination

import (
	"context"
	"math"
	"slices"

	"kahuna/commands/command"
	"kahuna/commands/data"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/sequencer"
)

func sequenceRows() []command.Row {
	rows := slices.Concat(
		command.Keyed(1, 1, 1, "RW insert",
			command.Row{Name: "seqcreate", Arity: -2, Flags: "write denyoom fast",
				Syntax: "name [START start] [STEP step] [MIN min] [MAX max] [CYCLE]", Parse: parseSeqCreate,
				Summary: "Create a sequence. Also returns OK if it exists with the same settings. With CYCLE, the sequence wraps " +
					"around when the next value or the requested COUNT no longer fits."}),
		command.Keyed(1, 1, 1, "RW access update",
			command.Row{Name: "seqnext", Arity: -2, Flags: "write denyoom fast", Syntax: "name [COUNT count] [IDEM key [PX milliseconds]]", Parse: parseSeqNext,
				Summary: "Return the next value, or with COUNT a range of values as first, last and step. Repeating an IDEM key " +
					"returns the same result. PX shortens the time for which the key is remembered. A missing sequence is created with default settings."},
			command.Row{Name: "seqset", Arity: -3, Audit: command.AuditArgs, Flags: "write fast", Syntax: "name value [FORCE]", Parse: parseSeqSet,
				Summary: "Set the last issued value. Moving against the direction of the step requires FORCE."},
			command.Row{Name: "seqalter", Arity: -2, Audit: command.AuditArgs, Flags: "write fast",
				Syntax: "name [STEP step] [MIN min] [MAX max] [CYCLE | NOCYCLE]", Parse: parseSeqAlter,
				Summary: "Change the settings of a sequence, and keep its last value and its IDEM keys. The bounds must include " +
					"the last value, and the step must keep its sign."},
		),
		command.Keyed(1, 1, 1, "RO access",
			command.Row{Name: "seqget", Arity: 2, Flags: "readonly fast", Syntax: "name", Parse: parseSeqGet,
				Summary: "Return a sequence's name, start, step, min, max, cycle, last (nil before the first value) and created " +
					"as a map, or nil if it does not exist."}),
		command.Keyed(1, 1, 1, "RM delete",
			command.Row{Name: "seqdel", Arity: 2, Audit: command.AuditArgs, Flags: "write fast", Syntax: "name", Parse: parseSeqDel,
				Summary: "Delete a sequence. Returns 1 or 0."}),
		[]command.Row{{Name: "seqscan", Arity: -2, Flags: "readonly", Syntax: "cursor [MATCH pattern] [COUNT count]",
			Complexity: data.ScanComplexity, Parse: data.ParseScan(op.SpaceSeq), Summary: "Iterate over the names of sequences, like SCAN."},
			{Name: "timestamp", Arity: -1, Flags: "fast", Syntax: "[COUNT count]", Parse: parseTimestamp,
				Summary: "Return a cluster-wide unique timestamp that is larger than all earlier ones. COUNT reserves up to 4096 " +
					"consecutive timestamps and returns the first."}},
	)
	for i := range rows {
		rows[i].KeySpace = op.SpaceSeq
	}
	return command.Grouped("sequences", "sequence", rows)
}

func parseSeqCreate(p *command.Parser) command.Request {
	name, req := p.Name(), sequencer.Options{}
	for p.More() {
		var setting **int64
		switch {
		case p.Is("START"):
			setting = &req.Start
		case p.Is("STEP"):
			setting = &req.Step
		case p.Is("MIN"):
			setting = &req.Min
		case p.Is("MAX"):
			setting = &req.Max
		case !req.Cycle && p.Is("CYCLE"):
			req.Cycle = true
			continue
		}
		if setting == nil || *setting != nil {
			p.Fail(command.ErrSyntax)
			break
		}
		*setting = new(p.Int())
	}
	if req.Step != nil && *req.Step == 0 {
		p.Fail(errStepZero)
	}
	return command.One(&op.SeqCreate{Name: name, SeqSettings: req.Settings(), Skip: p.SequenceSkip.Load()}, command.ReplyOK)
}

func parseSeqAlter(p *command.Parser) command.Request {
	o := &op.SeqAlter{Name: p.Name()}
	for p.More() {
		switch {
		case o.Step == nil && p.Is("STEP"):
			o.Step = new(p.Int())
		case o.Min == nil && p.Is("MIN"):
			o.Min = new(p.Int())
		case o.Max == nil && p.Is("MAX"):
			o.Max = new(p.Int())
		case o.Cycle == nil && p.Is("CYCLE"):
			o.Cycle = new(true)
		case o.Cycle == nil && p.Is("NOCYCLE"):
			o.Cycle = new(false)
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	if o.Step != nil && *o.Step == 0 {
		p.Fail(errStepZero)
	}
	return command.One(o, command.ReplyOK)
}

func parseSeqNext(p *command.Parser) command.Request {
	o := &op.SeqNext{Name: p.Name(), Count: 1, Skip: p.SequenceSkip.Load()}
	count := false
	for p.More() {
		switch {
		case !count && p.Is("COUNT"):
			count, o.Count = true, uint32(p.Positive(math.MaxUint32))
		case o.Idem == nil && p.Is("IDEM"):
			o.Idem, o.IdemMilli = p.Name(), p.Limits.IdemMilli
			if p.Is("PX") {
				o.IdemMilli = min(o.IdemMilli, p.Positive(math.MaxInt64))
			}
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	if !count {
		return command.One(o, command.ReplyInt)
	}
	return command.One(o, func(w *resp.Writer, a command.ReplyInput) {
		w.Array(3)
		w.Int(a.First().Int)
		w.Int(a.First().Range().Last)
		w.Int(a.First().Range().Step)
	})
}

func parseSeqSet(p *command.Parser) command.Request {
	o := &op.SeqSet{Name: p.Name(), Value: p.Int(), Force: p.Is("FORCE")}
	p.End()
	return command.One(o, command.ReplyOK)
}

func parseSeqDel(p *command.Parser) command.Request {
	return command.One(&op.SeqDelete{Name: p.Lookup()}, command.ReplyDone)
}

func parseSeqGet(p *command.Parser) command.Request {
	name := p.Lookup()
	return command.One(&op.SeqGet{Name: name}, func(w *resp.Writer, a command.ReplyInput) {
		if !a.First().Found || a.First().Seq == nil {
			w.Null()
			return
		}
		writeSeq(w, name, a.First().Seq)
	})
}

func writeSeq(w *resp.Writer, name []byte, s *op.SeqState) {
	cycle := command.WriterFunc(func(w *resp.Writer) { w.Bool(s.Cycle) })
	command.Write(w, command.Map{{"name", op.ClientName(name)},
		{"start", s.Start}, {"step", s.Step}, {"min", s.Min}, {"max", s.Max}, {"cycle", cycle},
		{"last", command.OrNil(s.Last, s.Started)}, {"created", s.Created}})
}

func parseTimestamp(p *command.Parser) command.Request {
	n := int64(1)
	if p.Is("COUNT") {
		n = p.Between(1, timestampsMax, errTimestamps)
	}
	p.End()
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		return c.ReplyUnless(c.Backend.Timestamps(ctx, int(n)))
	}}
}

const (
	errStepZero   = "ERR STEP must not be 0"
	errTimestamps = "ERR value is out of range, must be between 1 and 4096"
)

// timestampsMax limits TIMESTAMP COUNT, so that clients cannot push the timestamp oracle ahead of
// the wall clock.
const timestampsMax = 4096
