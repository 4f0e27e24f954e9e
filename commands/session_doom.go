package commands

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"kahuna/commands/command"
	"kahuna/internal/redis/script"
	"kahuna/txn/coord"
)

// Every error reply inside BEGIN dooms the transaction, unless that is READONLY. Otherwise COMMIT, which a client may
// have sent already, would apply the other commands without the failed one.
//
// The error's type decides only whether the client is told to try again. The type of the server's own errors is their
// code, which command.ErrorText derives from the Go error. A script chooses the whole text of its errors, so they have
// one type, whatever they begin with.

// missingScriptsMax bounds the calls that a transaction remembers after NOSCRIPT.
const missingScriptsMax = 10_000

// causeBytesMax bounds the part of a failed command's reply that the later replies repeat.
const causeBytesMax = 1024

// scriptCall is the digest of a script and its arguments. It is the same for EVAL and EVALSHA.
type scriptCall [sha256.Size]byte

// noteError observes an error that the session writes. Within a step, the error may yet be discarded, or be one element
// of a script's reply, so noteStep judges the final reply instead.
func (t *sessionTxn) noteError(reply string) {
	if !t.inStep {
		t.doom(doomedReply(reply))
	}
}

// noteStep observes the reply to a command that runInteractive has executed. err is nil if the command wrote the reply itself.
func (t *sessionTxn) noteStep(row *command.Row, args [][]byte, reply []byte, err error) {
	runsScript := row.Group == "scripting" && row.NumKeysAt > 0
	line, _, _ := bytes.Cut(reply[:min(len(reply), causeBytesMax)], []byte("\r"))
	text, failed := bytes.CutPrefix(line, []byte("-"))
	switch {
	case !failed:
		if runsScript && len(t.missingScripts) > 0 {
			delete(t.missingScripts, scriptCallOf(row, args))
		}
	case runsScript && err == nil:
		t.doom(rolledBackReply(string(text)))
	case errors.Is(err, script.ErrNoScript) && !t.readOnly && len(t.missingScripts) < missingScriptsMax:
		// A library now sends the script and repeats the call. Only COMMIT fails if it does not.
		if t.missingScripts == nil {
			t.missingScripts = map[scriptCall]struct{}{}
		}
		t.missingScripts[scriptCallOf(row, args)] = struct{}{}
	case errors.Is(err, coord.ErrTimedOut): // The transaction has ended, and the reply says so.
		t.doom(string(text))
	default:
		t.doom(doomedReply(string(text)))
	}
}

// scriptCallOf identifies a call of the EVAL family. It covers the arguments, because another client can load the script
// between two pipelined calls. The second call is then no repetition of the first.
func scriptCallOf(row *command.Row, args [][]byte) scriptCall {
	sha := command.Lower(args[1])
	if !strings.HasPrefix(row.Name, "evalsha") {
		sha = script.SHA(string(args[1]))
	}
	return sha256.Sum256(fmt.Appendf(nil, "%q %q", sha, args[2:]))
}

// doom keeps an interactive transaction that may write from committing. Its further commands get this reply.
func (t *sessionTxn) doom(reply string) {
	if t.interactive != nil && !t.readOnly {
		t.doomed = cmp.Or(t.doomed, reply)
	}
}

// commitRefusal returns the reply to a COMMIT that must not commit, or "".
func (t *sessionTxn) commitRefusal() string {
	switch {
	case t.doomed != "":
		return t.doomed
	case t.s.inDoubt:
		return errAfterUncertain
	case len(t.missingScripts) > 0:
		return rolledBackReply("EVALSHA returned NOSCRIPT, and the script has not run with the same arguments since")
	}
	return ""
}

// doomedReply returns the reply to the later commands of a transaction that one of the server's own errors has doomed.
func doomedReply(cause string) string {
	return cmp.Or(conflictReply(cause), rolledBackReply(cause))
}

// conflictReply is like doomedReply if a repetition of the transaction can succeed. Otherwise it returns "".
func conflictReply(cause string) string {
	switch code, _, _ := strings.Cut(cause, " "); code {
	case "CONFLICT":
		return cause
	case "TRYAGAIN", "CLUSTERDOWN", "UNCERTAIN", "LOADING":
		return "CONFLICT a command of the transaction has failed with " + code + "; the transaction was rolled back, run it again from BEGIN"
	}
	return ""
}

// rolledBackReply is like doomedReply, for an error that a repetition of the transaction would meet again.
func rolledBackReply(cause string) string {
	return "ERR " + coord.ErrRolledBack.Error() + ", because one of its commands has failed: " + strings.TrimPrefix(cause, "ERR ")
}

// endDoomed rolls a doomed transaction back, so that other clients need not wait for its pessimistic locks.
func (t *sessionTxn) endDoomed() {
	if t.doomed != "" && t.interactive != nil {
		t.interactive.Rollback()
	}
}
