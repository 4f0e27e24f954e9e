package daemon

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"kahuna/internal/redis/resp"
)

// request is a form with values for its parameters.
type request struct {
	form
	args map[string]string // by the name of the parameter
	line string
	// known collects the options that the model has asked for, as "command OPTION".
	known map[string]bool
}

// has reports whether the request has an option. It also records that the model knows the option.
func (r *request) has(option string) bool {
	r.known[r.command+" "+option] = true
	return slices.Contains(r.words, option)
}

// number returns the value of a parameter, or 0 if the request lacks it.
func (r *request) number(parameter string) int64 {
	n, _ := strconv.ParseInt(r.args[parameter], 10, 64)
	return n
}

func (r *request) refusedInTransaction() bool {
	return slices.Contains(r.words, "CONNECTION") || r.command == "lease adopt" || r.command == "lease revoke" && r.has("HOLDER")
}

func (r *request) millis(parameter string) time.Duration {
	return time.Duration(r.number(parameter)) * time.Millisecond
}

// reference is the model of keys, locks and leases that the guides describe. It predicts each reply as
// plain formats it. The prediction of an error is "!" and a part of its text. For a new token, lease ID
// or first revision, it adopts the server's value if that is allowed.
type reference struct {
	keys   map[string]referenceKey
	locks  map[string]referenceLock
	leases map[int64]referenceLease
	issued map[int64]bool // all lease IDs
	// offset is the lead of cluster time over the test's clock.
	offset time.Duration
	// transaction is the number of the open transaction, or 0. Its writes of a key share one revision.
	transaction int
}

type referenceKey struct {
	live, noRev bool
	value       string
	rev         int64
	timestamp   int64     // -1 until the test has read it
	expires     time.Time // in cluster time; zero without a TTL
	// written is the number of the transaction that has written the version, or 0.
	written int
	lease   int64
	// replaced is the prediction for a read of the previous revision, or "".
	replaced string
}

type referenceLock struct {
	shared  bool
	permits int64
	holds   []referenceHold
	top     int64 // the highest token
}

type referenceHold struct {
	owner        string
	token, lease int64
	ttl          time.Duration // 0 with a lease
	ends         time.Time
}

type referenceLease struct {
	ttl    time.Duration
	ends   time.Time // meaningless while bound is set
	bound  bool
	holder int64 // -1 if the test does not know it
	// slack is the time that a connection's last renewal before a backup has added to the lease.
	slack time.Duration
	// unbound is set if a connection has renewed the lease and then closed.
	unbound bool
}

const (
	leaseEnded    = "!has ended"
	anotherHolder = "!another holder"
	rolledBack    = "!the transaction was rolled back"
)

// otherHolder reports whether a request names a holder that its lease does not have.
func (m *reference) otherHolder(r *request) bool {
	l, lives := m.leases[r.number("id")]
	return lives && r.has("HOLDER") && r.number("holder") != l.holder
}

func (m *reference) clone() *reference {
	c := *m
	c.keys, c.locks, c.leases = maps.Clone(m.keys), maps.Clone(m.locks), maps.Clone(m.leases)
	for name, l := range c.locks {
		l.holds = slices.Clone(l.holds)
		c.locks[name] = l
	}
	return &c
}

// circumstances is what a request's effect depends on besides the stored state.
type circumstances struct {
	now    time.Time
	queued bool // the request's lock has waiters ahead of it
}

// apply changes the model by a request, and returns the prediction of its reply.
func (m *reference) apply(r *request, c circumstances, got *resp.Reply) string {
	if m.otherHolder(r) {
		return anotherHolder
	}
	switch r.command {
	case "lock":
		return m.lock(r, c, got)
	case "unlock", "lockextend", "lockbreak":
		return m.changeHold(r, c)
	case "kset":
		return m.set(r, c, got)
	case "kdel":
		return m.delete(r)
	case "lease grant", "lease renew":
		return m.startLease(r, c, got)
	case "lease adopt":
		return m.adoptLease(r, c, got)
	case "lease revoke":
		if _, ok := m.leases[r.number("id")]; !ok {
			return "nil"
		}
		return fmt.Sprint(m.endLease(r.number("id")))
	case "lease info", "lease names", "lease scan":
		return m.readLeases(r, got)
	case "lease help":
		return plain(got)
	}
	return "!the model lacks the command " + r.command
}

// mode returns the mode that a LOCK requests.
func (r *request) mode() (shared bool, permits int64) {
	if r.has("PERMITS") {
		return false, r.number("count")
	}
	return r.has("SHARED"), 1
}

func (l *referenceLock) find(owner string) int {
	return slices.IndexFunc(l.holds, func(h referenceHold) bool { return h.owner == owner })
}

// refusal returns the prediction for a LOCK that changes nothing, and otherwise "".
func (m *reference) refusal(r *request, queued bool) string {
	l := m.locks[r.args["name"]]
	shared, permits := r.mode()
	i := l.find(r.args["owner"])
	_, leaseLives := m.leases[r.number("id")]
	switch {
	case r.has("LEASE") && !leaseLives:
		return leaseEnded
	case len(l.holds) > 0 && l.permits != permits:
		return "!PERMITS count"
	case i >= 0 && r.has("REPLACE") && r.number("token") != l.holds[i].token:
		return "!already holds"
	case i >= 0 && (shared == l.shared || len(l.holds) == 1):
		return ""
	case i < 0 && !queued && (len(l.holds) == 0 || shared && l.shared || !shared && !l.shared && int64(len(l.holds)) < permits):
		return ""
	}
	return "nil"
}

func (m *reference) lock(r *request, c circumstances, got *resp.Reply) string {
	if refusal := m.refusal(r, c.queued); refusal != "" {
		return refusal
	}
	l := m.locks[r.args["name"]]
	shared, permits := r.mode()
	h := referenceHold{owner: r.args["owner"], lease: r.number("id"), ttl: r.millis("ttl-milliseconds")}
	i := l.find(h.owner)
	if i >= 0 && h.lease == 0 {
		h.ttl = max(h.ttl, l.holds[i].ttl)
	}
	h.ends = c.now.Add(h.ttl)
	if i >= 0 && shared == l.shared && !r.has("REPLACE") {
		h.token = l.holds[i].token
		l.holds[i] = h
		return fmt.Sprint(h.token)
	}
	if i >= 0 {
		l.holds = slices.Delete(l.holds, i, i+1)
	}
	h.token = max(got.Int, l.top+1)
	m.locks[r.args["name"]] = referenceLock{shared, permits, append(l.holds, h), h.token}
	return fmt.Sprint(h.token)
}

// removeHolds removes the selected holds of a lock, and returns their number.
func (m *reference) removeHolds(name string, selected func(referenceHold) bool) int {
	l := m.locks[name]
	before := len(l.holds)
	l.holds = slices.DeleteFunc(l.holds, selected)
	m.locks[name] = l
	return before - len(l.holds)
}

func (m *reference) changeHold(r *request, c circumstances) string {
	withToken := r.has("TOKEN")
	named := func(h referenceHold) bool {
		return (r.args["owner"] == "" || h.owner == r.args["owner"]) && (!withToken || h.token == r.number("token"))
	}
	if _, lives := m.leases[r.number("id")]; r.has("LEASE") && !lives {
		return "0"
	}
	if r.command != "lockextend" {
		return fmt.Sprint(m.removeHolds(r.args["name"], named))
	}
	holds := m.locks[r.args["name"]].holds
	i := slices.IndexFunc(holds, named)
	if i < 0 {
		return "nil"
	}
	h := &holds[i]
	h.lease, h.ttl = 0, r.millis("ttl-milliseconds")
	h.ends = c.now.Add(h.ttl)
	return fmt.Sprint(h.token)
}

// conditionsHold evaluates the conditions that KSET and KDEL have in common.
func (m *reference) conditionsHold(r *request) bool {
	k := m.keys[r.args["key"]]
	if !k.live {
		k = referenceKey{}
	}
	fails := []bool{
		r.has("IFEQ") && (!k.live || k.value != r.args["comparison-value"]),
		r.has("IFREV") && k.rev != r.number("revision"),
		r.has("IFTS") && k.timestamp != r.number("timestamp"),
		!m.held(r),
	}
	return !slices.Contains(fails, true)
}

func (m *reference) held(r *request) bool {
	return !r.has("IFHELD") ||
		slices.ContainsFunc(m.locks[r.args["lock"]].holds, func(h referenceHold) bool { return h.token == r.number("token") })
}

func (m *reference) set(r *request, c circumstances, got *resp.Reply) string {
	if _, lives := m.leases[r.number("id")]; r.has("LEASE") && !lives {
		if !m.held(r) && got.Nil() { // Either precondition may be reported.
			return "nil"
		}
		return leaseEnded
	}
	old := m.keys[r.args["key"]]
	if r.has("NX") && old.live || r.has("XX") && !old.live || !m.conditionsHold(r) {
		return "nil"
	}
	k := referenceKey{live: true, noRev: r.has("NOREV"), value: r.args["value"], rev: old.rev + 1, timestamp: -1, lease: r.number("id")}
	k.written = m.transaction
	switch {
	case !old.live: // The deletion of an expired key may have taken a revision.
		k.rev = max(got.Int, k.rev)
	case m.uncommitted(old):
		k.rev, k.replaced = old.rev, old.replaced
	case old.noRev:
		k.replaced = "!collected"
	default:
		k.replaced = old.value
	}
	switch {
	case r.has("EX"):
		k.expires = c.now.Add(m.offset + time.Duration(r.number("seconds"))*time.Second)
	case r.has("PX"):
		k.expires = c.now.Add(m.offset + r.millis("milliseconds"))
	case r.has("EXAT"):
		k.expires = time.Unix(r.number("unix-time-seconds"), 0)
	case r.has("PXAT"):
		k.expires = time.UnixMilli(r.number("unix-time-milliseconds"))
	case r.has("KEEPTTL") && old.live:
		k.expires, k.lease = old.expires, cmp.Or(k.lease, old.lease)
	}
	m.keys[r.args["key"]] = k
	return fmt.Sprint(k.rev)
}

func (m *reference) delete(r *request) string {
	if !m.conditionsHold(r) || !m.keys[r.args["key"]].live {
		return "0"
	}
	m.removeKey(r.args["key"])
	return "1"
}

func (m *reference) uncommitted(k referenceKey) bool {
	return k.written != 0 && k.written == m.transaction
}

func (m *reference) removeKey(name string) {
	k := m.keys[name]
	if m.uncommitted(k) {
		k.rev--
	}
	m.keys[name] = referenceKey{rev: k.rev}
}

func (m *reference) startLease(r *request, c circumstances, got *resp.Reply) string {
	bind := r.has("CONNECTION")
	r.has("NEAR") // It only chooses among the unused IDs.
	id, reply := r.number("id"), "1"
	l, lives := m.leases[id]
	switch {
	case r.command == "lease grant" && (got.Int <= 0 || m.issued[got.Int]):
		return "a new ID"
	case r.command == "lease grant":
		id, reply = got.Int, plain(got)
		m.issued[id] = true
	case !lives:
		return "0"
	case bind:
		l.holder = -1
	}
	l.ttl = cmp.Or(r.millis("ttl-milliseconds"), l.ttl)
	l.ends, l.bound = c.now.Add(l.ttl+l.slack), l.bound || bind
	m.leases[id] = l
	return reply
}

func (m *reference) adoptLease(r *request, c circumstances, got *resp.Reply) string {
	l, lives := m.leases[r.number("id")]
	holder := got.Field("holder")
	switch {
	case !lives:
		return "nil"
	case holder == nil || holder.Int == l.holder || holder.Int <= 0:
		return "a new holder"
	}
	m.leases[r.number("id")] = referenceLease{ttl: l.ttl, ends: c.now.Add(l.ttl), holder: holder.Int}
	return fmt.Sprintf("holder %d ttl-ms %d", holder.Int, l.ttl.Milliseconds())
}

// endLease removes a lease with its keys and holds, and returns their number.
func (m *reference) endLease(id int64) (released int) {
	delete(m.leases, id)
	for name, k := range m.keys {
		if k.lease == id {
			m.removeKey(name)
			released++
		}
	}
	for name := range m.locks {
		released += m.removeHolds(name, func(h referenceHold) bool { return h.lease == id })
	}
	return released
}

// attached returns the keys and holds of a lease as "key NAME" and "lock NAME OWNER".
func (m *reference) attached(id int64) (keys, holds []string) {
	for name, k := range m.keys {
		if k.lease == id {
			keys = append(keys, "key "+name)
		}
	}
	for name, l := range m.locks {
		for _, h := range l.holds {
			if h.lease == id {
				holds = append(holds, "lock "+name+" "+h.owner)
			}
		}
	}
	return keys, holds
}

func (m *reference) readLeases(r *request, got *resp.Reply) string {
	id := r.number("id")
	if _, lives := m.leases[id]; !lives && r.command != "lease scan" {
		return "nil"
	}
	keys, holds := m.attached(id)
	if r.command == "lease info" && r.has("NOCOUNTS") {
		return fmt.Sprintf("id %d ttl-ms %s", id, fieldText(got, "ttl-ms"))
	}
	if r.command == "lease info" {
		return fmt.Sprintf("id %d ttl-ms %s keys %d locks %d", id, fieldText(got, "ttl-ms"), len(keys), len(holds))
	}
	if len(got.Parts) != 2 {
		return "a cursor and a page"
	}
	var page, all []string
	complete, limit := false, len(got.Parts[1].Parts)
	if r.command == "lease names" {
		for _, name := range got.Parts[1].Parts {
			page = append(page, strings.TrimSpace(fieldText(name, "type")+" "+fieldText(name, "name")+" "+fieldText(name, "owner")))
		}
		all, complete = slices.Concat(keys, holds), !r.has("AFTER") && got.Parts[0].Nil()
		if r.has("LIMIT") {
			limit = int(r.number("count"))
		}
	} else {
		r.has("COUNT") // It is only a hint.
		page, complete = strings.Fields(plain(got.Parts[1])), got.Parts[0].Text == "0"
		for id := range m.leases {
			if text := fmt.Sprint(id); !r.has("MATCH") || strings.HasSuffix(text, strings.TrimPrefix(r.args["pattern"], "*")) {
				all = append(all, text)
			}
		}
	}
	slices.Sort(page)
	foreign := slices.ContainsFunc(page, func(name string) bool { return !slices.Contains(all, name) })
	if foreign || len(page) > limit || len(slices.Compact(slices.Clone(page))) < len(page) || complete && len(page) < len(all) {
		return fmt.Sprintf("a page of %.40q", all)
	}
	return plain(got)
}

// fieldText returns a field of a map as plain formats it, or "".
func fieldText(r *resp.Reply, name string) string {
	if field := r.Field(name); field != nil {
		return plain(field)
	}
	return ""
}

// predicts reports whether a reply is the predicted one.
func predicts(prediction string, got *resp.Reply) bool {
	if text, isError := strings.CutPrefix(prediction, "!"); isError {
		return strings.Contains(got.Err(), text)
	}
	return got.Err() == "" && plain(got) == prediction
}
