package commands

import (
	"regexp"
	"strings"

	"kahuna/txn/coord"
)

// A command that is refused inside BEGIN dooms the transaction. Otherwise COMMIT, which a client may have sent already,
// would apply the other commands without it. An error about the data leaves the transaction open, as in MULTI.

var (
	// transientError matches the replies after which a repetition of the transaction can succeed.
	transientError = regexp.MustCompile(`^(TRYAGAIN|CLUSTERDOWN|UNCERTAIN|LOADING) `)
	// refusalError matches the other replies that concern a permission, a size or the state of the cluster.
	refusalError = regexp.MustCompile(`^(NOPERM|NOAUTH) |^ERR (ACL failure|script stopped|cluster time is ahead|the transaction is too large|` +
		`the key's history is too large|lock '.*' has too many holders|.*(\(limit \d|insufficient ACL permissions|requires cluster version \d))`)
)

// noteError dooms the interactive transaction if an error reply is a refusal.
func (t *sessionTxn) noteError(reply string) {
	if t.interactive != nil && (transientError.MatchString(reply) || refusalError.MatchString(reply)) {
		t.doom(reply)
	}
}

// doom keeps an interactive transaction that may write from committing, because of a command with this reply.
func (t *sessionTxn) doom(reply string) {
	if t.interactive != nil && !t.readOnly && t.doomed == "" {
		t.doomed = doomedReply(reply)
	}
}

// doomedReply returns the reply to the later commands of a transaction that an error has doomed.
func doomedReply(cause string) string {
	if transientError.MatchString(cause) {
		kind, _, _ := strings.Cut(cause, " ")
		return "CONFLICT a command of the transaction has failed with " + kind + "; the transaction was rolled back, run it again from BEGIN"
	}
	return "ERR " + coord.ErrRolledBack.Error() + ", because one of its commands was refused: " + strings.TrimPrefix(cause, "ERR ")
}

// endDoomed rolls a doomed transaction back, so that other clients need not wait for its pessimistic locks.
func (t *sessionTxn) endDoomed() {
	if t.doomed != "" && t.interactive != nil {
		t.interactive.Rollback()
	}
}
