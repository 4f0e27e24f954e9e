package workload

import (
	"fmt"

	"kahuna/internal/op"
	"kahuna/tests/checker"
	"kahuna/tests/framework/wire"
)

// command formats the arguments of a command.
func command(args ...any) (all []string) {
	for _, a := range args {
		switch v := a.(type) {
		case []byte:
			a = string(v)
		case op.Timestamp:
			a = uint64(v)
		}
		all = append(all, fmt.Sprint(a))
	}
	return all
}

// opCommand returns the command that performs o.
func opCommand(o op.Op) []string {
	switch o := o.(type) {
	case *op.Get:
		return command("KGET", o.Key, "META")
	case *op.Set:
		if o.Cond == op.IfRev {
			return command("KSET", o.Key, o.Value, "IFREV", o.CondRev)
		}
		return command("KSET", o.Key, o.Value)
	case *op.Delete:
		return command("KDEL", o.Key)
	case *op.AppendTo:
		return command("APPEND", o.Key, o.Value)
	case *op.Incr:
		return command("INCRBY", o.Key, o.Delta)
	case *op.LockAcquire:
		switch {
		case o.Shared:
			return command("LOCK", o.Name, o.Owner, o.TTLMilli, "SHARED")
		case o.Permits > 1:
			return command("LOCK", o.Name, o.Owner, o.TTLMilli, "PERMITS", o.Permits)
		}
		return command("LOCK", o.Name, o.Owner, o.TTLMilli)
	case *op.LockExtend:
		return command("LOCKEXTEND", o.Name, o.Owner, o.TTLMilli)
	case *op.LockRelease:
		return command("UNLOCK", o.Name, o.Owner)
	case *op.LockInfo:
		return command("LOCKINFO", o.Name)
	case *op.SeqNext:
		if len(o.Idem) > 0 {
			return command("SEQNEXT", o.Name, "COUNT", o.Count, "IDEM", o.Idem)
		}
		return command("SEQNEXT", o.Name, "COUNT", o.Count)
	case *op.SeqGet:
		return command("SEQGET", o.Name)
	case *op.History:
		return command("KHISTORY", o.Key, "COUNT", o.Limit)
	}
	panic(fmt.Sprintf("%T has no command here", o))
}

// getResult converts the reply to KGET ... META.
func getResult(r *wire.Reply) op.Result {
	if r.Nil() {
		return op.Result{}
	}
	return op.Result{
		Found: true,
		Done:  true,
		Value: []byte(r.Field("value").Text),
		Rev:   uint64(r.Field("revision").Int),
		TS:    op.Timestamp(r.Field("timestamp").Int),
	}
}

// result converts the reply to opCommand(o). It returns an error if the reply has the wrong shape.
func result(o op.Op, r *wire.Reply) (res op.Result, err error) {
	defer func() {
		if e := recover(); e != nil {
			err = fmt.Errorf("not a reply to %T: %v", o, e)
		}
	}()
	res = op.Result{Found: !r.Nil(), Done: !r.Nil()}
	switch o := o.(type) {
	case *op.Get:
		res = getResult(r)
	case *op.Set:
		res.Rev = checker.RevUnknown
		if res.Done {
			res.Rev = uint64(r.Int)
		}
	case *op.Delete:
		res.Done, res.Rev = r.Int == 1, checker.RevUnknown
	case *op.Incr, *op.LockAcquire, *op.LockExtend:
		res.Int = r.Int
	case *op.LockRelease:
		res.Done = r.Int == 1
	case *op.LockInfo:
		if res.Found {
			res.Lock = &op.LockState{}
			for _, h := range r.Field("holders").Parts {
				res.Lock.Holds = append(res.Lock.Holds, op.Hold{Owner: []byte(h.Field("owner").Text), Token: op.Timestamp(h.Field("token").Int)})
			}
		}
	case *op.SeqNext:
		res.SetRange(op.SeqRange{First: r.Parts[0].Int, Last: r.Parts[1].Int, Step: r.Parts[2].Int})
	case *op.SeqGet:
		if res.Found {
			res.Seq = &op.SeqState{Last: r.Field("last").Int, Started: !r.Field("last").Nil()}
		}
	case *op.History:
		for _, v := range r.Parts {
			it := op.Item{Key: o.Key, Rev: uint64(v.Parts[0].Int), TS: op.Timestamp(v.Parts[1].Int), Deleted: v.Parts[2].Nil(), Value: []byte(v.Parts[2].Text)}
			if it.Deleted {
				it.Value = nil
			}
			res.Items = append(res.Items, it)
		}
	}
	return res, nil
}
