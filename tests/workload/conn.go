package workload

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/framework/wire"
)

// callTimeout bounds the wait for a reply. The server's own timeouts are shorter.
const callTimeout = 8 * time.Second

// Conn is a TxnTarget that reaches a node over RESP. It reconnects on the call after a failure.
type Conn struct {
	// LockWait, if not zero, is the WAIT option of every second LOCK.
	LockWait time.Duration
	// Dial opens the connection. NewConn sets it to dial the node's address.
	Dial func() (net.Conn, error)

	w     *Workload
	name  string
	conn  *wire.Conn
	locks int // LOCK commands sent
}

// NewConn returns a target for the named node. Replies that no node may give are violations of w.
func (w *Workload) NewConn(name, addr string) *Conn {
	dial := func() (net.Conn, error) { return net.DialTimeout("tcp", addr, time.Second) }
	return &Conn{Dial: dial, w: w, name: name}
}

// Name implements Target.
func (t *Conn) Name() string { return t.name }

// send sends the commands in one write. It returns Acked if it received every reply, and Rejected
// if it could not connect or the node had no room for the connection.
func (t *Conn) send(commands ...[]string) (replies []*wire.Reply, end Outcome) {
	if end := t.write(commands...); end != Acked {
		return nil, end
	}
	for range commands {
		r, err := t.conn.Receive()
		if err != nil {
			t.Close()
			return replies, Unknown
		}
		if len(replies) == 0 && r.Err() == "ERR max number of clients reached" { // The node closes the connection.
			t.Close()
			return nil, Rejected
		}
		replies = append(replies, r)
	}
	return replies, Acked
}

// write is send without waiting for the replies. It returns Acked if it has sent the commands.
func (t *Conn) write(commands ...[]string) Outcome {
	if t.conn == nil {
		c, err := t.Dial()
		if err != nil {
			return Rejected
		}
		t.conn = wire.New(c, callTimeout)
	}
	if err := t.conn.Send(commands...); err != nil {
		t.Close()
		return Unknown
	}
	return Acked
}

// Close closes the connection, which rolls back an open transaction. The next call reconnects.
func (t *Conn) Close() {
	if t.conn != nil {
		t.conn.Close()
		t.conn = nil
	}
}

// classify returns the outcome that a reply implies.
func (t *Conn) classify(call string, r *wire.Reply) Outcome {
	switch prefix, _, _ := strings.Cut(r.Err(), " "); prefix {
	case "":
		return Acked
	case "UNCERTAIN":
		return Unknown
	case "TRYAGAIN", "CLUSTERDOWN", "CONFLICT", "LOADING":
		return Rejected
	}
	if strings.HasPrefix(r.Err(), "EXECABORT Transaction discarded because of: TRYAGAIN") {
		return Rejected // It was behind an uncertain command.
	}
	if strings.Contains(r.Err(), "was rolled back") {
		return Rejected // the transaction timed out or had failed earlier
	}
	t.w.Fail("%s: %s returned %s", t.name, call, r)
	return Unknown
}

// Call runs one command.
func (t *Conn) Call(args ...string) (*wire.Reply, Outcome) {
	replies, end := t.send(args)
	if end != Acked {
		return nil, end
	}
	return replies[0], t.classify(strings.Join(args, " "), replies[0])
}

// Do implements Target.
func (t *Conn) Do(o op.Op) (res op.Result, end Outcome) {
	if o.Kind() == op.KindLock {
		if t.locks++; t.locks%2 == 0 {
			return t.doWaiting(o, t.LockWait)
		}
	}
	return t.doWaiting(o, 0)
}

// doWaiting runs an operation. If it is a LOCK and wait is not zero, it gets the WAIT option.
func (t *Conn) doWaiting(o op.Op, wait time.Duration) (res op.Result, end Outcome) {
	args := opCommand(o)
	if o.Kind() == op.KindLock && wait > 0 {
		args = append(args, "WAIT", strconv.FormatInt(wait.Milliseconds(), 10))
	}
	r, end := t.Call(args...)
	if end != Acked {
		return res, end
	}
	if res, err := result(o, r); err == nil {
		return res, end
	}
	t.w.Fail("%s: %q returned %s", t.name, opCommand(o), r)
	return res, Unknown
}

// exec runs the commands between MULTI and EXEC and returns their replies.
func (t *Conn) exec(commands ...[]string) (parts []*wire.Reply, end Outcome) {
	all := append(append([][]string{{"MULTI"}}, commands...), []string{"EXEC"})
	replies, end := t.send(all...)
	if end != Acked {
		return nil, end
	}
	exec := replies[len(replies)-1]
	if end := t.classify("EXEC", exec); end != Acked {
		return nil, end
	}
	if len(exec.Parts) != len(commands) {
		t.w.Fail("%s: EXEC of %d commands returned %s", t.name, len(commands), exec)
		return nil, Unknown
	}
	for _, p := range exec.Parts {
		if t.classify("EXEC", p) != Acked {
			t.w.Fail("%s: EXEC returned %s", t.name, exec)
			return nil, Unknown
		}
	}
	return exec.Parts, end
}

// Atomic implements TxnTarget.
func (t *Conn) Atomic(ops []op.Op) (results []op.Result, end Outcome) {
	var commands [][]string
	for _, o := range ops {
		commands = append(commands, opCommand(o))
	}
	parts, end := t.exec(commands...)
	if end != Acked {
		return nil, end
	}
	for i, o := range ops {
		res, err := result(o, parts[i])
		if err != nil {
			t.w.Fail("%s: EXEC returned %s: %v", t.name, fmt.Sprint(parts), err)
			return nil, Unknown
		}
		results = append(results, res)
	}
	return results, end
}

// Timestamps implements TxnTarget.
func (t *Conn) Timestamps(n int) (op.Timestamp, Outcome) {
	r, end := t.Call("TIMESTAMP", "COUNT", strconv.Itoa(n))
	if end != Acked {
		return 0, end
	}
	return op.Timestamp(r.Int), end
}

// txnScript runs the command ARGV[2i-1] on KEYS[i], with the argument ARGV[2i] unless it is empty.
const txnScript = `local out = {}
for i, key in ipairs(KEYS) do
  local name, arg = ARGV[2*i-1], ARGV[2*i]
  if arg == '' then out[i] = redis.call(name, key) else out[i] = redis.call(name, key, arg) end
end
return out`

// Txn implements TxnTarget.
func (t *Conn) Txn(mode TxnMode, ops []op.Op, rng *rand.Rand) (values []string, start op.Timestamp, end Outcome) {
	var commands [][]string
	for _, o := range ops {
		if get, ok := o.(*op.Get); ok {
			commands = append(commands, command("GET", get.Key))
		} else {
			commands = append(commands, opCommand(o))
		}
	}
	var replies []*wire.Reply
	var r *wire.Reply
	switch mode {
	case Plain:
		if r, end = t.Call(commands[0]...); end == Acked {
			replies = append(replies, r)
		}
	case Exec:
		replies, end = t.exec(commands...)
	case Script:
		var keys, args []string
		for _, c := range commands {
			keys, args = append(keys, c[1]), append(args, c[0], strings.Join(c[2:], ""))
		}
		if r, end = t.Call(slices.Concat(command("EVAL", txnScript, len(keys)), keys, args)...); end == Acked {
			replies = r.Parts
		}
	default:
		replies, start, end = t.interactive(mode, commands, rng)
	}
	for _, r := range replies {
		values = append(values, r.Text)
	}
	return values, start, end
}

// interactive runs the commands between BEGIN and COMMIT, with random pauses. After a failure
// before COMMIT it closes the connection, so the transaction can never commit.
func (t *Conn) interactive(mode TxnMode, commands [][]string, rng *rand.Rand) ([]*wire.Reply, op.Timestamp, Outcome) {
	var replies []*wire.Reply
	for _, c := range append([][]string{{"BEGIN", strings.ToUpper(string(mode))}}, commands...) {
		r, end := t.Call(c...)
		if end != Acked {
			t.Close()
			return nil, 0, Rejected
		}
		replies = append(replies, r)
		if rng.IntN(3) == 0 {
			<-time.After(time.Duration(rng.IntN(40)) * time.Millisecond)
		}
	}
	_, end := t.Call("COMMIT")
	return replies[1:], op.Timestamp(replies[0].Int), end
}

// TxnStatus implements TxnTarget.
func (t *Conn) TxnStatus(start op.Timestamp) (string, Outcome) {
	r, end := t.Call(command("TXNSTATUS", start)...)
	if end != Acked {
		return "", end
	}
	return r.Parts[0].Text, end
}
