package commands

import (
	"context"
	"errors"
	"slices"

	"kahuna/commands/command"
	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/pubsub"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/script"
	"kahuna/txn/coord"
)

// A command that executes as a transaction runs at the leader of its keys (see coord.Job). If that is
// another node, the command line is shipped there and executed as inside MULTI, in a session that
// exists only for it. The reply and the published messages come back, the audited writes, and for a
// tracking client the keys that were written.
//
// The leader declines whatever depends on the client's node, and that node then runs the command
// itself. This applies to a denied permission, which belongs in its ACL log, to a command that is
// privileged or concerns the node or the connection, and to a script that runs long enough for the
// client to kill it.

const (
	// shippedStepsMax is how many script steps a shipped command may take before it is declined. A timeout would
	// repeat commands on a node that is already short of CPU time.
	shippedStepsMax = 4_000_000
	// shippedReplyBytesMax is the size of the largest reply that a leader sends back.
	shippedReplyBytesMax = 4 << 20
)

// commandLine is a command as the client sent it, with the database that was selected then.
type commandLine struct {
	row  *command.Row
	args [][]byte
	db   op.DB
}

// appendKeys appends the stored names of the command's keys.
func (l *commandLine) appendKeys(keys [][]byte) [][]byte {
	if l.row == nil {
		return keys
	}
	for _, i := range l.row.KeyIndexes(l.args) {
		if len(l.args[i]) > 0 {
			keys = append(keys, l.db.Qualify(l.args[i]))
		}
	}
	return keys
}

func (l commandLine) publishes() bool { return l.row != nil && l.row.Publishes() }

// shipment is a command, or the commands of a MULTI, on the way to the leader.
type shipment struct {
	proto int
	user  string
	rules string // the user's permissions on the client's node; "" if they are unrestricted
	multi bool
	// tracking asks for the keys that the commands change.
	tracking bool
	lines    []commandLine
}

// trackingBit is added to the protocol version of a shipment that sets tracking.
const trackingBit = 0x80

// A leader's reply is followed by entries of these kinds.
const (
	entryMessage      byte = iota // a channel and a payload
	entryShardMessage             // the same
	entryWrittenKey               // a stored name
	entryAuditedWrite             // a command's name and a stored name; from cluster version 11 on
)

func rulesOf(user *acl.User) string {
	if user.Unrestricted() {
		return ""
	}
	return user.Rules()
}

// encodeShipment returns nil if the commands must run on this node.
func (s *Session) encodeShipment(proto int, multi bool, lines ...commandLine) []byte {
	user := s.auth.entry.Load().User()
	if user == nil || s.h.Stats.Monitors.Active() { // MONITOR shows the calls of a script
		return nil
	}
	if s.Written != nil {
		proto |= trackingBit
	}
	b := codec.AppendBool(append(make([]byte, 0, 256), byte(proto)), multi)
	b = codec.AppendBytes(codec.AppendBytes(b, user.Name()), rulesOf(user))
	for _, l := range lines {
		if l.row == nil || !l.row.RunsAnywhere() {
			return nil
		}
		b = codec.AppendUint(b, uint64(l.db), uint64(len(l.args)))
		for _, a := range l.args {
			b = codec.AppendBytes(b, a)
			if len(b) > coord.ShippedBytesMax {
				return nil
			}
		}
	}
	return b
}

func (h *Handler) decodeShipment(b []byte) (m shipment, ok bool) {
	d := codec.NewDecoder(b)
	m.proto, m.multi, m.user, m.rules = int(d.Byte()), d.Bool(), d.Text(), d.Text()
	m.tracking, m.proto = m.proto&trackingBit != 0, m.proto&^trackingBit
	for d.More() {
		l := commandLine{db: op.DB(d.UintMax(op.Databases - 1))}
		for range d.List() {
			l.args = append(l.args, d.Bytes())
		}
		if len(l.args) == 0 {
			return m, false
		}
		l.row, _ = h.Table.Resolve(l.args)
		if l.row == nil || !l.row.RunsAnywhere() {
			return m, false
		}
		m.lines = append(m.lines, l)
	}
	return m, d.End() == nil && len(m.lines) > 0 && (m.proto == resp.RESP2 || m.proto == resp.RESP3)
}

// shippedRun is the state of a session that executes a shipment. A step of the session's own pipeline runs
// in the same way, and runs alone if it is declined.
type shippedRun struct {
	shipment
	requests []command.Request
	local    bool // it is such a step
	declined bool
}

// errDeclined ends a shipped command that its client's node must run itself.
var errDeclined = errors.New("the command must run on the client's node")

// Execute implements coord.Executor. The client's node has authorized the commands themselves. The
// calls of a script are authorized here, and only if this node has the same rules for the user.
func (h *Handler) Execute(ctx context.Context, encoded []byte) func(tx coord.Doer) ([]byte, error) {
	m, ok := h.decodeShipment(encoded)
	if !ok || h.usersCheck.pending() { // Until that check, the node may also lack settings that the commands depend on.
		return nil
	}
	entry := h.auth.Users.Get(m.user)
	if entry == nil {
		return nil
	}
	if user := entry.User(); user == nil || rulesOf(user) != m.rules {
		return nil
	}
	s := h.OpenLocal(command.Conn{}, entry) // It holds nothing that Close would release.
	if m.tracking {
		s.Written = new(command.Written)
	}
	run := &shippedRun{shipment: m}
	for _, l := range m.lines {
		run.requests = append(run.requests, s.parse(l))
	}
	s.shipped = run
	return func(tx coord.Doer) ([]byte, error) { return run.attempt(ctx, s, tx) }
}

func (r *shippedRun) attempt(ctx context.Context, s *Session, tx command.Doer) (reply []byte, err error) {
	ctx = script.WithAllowance(ctx, shippedStepsMax)
	w := &resp.Writer{}
	w.SetProto(r.proto)
	c := s.TxnCall(w, tx)
	s.pubsub.outbox, r.declined = nil, false
	defer s.audit.discard() // Only the reply of the attempt that commits is decoded.
	if r.multi {
		w.Array(len(r.requests))
		for i := 0; i < len(r.requests) && err == nil && w.Len() <= shippedReplyBytesMax; i++ {
			offset := w.Len()
			err = performQueued(ctx, c, &r.requests[i], &r.lines[i])
			r.requests[i].Failed = command.IsError(w, offset)
		}
	} else {
		c.Row = r.lines[0].row
		err = c.Perform(ctx, &r.requests[0])
	}
	if r.local && errors.Is(err, script.ErrLimit) { // A script that was killed must not run again.
		err = resp.Error(command.ErrorText(err))
	}
	user, refused := err.(resp.Error)
	if refused {
		w.Reset()
		w.Error(string(user))
		s.pubsub.outbox = nil
		s.audit.discard()
	}
	written, writesAll := s.Written.Take()
	if err != nil && !refused || r.declined || writesAll || w.Len() > shippedReplyBytesMax {
		return nil, errDeclined
	}
	reply = codec.AppendBytes(make([]byte, 0, w.Len()+4), w.Bytes())
	for _, m := range s.pubsub.outbox {
		kind := entryMessage
		if m.Shard {
			kind = entryShardMessage
		}
		reply = codec.AppendBytes(codec.AppendBytes(append(reply, kind), m.Channel), m.Payload)
	}
	for _, key := range written {
		reply = codec.AppendBytes(append(reply, entryWrittenKey), key)
	}
	for _, p := range s.audit.pending {
		reply = codec.AppendBytes(codec.AppendBytes(append(reply, entryAuditedWrite), p.write.command), p.write.key)
	}
	if len(reply) > 2*shippedReplyBytesMax {
		return nil, errDeclined
	}
	return reply, err
}

// decline makes the client's node run the command if this session executes a shipment, and reports
// whether it does.
func (s *Session) decline() bool {
	if s.shipped != nil {
		s.shipped.declined = true
	}
	return s.shipped != nil
}

// decodeLeaderReply decodes the result of shippedRun.attempt, which has committed, and notes the keys that were written.
func (s *Session) decodeLeaderReply(b []byte) (reply command.LeaderReply, outbox []pubsub.Message) {
	d := codec.NewDecoder(b)
	for reply = d.Bytes(); d.More(); {
		kind := d.Byte()
		switch kind {
		case entryWrittenKey:
			s.Written.NoteKey(d.Bytes())
		case entryAuditedWrite:
			s.h.audit.Record(s.audit.writeEvent(keyWrite{d.Text(), d.Text()}, outcomeOK))
		default:
			outbox = append(outbox, pubsub.Message{Shard: kind == entryShardMessage, Channel: slices.Clone(d.Bytes()), Payload: slices.Clone(d.Bytes())})
		}
	}
	return reply, outbox
}
