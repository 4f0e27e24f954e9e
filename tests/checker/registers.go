package checker

import (
	"fmt"
	"math"
	"time"

	"github.com/anishathalye/porcupine"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

// SearchMax bounds the linearizability search for one register. Most searches take milliseconds.
const SearchMax = 5 * time.Minute

// RevUnknown marks a result whose reply does not include the revision.
const RevUnknown = math.MaxUint64

// register is the model's state of one key.
type register struct {
	rev   uint64
	live  bool
	value string
}

// registers is the sequential model of Set, Delete and Get. The input is the whole event.
var registers = porcupine.Model{
	Init: func() any { return register{} },
	Step: func(state, input, _ any) (bool, any) { return state.(register).step(input.(*history.Event)) },
	DescribeOperation: func(input, _ any) string {
		return input.(*history.Event).String()
	},
	DescribeState: func(state any) string { return fmt.Sprintf("%+v", state) },
}

func (r register) step(e *history.Event) (bool, any) {
	known, res := e.Known(), e.Result
	switch o := e.Op.(type) {
	case *op.Set:
		if !r.admits(o) {
			return !known || !res.Done && is(res.Rev, r.shown()), r
		}
		return !known || res.Done && res.Rev == r.rev+1, register{rev: r.rev + 1, live: true, value: string(o.Value)}
	case *op.Delete:
		if !r.live {
			return !known || !res.Done, r
		}
		return !known || res.Done && is(res.Rev, r.rev+1), register{rev: r.rev + 1}
	case *op.Get:
		if !r.live {
			return !known || !res.Found, r
		}
		return !known || res.Found && res.Rev == r.rev && string(res.Value) == r.value, r
	}
	return false, r
}

func is(got, rev uint64) bool { return got == RevUnknown || got == rev }

func (r register) admits(o *op.Set) bool {
	return o.Cond != op.IfRev || r.shown() == o.CondRev
}

// shown returns the revision that IFREV compares with.
func (r register) shown() uint64 {
	if !r.live {
		return 0
	}
	return r.rev
}

// Registers checks that Set, Delete and current Get operations are linearizable on each key. A
// search that exceeds limit is also a violation. If path is not empty, Registers writes a
// visualisation of the first failing key there.
func Registers(events []*history.Event, limit time.Duration, path string) (found []string) {
	for key, of := range history.ByName(events) {
		var ops []porcupine.Operation
		for _, e := range of {
			_, read := e.Op.(*op.Get)
			if e.At > 0 || read && !e.Known() {
				continue
			}
			ops = append(ops, porcupine.Operation{ClientId: e.Client, Input: e, Call: int64(e.Call), Return: int64(e.Return)})
		}
		result, info := porcupine.CheckOperationsVerbose(registers, ops, limit)
		switch result {
		case porcupine.Ok:
		case porcupine.Unknown:
			found = append(found, violation("registers", nil, "key %s: no verdict on %d operations within %v", key, len(ops), limit))
		default:
			found = append(found, violation("registers", nil, "key %s is not linearizable, %d operations%s", key, len(ops), picture(info, path)))
			path = ""
		}
	}
	return found
}

func picture(info porcupine.LinearizationInfo, path string) string {
	if path == "" {
		return ""
	}
	if err := porcupine.VisualizePath(registers, info, path); err != nil {
		return "; no visualisation: " + err.Error()
	}
	return "; see " + path
}
