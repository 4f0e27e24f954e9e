package commands

import (
	"fmt"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/auth"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/stats"
)

// sessionAdmission counts a connection and its commands for its user, and enforces the user's limit on
// connections and the restrictions of a reserved place. It does nothing for a session of OpenLocal.
type sessionAdmission struct {
	s *Session // nil for a session of OpenLocal

	// user is nil while the connection is not logged in, or exceeds the limit of its user.
	user *stats.UserCounters
	// overLimit is set if the connection got its user without AUTH, and exceeds that user's limit. It
	// may still log in as another user.
	overLimit bool
	// identified is set once the client has presented a password or a certificate.
	identified bool

	// The commands that have not been added to user yet began at since, in the execution x.
	x        *execution
	since    time.Time
	commands int64
}

// open begins the admission of a client's connection.
func (a *sessionAdmission) open(s *Session) {
	a.s = s
	if e := a.certifiedUser(); e != nil {
		s.auth.setUser(e, true)
		a.identify(e)
	}
	a.reset()
}

// certifiedUser returns the first enabled user that the client's certificate names, or nil.
func (a *sessionAdmission) certifiedUser() *acl.Entry {
	names := a.s.Conn.CertificateUsers
	for _, name := range names {
		e := a.s.h.auth.Users.Get(name)
		user := e.User()
		if user != nil && user.Enabled() {
			return e
		}
	}
	if len(names) > 0 {
		name := command.QuoteArg([]byte(names[0]), 128)
		a.s.auth.logDenial(auth.Denial{Reason: "tls-cert", Context: "toplevel", User: name, Object: name})
	}
	return nil
}

// reset counts the connection for the user that it has got without AUTH.
func (a *sessionAdmission) reset() {
	if a.s == nil {
		return
	}
	a.leave()
	a.overLimit = a.s.auth.loggedIn && !a.join(a.s.auth.entry.Load())
}

// logIn admits a user whose password is correct. After an error, the connection closes.
func (a *sessionAdmission) logIn(e *acl.Entry) error {
	switch {
	case a.s == nil:
		return nil
	case a.inReservedPlace() && !a.s.h.isAdministrator(e):
		return resp.Error(a.refuseReserved())
	case !a.join(e):
		return resp.Error(a.refuseUser(e))
	}
	a.identify(e)
	return nil
}

func (a *sessionAdmission) identify(e *acl.Entry) {
	a.identified = true
	if place := a.s.Conn.Reserved; place != nil && a.s.h.isAdministrator(e) {
		place.LoggedIn()
	}
}

// admit returns the error with which the connection closes instead of running a command, or "".
func (a *sessionAdmission) admit(row *command.Row) string {
	s := a.s
	if s == nil || a.user != nil && s.Conn.Reserved == nil || row.Has("no_auth") {
		return ""
	}
	e, authenticated := s.auth.entry.Load(), s.auth.authenticated()
	if a.inReservedPlace() {
		if !authenticated || !s.h.isAdministrator(e) || !a.allowedInReservedPlace(row) {
			return a.refuseReserved()
		}
		if row.Has("admin") {
			s.Conn.Reserved.Administers()
		}
	}
	if authenticated && !a.join(e) {
		return a.refuseUser(e)
	}
	return ""
}

// inReservedPlace reports whether the connection still exceeds clients-max.
func (a *sessionAdmission) inReservedPlace() bool {
	conn := &a.s.Conn
	if conn.Reserved != nil && conn.Reserved.Promote() {
		conn.Reserved = nil
	}
	return conn.Reserved != nil
}

// allowedInReservedPlace reports whether an administrator may run a command above clients-max. Without a
// password every client is an administrator, and its PING must still show that the node is full.
func (a *sessionAdmission) allowedInReservedPlace(row *command.Row) bool {
	return row.Has("admin") || reachesNoData(row) && (a.identified || row.Name == "info" || row.Parent == "client")
}

func (a *sessionAdmission) refuseReserved() string {
	a.s.closing = true
	return a.s.Conn.Reserved.Reject()
}

// refuseUser returns an error that begins like that of clients-max, so that clients try another node.
func (a *sessionAdmission) refuseUser(e *acl.Entry) string {
	h := a.s.h
	a.s.closing = true
	name, limit := command.QuoteArg([]byte(e.Name()), 128), h.auth.ClientsMax(e)
	if total, report := h.Stats.Users.Of(e.Name()).Reject(h.Now()); report {
		h.log.Warn().Str("user", name).Int64("limit", limit).Int64("refused", total).
			Msg("refusing connections of a user at its limit; close unused connections or raise the limit with ACL SETLIMIT")
	}
	return fmt.Sprintf("ERR max number of clients reached for user '%s' (limit %d per node); close unused connections or raise the limit with ACL SETLIMIT",
		name, limit)
}

// join counts the connection for a user instead of its previous one, unless that exceeds the user's limit.
func (a *sessionAdmission) join(e *acl.Entry) bool {
	h := a.s.h
	user := h.Stats.Users.Of(e.Name())
	if user == a.user {
		return true
	}
	if !user.Connect(h.auth.ClientsMax(e)) {
		return false
	}
	a.leave()
	a.user, a.overLimit = user, false
	if count := a.s.Conn.CountBytes; count != nil {
		count(&user.BytesIn, &user.BytesOut)
	}
	return true
}

// leave stops counting the connection for its user.
func (a *sessionAdmission) leave() {
	a.record()
	if a.user == nil {
		return
	}
	a.user.Disconnect()
	a.user = nil
	if count := a.s.Conn.CountBytes; count != nil {
		count(nil, nil)
	}
}

// beginBatch starts the measurement of an execution's commands.
func (a *sessionAdmission) beginBatch(x *execution) { a.x, a.since = x, x.began }

// endBatch ends that measurement.
func (a *sessionAdmission) endBatch() {
	a.record()
	a.x = nil
}

// record adds the commands so far to the user. The execution's clock advances as its commands end.
func (a *sessionAdmission) record() {
	if a.x == nil {
		return
	}
	took := max(a.x.began.Sub(a.since), 0)
	if a.user != nil {
		a.user.Record(a.commands, took)
	}
	if a.s != nil {
		a.s.info.commands.Add(a.commands)
		a.s.info.commandTime.Add(int64(took))
	}
	a.commands, a.since = 0, a.x.began
}
