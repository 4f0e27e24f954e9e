package locks

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/mvcc/viewtest"
)

func TestScripts(t *testing.T) {
	viewtest.Script{Run: runCommand, Show: showStored}.Files(t, "testdata")
}

// runCommand runs one command of a script:
//
//	lock|renew NAME OWNER TTL-MS [shared] [permits N] [lease ID] [replace] [token TOKEN]
//	unlock NAME OWNER [token TOKEN]
//	extend NAME OWNER TTL-MS [token TOKEN]
//	break NAME OWNER|all
//	expire NAME OWNER GRANTED
//	info NAME
//	start NAME SINCE CLOCK
func runCommand(v *viewtest.View, words []string) (string, error) {
	if a := viewtest.NewArgs(words); a.Is("start") {
		return "started", start(v, op.Lock(a.Bytes()), parseTime(a), a.Int())
	}
	res, handled, err := Run(v, parse(viewtest.NewArgs(words)))
	if err != nil {
		return "", err
	}
	if !handled {
		return "not handled", nil
	}
	return show(words[0], res), nil
}

// start calls StartLeases on a stored record, as the state machine does.
func start(v mvcc.View, n op.Name, since op.Timestamp, clock int64) error {
	rec, _, err := v.Get(n)
	if err != nil {
		return err
	}
	rec.Value, err = StartLeases(n, rec.Value, since, clock)
	if err != nil {
		return err
	}
	_, err = v.Put(n, rec)
	return err
}

func parseTime(a *viewtest.Args) op.Timestamp {
	at, err := viewtest.ParseTime(a.Word())
	if err != nil {
		panic(err)
	}
	return at
}

func parseToken(a *viewtest.Args) op.Timestamp {
	if a.Is("token") {
		return parseTime(a)
	}
	return 0
}

func parse(a *viewtest.Args) op.Op {
	defer a.End()
	switch name := a.Word(); name {
	case "lock", "renew":
		o := op.LockAcquire{Name: a.Bytes(), Owner: a.Bytes(), TTLMilli: a.Int(), Shared: a.Is("shared")}
		if a.Is("permits") {
			o.Permits = uint32(a.Int())
		}
		if a.Is("lease") {
			o.Lease = op.LeaseID(a.Int())
		}
		o.Replace = a.Is("replace")
		o.Token = parseToken(a)
		if name == "renew" {
			return new(op.LockRenew(o))
		}
		return &o
	case "unlock":
		return &op.LockRelease{Name: a.Bytes(), Owner: a.Bytes(), Token: parseToken(a)}
	case "extend":
		return &op.LockExtend{Name: a.Bytes(), Owner: a.Bytes(), TTLMilli: a.Int(), Token: parseToken(a)}
	case "break":
		o := &op.LockBreak{Name: a.Bytes()}
		if o.AnyOwner = a.Is("all"); !o.AnyOwner {
			o.Owner = a.Bytes()
		}
		return o
	case "expire":
		return &op.LockExpire{Name: a.Bytes(), Owner: a.Bytes(), Granted: parseTime(a)}
	case "info":
		return &op.LockInfo{Name: a.Bytes()}
	default:
		panic("no command " + name)
	}
}

func show(command string, r op.Result) string {
	switch {
	case r.Status != op.OK:
		return statuses[r.Status]
	case r.Lock != nil:
		return showState(r.Lock)
	case command == "info":
		return "free"
	case !r.Done:
		return "no"
	case command == "lock" || command == "renew" || command == "extend":
		return "token " + viewtest.Time(op.Timestamp(r.Int))
	case command == "break":
		return fmt.Sprint("out ", r.Int)
	}
	return "done"
}

var statuses = map[op.Status]string{op.Mismatch: "mismatch", op.Exists: "other token", op.BadSettings: "bad settings", op.TooLarge: "too large"}

func showStored(_ op.Name, value []byte) string {
	s, err := Decode(mvcc.Record{Type: op.TypeString, Value: value})
	if err != nil {
		return err.Error() + " " + strconv.Quote(string(value))
	}
	inline := s.Inline()
	text := showState(&inline)
	for _, h := range s.Holds {
		if h.Started != 0 {
			text += fmt.Sprintf("; %s started %d", h.Owner, h.Started)
		}
	}
	return text
}

func showState(s *op.LockState) string {
	var b strings.Builder
	switch {
	case s.Shared:
		b.WriteString("shared")
	case s.Permits == 1:
		b.WriteString("exclusive")
	default:
		fmt.Fprintf(&b, "permits %d", s.Permits)
	}
	for _, h := range s.Holds {
		fmt.Fprintf(&b, ", %s token %s granted %s ttl %d", h.Owner, viewtest.Time(h.Token), viewtest.Time(h.Granted), h.TTLMilli)
		if h.Lease != 0 {
			fmt.Fprintf(&b, " lease %d", h.Lease)
		}
	}
	return b.String()
}
