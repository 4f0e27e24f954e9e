package leases

import (
	"fmt"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/state/keys"
	"kahuna/locks"
	"kahuna/mvcc"
	"kahuna/mvcc/viewtest"
)

func TestScripts(t *testing.T) {
	viewtest.Script{Run: func(v *viewtest.View, words []string) (string, error) {
		return show(viewtest.Exec(t, v, parse(viewtest.NewArgs(words)), runAny)), nil
	}, Show: showStored}.Files(t, "testdata")
}

// runAny also runs the operations on the keys and locks that tests attach.
func runAny(v mvcc.View, o op.Op) (op.Result, bool, error) {
	if res, handled, err := Run(v, o); handled {
		return res, true, err
	}
	if res, handled, err := locks.Run(v, o); handled {
		return res, true, err
	}
	return keys.Run(v, o)
}

// parse parses one command of a script. CALLER is a user or "admin". NAME is "key KEY" or
// "hold LOCK OWNER".
//
//	grant ID USER TTL-MS SLACK-MS
//	renew ID CALLER TTL-MS [slack MS [binding TIME] [rebind]]
//	seal ID CALLER [renewed TIME]
//	get ID CALLER, delete ID
//	held ID CALLER [binding TIME]
//	attach ID NAME CALLER [waits] [ahead N]
//	detach|attached|unattached|release ID NAME
//	set ID KEY, lock ID LOCK OWNER
func parse(a *viewtest.Args) op.Op {
	defer a.End()
	command, id := a.Word(), op.LeaseID(a.Int())
	switch command {
	case "grant":
		return &op.LeaseGrant{ID: id, User: a.Bytes(), TTLMilli: a.Int(), SlackMilli: a.Int()}
	case "renew":
		o := &op.LeaseRenew{ID: id, Caller: caller(a), TTLMilli: a.Int(), SetSlack: a.Is("slack")}
		if o.SetSlack {
			o.SlackMilli = a.Int()
		}
		if a.Is("binding") {
			o.Binding = parseTime(a)
		}
		o.Rebind = a.Is("rebind")
		return o
	case "seal":
		o := &op.LeaseSeal{ID: id, Caller: caller(a)}
		if a.Is("renewed") {
			o.Renewed = parseTime(a)
		}
		return o
	case "get":
		return &op.LeaseGet{ID: id, Caller: caller(a)}
	case "held":
		o := &op.LeaseHeld{ID: id, Caller: caller(a)}
		if a.Is("binding") {
			o.Binding = parseTime(a)
		}
		return o
	case "delete":
		return &op.LeaseDelete{ID: id}
	case "attach":
		o := &op.LeaseAttach{Member: member(id, a), Caller: caller(a), Waits: a.Is("waits")}
		if a.Is("ahead") {
			o.Ahead = uint32(a.Int())
		}
		return o
	case "detach":
		return &op.LeaseDetach{Member: member(id, a)}
	case "attached":
		return &op.LeaseAttached{Member: member(id, a)}
	case "unattached":
		return &op.LeaseUnattached{Member: member(id, a)}
	case "release":
		return &op.LeaseRelease{Member: member(id, a)}
	case "set":
		return &op.Set{Key: a.Bytes(), Lease: id}
	case "lock":
		return &op.LockAcquire{Name: a.Bytes(), Owner: a.Bytes(), Lease: id}
	}
	panic("no command " + command)
}

func parseTime(a *viewtest.Args) op.Timestamp {
	at, err := viewtest.ParseTime(a.Word())
	if err != nil {
		panic(err)
	}
	return at
}

func caller(a *viewtest.Args) op.Caller {
	if a.Is("admin") {
		return op.Caller{Admin: true}
	}
	return op.Caller{User: a.Bytes()}
}

func member(id op.LeaseID, a *viewtest.Args) op.Member {
	if a.Word() == "hold" {
		return op.Member{ID: id, Name: op.Holder(a.Bytes(), a.Bytes())}
	}
	return op.Member{ID: id, Name: op.Key(a.Bytes())}
}

var statuses = map[op.Status]string{
	op.BadSettings: "bad settings", op.LeaseDenied: "denied", op.LeaseEnded: "ended", op.LeaseFull: "full", op.Mismatch: "other binding",
}

func show(r op.Result) string {
	if r.Status != op.OK {
		return statuses[r.Status]
	}
	parts := []string{"no"}
	if r.Done {
		parts[0] = "done"
	}
	if r.Found {
		parts = append(parts, "found")
	}
	if r.Int != 0 {
		parts = append(parts, fmt.Sprint(r.Int))
	}
	if r.TS != 0 {
		parts = append(parts, "at "+viewtest.Time(r.TS))
	}
	return strings.Join(parts, " ")
}

func showStored(n op.Name, value []byte) string {
	if n.Space != op.SpaceLease {
		return "live"
	}
	s, err := op.DecodeLease(value)
	if err != nil {
		return err.Error()
	}
	text := fmt.Sprintf("user %s ttl %d slack %d renewed %s", s.User, s.TTLMilli, s.SlackMilli, viewtest.Time(s.Renewed))
	if s.Sealed {
		text += " sealed"
	}
	if s.Waited {
		text += " waited"
	}
	return text
}
