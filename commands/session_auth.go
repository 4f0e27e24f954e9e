package commands

import (
	"context"
	"strings"
	"sync/atomic"

	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/auth"
	"kahuna/internal/redis/resp"
)

// sessionAuth is the identity of a session and the checks of its permissions.
type sessionAuth struct {
	s *Session
	// entry refers to the user's entry and not to a copy of the user, so a change of permissions
	// applies from the next command on.
	entry atomic.Pointer[acl.Entry]
	// loggedIn is true if the client gave the user's password, or needed none.
	known bool
	// deletingUsers is set during ACL DELUSER. It keeps this connection open until the reply is
	// sent, even if the session's own user is deleted.
	dismissing atomic.Bool
}

// errNoAuth and the texts of denials are Redis's.
const (
	errNoAuth      = "NOAUTH Authentication required."
	errNoAuthHello = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
)

// check asks the user for a command line.
func check(user *acl.User, row *Command, args [][]byte) (acl.Denied, int) {
	var room [8]acl.Key
	r := row.asked(args, room[:])
	return user.Check(&r)
}

// deniedText says what a user may not do. Names are told only where an administrator asks.
func deniedText(user *acl.User, row *Command, why acl.Denied, arg []byte, names bool) string {
	who := "User " + oneLine(user.Name()) + " has no permissions to "
	switch {
	case why == acl.ByCommand:
		return who + "run the '" + row.fullName() + "' command"
	case why == acl.ByKey && names:
		return who + "access the '" + oneLine(string(arg)) + "' key"
	case why == acl.ByChannel && names:
		return who + "access the '" + oneLine(string(arg)) + "' channel"
	case why == acl.ByKey:
		return "No permissions to access a key"
	}
	return "No permissions to access a channel"
}

var changedReasons = [...]string{
	acl.ByCommand: "no permission to execute the command or subcommand",
	acl.ByKey:     "no permission to touch the specified keys",
	acl.ByChannel: "no permission to access one of the channels used as arguments to the command",
}

// authenticate switches the session to user if password is correct. command names the command in
// the ACL log.
func (a *sessionAuth) authenticate(ctx context.Context, user string, password []byte, command string) error {
	e, err := a.s.h.auth.Authenticate(ctx, a.s.conn.Remote, user, password)
	switch err {
	case nil:
		a.become(e, true)
	case auth.ErrWrongPass, auth.ErrThrottled:
		a.noteFailedAuth(user, command)
	}
	return err
}

// become makes the session a user's. known tells that the client may be that user.
func (a *sessionAuth) become(e *acl.Entry, known bool) {
	a.entry.Store(e)
	a.known = known
}

// becomeDefault is how every session begins, and what RESET does.
func (a *sessionAuth) becomeDefault() {
	e := a.s.h.auth.Users.Default()
	a.become(e, e.User().Open())
}

// authenticated tells whether the session may do what its user may do.
func (a *sessionAuth) authenticated() bool {
	return a.known || a.s.h.auth.Users.Default().User().Open()
}

// userName is the name of the user. Any goroutine may call it.
func (a *sessionAuth) userName() string { return a.entry.Load().Name() }

// admit tells why a command line may not be executed; empty: it may.
func (a *sessionAuth) admit(row *Command, args [][]byte) string {
	user := a.entry.Load().User()
	if a.known && user != nil && user.Unrestricted() {
		return ""
	}
	return a.judge(user, row, args)
}

func (a *sessionAuth) judge(user *acl.User, row *Command, args [][]byte) string {
	switch {
	case user == nil: // it was deleted a moment ago
		a.s.closing = true
		return errNoAuth
	case !row.access.always && !a.authenticated():
		return errNoAuth
	}
	why, at := check(user, row, args)
	if why == acl.Nothing {
		return ""
	}
	context := "toplevel"
	if a.s.txn.multi != nil {
		context = "multi"
	}
	a.noteDenial(why, context, row, args[at])
	return "NOPERM " + deniedText(user, row, why, args[at], false)
}

// Allowed tells whether the session's user may execute a command line in a script. The error is the script's to raise.
func (a *sessionAuth) Allowed(row *Command, args [][]byte) error {
	user := a.entry.Load().User()
	if user == nil {
		return resp.Error(errNoAuth)
	}
	if user.Unrestricted() {
		return nil
	}
	why, at := check(user, row, args)
	if why == acl.Nothing {
		return nil
	}
	a.noteDenial(why, "lua", row, args[at])
	return resp.Error("ERR ACL failure in script: " + deniedText(user, row, why, args[at], false))
}

// recheck judges a queued command again, if the user's rights are not those of when it was queued, and gives what is to be
// executed in its place.
func (a *sessionAuth) recheck(q *queue, i int) request {
	user := a.entry.Load().User()
	if user == q.user && user != nil {
		return q.requests[i]
	}
	line := &q.lines[i]
	if user == nil {
		return request{err: errNoAuth}
	}
	why, at := check(user, line.row, line.args)
	if why == acl.Nothing {
		return q.requests[i]
	}
	a.noteDenial(why, "multi", line.row, line.args[at])
	return request{err: "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. " +
		"This command is no longer allowed for the following reason: " + changedReasons[why]}
}

// mayHear tells whether the session's user may listen to a channel, or to a pattern. Any goroutine may call it.
func (a *sessionAuth) mayHear(name []byte, pattern bool) bool {
	user := a.entry.Load().User()
	if user == nil || user.Unrestricted() {
		return user != nil
	}
	why, _ := user.Check(&acl.Request{Always: true, Channels: []acl.Channel{{Name: name, Pattern: pattern}}})
	return why == acl.Nothing
}

// mayTouch are those keys to which the session's user has any right. Any goroutine may call it.
func (a *sessionAuth) mayTouch(keys []string) (some []string) {
	user := a.entry.Load().User()
	switch {
	case user == nil: // it was deleted a moment ago
		return nil
	case user.Unrestricted():
		return keys
	}
	for _, key := range keys {
		if why, _ := user.Check(&acl.Request{Always: true, Keys: []acl.Key{{Name: []byte(key)}}}); why == acl.Nothing {
			some = append(some, key)
		}
	}
	return some
}

func (a *sessionAuth) noteDenial(why acl.Denied, context string, row *Command, arg []byte) {
	d := auth.Denial{Context: context, User: a.userName(), Object: row.fullName()}
	d.Reason = [...]string{acl.ByCommand: "command", acl.ByKey: "key", acl.ByChannel: "channel"}[why]
	if why != acl.ByCommand {
		d.Object = string(arg[:min(len(arg), a.s.h.limits.NameBytes)])
	}
	a.logDenial(d)
}

// noteFailedAuth says that somebody did not know the password of a user, or named one that there is not.
func (a *sessionAuth) noteFailedAuth(user, command string) {
	context := "toplevel"
	if a.s.txn.multi != nil {
		context = "multi"
	}
	a.logDenial(auth.Denial{Reason: "auth", Context: context, User: shown([]byte(user), 128), Object: command})
}

func (a *sessionAuth) logDenial(d auth.Denial) {
	now := a.s.h.now()
	d.First, d.Last, d.Client = now, now, strings.TrimSuffix(a.s.info.line(), "\n")
	a.s.h.auth.Log.Add(d)
}
