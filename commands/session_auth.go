package commands

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"kahuna/commands/command"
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
	loggedIn bool
	// unconfirmed is true if the session was opened under users that may be outdated; see session_unconfirmed.go.
	unconfirmed bool
	// deletingUsers is set during ACL DELUSER. It keeps this connection open until the reply is
	// sent, even if the session's own user is deleted.
	deletingUsers atomic.Bool
}

// These replies and the texts of permission errors match Redis.
const (
	errNoAuth      = "NOAUTH Authentication required."
	errNoAuthHello = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH " +
		"<user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
)

// checkACL checks a command line against user's rules. It also returns the index of the offending
// argument.
func checkACL(user *acl.User, row *command.Row, args [][]byte) (acl.Verdict, int) {
	var room [8]acl.Key
	r := row.ACLRequest(args, room[:])
	return user.Check(&r)
}

// deniedText describes a denial. It names the key or channel only if names is true, as for ACL
// DRYRUN.
func deniedText(user *acl.User, row *command.Row, why acl.Verdict, arg []byte, names bool) string {
	prefix := "User " + command.OneLine(user.Name()) + " has no permissions to "
	switch {
	case why == acl.ByCommand:
		return prefix + "run the '" + row.ACLName() + "' command"
	case why == acl.ByKey && names:
		return prefix + "access the '" + command.OneLine(string(arg)) + "' key"
	case why == acl.ByChannel && names:
		return prefix + "access the '" + command.OneLine(string(arg)) + "' channel"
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

// authenticate switches the session to user if password is correct. name names the command in
// the ACL log.
func (a *sessionAuth) authenticate(ctx context.Context, user string, password []byte, name string) error {
	e, err := a.s.h.auth.Authenticate(ctx, a.s.Conn.Remote, user, password, a.needsPassword(user))
	switch err {
	case nil:
		err = a.s.admission.logIn(e)
		if err == nil {
			a.setUser(e, true)
		}
	case auth.ErrWrongPass, auth.ErrThrottled:
		a.logDenial(auth.Denial{Reason: "auth", Context: a.logContext(), User: command.QuoteArg([]byte(user), 128), Object: name})
		a.s.audit.failedLogin(user, name, err)
	}
	return err
}

// needsPassword reports whether the client is refused as a user that has no password.
func (a *sessionAuth) needsPassword(user string) bool {
	return a.s.Conn.NeedsPassword && !slices.Contains(a.s.Conn.CertificateUsers, user)
}

// defaultIsOpen reports whether the default user admits the client without AUTH.
func (a *sessionAuth) defaultIsOpen() bool {
	return a.s.h.auth.Users.Default().User().Open() && !a.needsPassword(acl.Default)
}

// setUser switches the session to the user e.
func (a *sessionAuth) setUser(e *acl.Entry, known bool) {
	a.entry.Store(e)
	a.loggedIn = known
}

// resetUser switches to the default user, as for a new connection.
func (a *sessionAuth) resetUser() {
	a.setUser(a.s.h.auth.Users.Default(), a.defaultIsOpen())
	a.s.admission.reset()
}

// authenticated reports whether the session may use its user's permissions.
func (a *sessionAuth) authenticated() bool { return a.loggedIn || a.defaultIsOpen() }

// userName may be called from any goroutine.
func (a *sessionAuth) userName() string { return a.entry.Load().Name() }

// authorize returns the error reply if the session may not execute the command line, or "".
func (a *sessionAuth) authorize(row *command.Row, args [][]byte) string {
	user := a.entry.Load().User()
	switch {
	case user == nil: // the user was just deleted
		a.s.closing = true
		return errNoAuth
	case a.loggedIn && user.Unrestricted():
		return ""
	case !row.ACL.Always && !a.authenticated():
		return errNoAuth
	}
	why, at := checkACL(user, row, args)
	if why == acl.Allowed || a.probesForCluster(row, args) || namesOwnClient(row, args) {
		return ""
	}
	a.s.noteRefusal(row, args)
	if !a.s.Conn.Quiet {
		a.logPermissionDenied(why, a.logContext(), row, args, at)
	}
	return "NOPERM " + deniedText(user, row, why, args[at], false)
}

// probesForCluster reports whether a command is CONFIG GET databases on the main port, from a user that may run CLUSTER
// NODES. StackExchange.Redis takes a server that answers CLUSTER NODES for a Redis Cluster, unless it learns of several
// databases. That number is a constant, so the user may read it. On the cluster port, the library's guess is right.
func (a *sessionAuth) probesForCluster(row *command.Row, args [][]byte) bool {
	return !a.s.Conn.Cluster && len(args) == 3 && row.FullName() == "config|get" &&
		command.Lower(args[2]) == "databases" && a.mayRun("cluster|nodes")
}

// authorizeInScript returns the error for the script to raise if the user may not execute the
// command line.
func (a *sessionAuth) authorizeInScript(row *command.Row, args [][]byte) error {
	user := a.entry.Load().User()
	if user == nil {
		return resp.Error(errNoAuth)
	}
	if user.Unrestricted() {
		return nil
	}
	why, at := checkACL(user, row, args)
	if why == acl.Allowed {
		return nil
	}
	a.logPermissionDenied(why, "lua", row, args, at)
	return resp.Error("ERR ACL failure in script: " + deniedText(user, row, why, args[at], false))
}

// reauthorize returns the i-th queued request, or an error request if the user's permissions have
// changed and no longer allow it.
func (a *sessionAuth) reauthorize(q *multiQueue, i int) command.Request {
	user := a.entry.Load().User()
	if user == q.user && user != nil {
		return q.requests[i]
	}
	line := &q.lines[i]
	if user == nil {
		return command.Request{Err: errNoAuth}
	}
	why, at := checkACL(user, line.row, line.args)
	if why == acl.Allowed {
		return q.requests[i]
	}
	a.logPermissionDenied(why, "multi", line.row, line.args, at)
	return command.Request{Err: "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. " +
		"This command is no longer allowed for the following reason: " + changedReasons[why]}
}

// mayRun reports whether the user may run a command that has no keys, given by its full name.
func (a *sessionAuth) mayRun(command string) bool { return a.s.h.mayRun(a.entry.Load(), command) }

func (h *Handler) mayRun(e *acl.Entry, command string) bool {
	number, _ := h.auth.Catalog.Number(command)
	return e.User().Allows(&acl.Request{Command: number})
}

// maySubscribe reports whether the user may receive messages for a channel or pattern. Any
// goroutine may call it.
func (a *sessionAuth) maySubscribe(name []byte, pattern bool) bool {
	return a.entry.Load().User().Allows(&acl.Request{Always: true, Channels: []acl.Channel{{Name: name, Pattern: pattern}}})
}

// maySeeCommandsOf reports whether the user may see the arguments of another's commands, which can be any name or value.
// Any goroutine may call it.
func (a *sessionAuth) maySeeCommandsOf(sender *acl.Entry) bool {
	own := a.entry.Load()
	return own == sender || own.User().MayReadAll(nil)
}

// permittedKeys returns the keys for which the user has any permission. Any goroutine may call it.
func (a *sessionAuth) permittedKeys(keys []string) (some []string) {
	user := a.entry.Load().User()
	if user != nil && user.Unrestricted() {
		return keys
	}
	for _, key := range keys {
		if user.Allows(&acl.Request{Always: true, Keys: []acl.Key{{Name: []byte(key)}}}) {
			some = append(some, key)
		}
	}
	return some
}

func (a *sessionAuth) logPermissionDenied(why acl.Verdict, context string, row *command.Row, args [][]byte, at int) {
	d := auth.Denial{Context: context, User: a.userName(), Object: row.ACLName()}
	d.Reason = [...]string{acl.ByCommand: "command", acl.ByKey: "key", acl.ByChannel: "channel"}[why]
	if why != acl.ByCommand {
		d.Object = string(args[at][:min(len(args[at]), a.s.h.Limits.NameBytes)])
	}
	a.logDenial(d)
	a.s.audit.denied(row, args)
}

// logContext returns the context in the ACL log of a command outside a script.
func (a *sessionAuth) logContext() string {
	if a.s.txn.multi != nil {
		return "multi"
	}
	return "toplevel"
}

func (a *sessionAuth) logDenial(d auth.Denial) {
	if a.s.decline() {
		return
	}
	now := a.s.h.Now()
	d.First, d.Last, d.Client = now, now, strings.TrimSuffix(a.s.info.line(false), "\n")
	a.s.h.auth.Log.Add(d)
}
