package command

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/script"
	"kahuna/internal/state/collection"
	"kahuna/locks"
	"kahuna/txn/commit"
	"kahuna/txn/coord"
)

// Fixed error replies. Those that Redis also has match it exactly.
const (
	ErrSyntax       = "ERR syntax error"
	ErrNotInteger   = "ERR value is not an integer or out of range"
	ErrNotFloat     = "ERR value is not a valid float"
	ErrNotPositive  = "ERR value is out of range, must be positive"
	ErrNoSuchKey    = "ERR no such key"
	ErrDBIndex      = "ERR DB index is out of range"
	ErrCursor       = "ERR invalid cursor"
	errNameEmpty    = "ERR name is empty"
	errKeysMinus    = "ERR Number of keys can't be negative"
	errKeysMany     = "ERR Number of keys can't be greater than number of args"
	errCountMin     = ErrOutOfRange + ", value must between -9223372036854775807 and 9223372036854775807"
	errKeysNone     = "ERR The command has no key arguments"
	errKeysArity    = "ERR Invalid number of arguments specified for command"
	errKeysCommand  = "ERR Invalid command specified"
	errHistoryLarge = "ERR the key's history is too large for one reply (use COUNT)"
	ErrTimeoutFloat = "ERR timeout is not a float or out of range"
	ErrTimeoutMinus = "ERR timeout is negative"
	ErrOutOfRange   = "ERR value is out of range"
)

// StatusText maps the status of an operation to its error reply. {name} stands for the operation's
// key and {limit} for the maximum value size.
var StatusText = map[op.Status]string{
	op.WrongType:      "WRONGTYPE Operation against a key holding the wrong kind of value",
	op.NotInteger:     ErrNotInteger,
	op.NotFloat:       ErrNotFloat,
	op.Overflow:       "ERR increment or decrement would overflow",
	op.NotFinite:      "ERR increment would produce NaN or Infinity",
	op.TooLarge:       "ERR value too large (limit {limit} bytes)",
	op.Exists:         "ERR sequence '{name}' exists with different settings",
	op.NotFound:       "ERR sequence '{name}' does not exist",
	op.Exhausted:      "ERR sequence '{name}' is exhausted",
	op.IdemMismatch:   "ERR this IDEM key was already used with a different COUNT",
	op.WrongDirection: "ERR the value would move sequence '{name}' backwards and repeat values; use FORCE to allow this",
	op.OutOfBounds:    "ERR the value is outside the MIN and MAX of sequence '{name}'; see SEQGET",
	op.Mismatch:       "ERR lock '{name}' is held with a different PERMITS count; see LOCKINFO",
	op.Collected:      "ERR the requested version was collected: it is older than the retained history or was written with NOREV",
	op.Unsupported:    "ERR this command is not supported inside a transaction",
	op.LeaseEnded:     "ERR lease {name} has ended or does not exist; grant a new one with LEASE GRANT",
	op.NotHeld:        "NOTHELD lock '{name}' is not held by token {token}; nothing was changed, acquire the lock again",
	op.LeaseDenied:    "NOPERM lease {name} belongs to another user",
	op.LeaseFull:      "ERR lease {name} already has " + Itoa(op.LeaseNamesMax) + " keys and locks; use another lease",
	op.BadSettings:    "ERR START must be between MIN and MAX, and STEP must not be 0",
	op.CollectionFull: "ERR collection '{name}' is too large (limit " + strconv.Itoa(collection.BytesMax) +
		" bytes); remove elements or use several keys",
	op.ReadLimit: "ERR the command reads too much of collection '{name}' (limit " + strconv.Itoa(collection.ReadBytesMax) +
		" bytes); read it in parts",
}

type kindStatus struct {
	kind   op.Kind
	status op.Status
}

// kindStatusText overrides StatusText for some kinds of operation.
var kindStatusText = map[kindStatus]string{
	{op.KindHistory, op.TooLarge}:           errHistoryLarge,
	{op.KindHistoryBefore, op.TooLarge}:     errHistoryLarge,
	{op.KindHashIncr, op.NotInteger}:        "ERR hash value is not an integer",
	{op.KindHashIncrFloat, op.NotFloat}:     "ERR hash value is not a float",
	{op.KindListSet, op.NotFound}:           ErrNoSuchKey,
	{op.KindListSet, op.OutOfBounds}:        "ERR index out of range",
	{op.KindSortedAdd, op.NotFinite}:        "ERR resulting score is not a number (NaN)",
	{op.KindStreamAdd, op.IDTooLow}:         "ERR The ID specified in XADD is equal or smaller than the target stream top item",
	{op.KindStreamAdd, op.Exhausted}:        "ERR The stream has exhausted the last possible ID, unable to add more items",
	{op.KindStreamSetID, op.IDTooLow}:       "ERR The ID specified in XSETID is smaller than the target stream top item",
	{op.KindStreamSetID, op.IDBelowDeleted}: "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id",
	{op.KindStreamSetID, op.OutOfBounds}:    "ERR The entries_added specified in XSETID is smaller than the target stream length",
	{op.KindGroupCreate, op.Exists}:         "BUSYGROUP Consumer Group name already exists",
}

// statusCause maps the statuses that abort the surrounding transaction to errors. The Backend
// normally retries conflicts and retryable rejections, so these are a fallback. Except for Unknown,
// they mean that nothing was changed.
var statusCause = map[op.Status]error{
	op.Moved:     fmt.Errorf("%w: the partition is being moved, split or merged", router.ErrTryAgain),
	op.Blocked:   fmt.Errorf("%w: the key is locked by an uncommitted transaction", router.ErrTryAgain),
	op.Again:     fmt.Errorf("%w: the leader is changing", router.ErrTryAgain),
	op.Barred:    fmt.Errorf("%w: the owner has sent UNLOCK for the lock in the meantime", router.ErrTryAgain),
	op.Oversized: fmt.Errorf("%w: the operation does not fit into one log entry", router.ErrTryAgain),
	op.Conflict:  coord.ErrConflict,
	op.Aborted:   coord.ErrConflict,
	op.Unknown:   fmt.Errorf("%w: the write was retried, and the result of the first attempt is no longer known", router.ErrUncertain),
}

// errorPrefix maps the errors of lower layers to reply prefixes.
var errorPrefix = []struct {
	err    error
	prefix string
}{
	{coord.ErrContended, "TRYAGAIN "},
	{coord.ErrConflict, "CONFLICT "},
	{coord.ErrTooMany, "TRYAGAIN "},
	{coord.ErrTimedOut, "ERR "},
	{coord.ErrRolledBack, "ERR "},
	{coord.ErrReadOnly, "ERR "},
	{router.ErrUncertain, "UNCERTAIN "},
	{router.ErrTryAgain, "TRYAGAIN "},
	{router.ErrClusterDown, "CLUSTERDOWN "},
	{router.ErrTooLarge, "ERR "},
	{router.ErrFuture, "ERR "},
	{op.ErrClusterVersion, "ERR "},
	{gc.ErrCollected, "ERR "},
	{gc.ErrTooManyHolds, "ERR "},
	{gc.ErrNotHolder, "NOPERM "},
	{router.ErrFault, "ERR "},
	{operator.ErrRefused, "ERR "},
	{backup.ErrFile, "ERR "},
	{script.ErrLimit, "ERR script stopped, nothing was changed: "},
}

// ErrorText returns the reply for err. An unrecognized error becomes UNCERTAIN, because only the
// errors in errorPrefix are known to have changed nothing.
func ErrorText(err error) string {
	if user, ok := errors.AsType[resp.Error](err); ok {
		return string(user)
	}
	if ended, ok := errors.AsType[*coord.NotHeldError](err); ok {
		return string(NotHeld(ended.Assertion))
	}
	for _, row := range errorPrefix {
		if errors.Is(err, row.err) {
			text := row.prefix + OneLine(stripPackageNames(strings.TrimPrefix(err.Error(), row.err.Error()+": ")))
			switch row.err {
			case coord.ErrConflict:
				text = row.prefix + conflictText(err) + "; the transaction was rolled back, run it again from BEGIN"
			case router.ErrClusterDown:
				text += router.Unchanged + ", retry later or on another node"
			case router.ErrUncertain:
				text = withoutPromise(text)
			}
			return text
		}
	}
	return "UNCERTAIN " + OneLine(stripPackageNames(withoutPromise(err.Error())))
}

// conflictNouns has the word for a name in each space that clients know. A page has the name of its key.
var conflictNouns = map[op.Space]string{op.SpaceKey: "key", op.SpacePage: "key", op.SpaceLock: "lock", op.SpaceSeq: "sequence"}

// conflictText describes the cause of a conflict.
func conflictText(err error) string {
	e, ok := errors.AsType[*commit.ConflictError](err)
	switch {
	case !ok:
		return coord.ErrConflict.Error()
	case len(e.Names) == 0 || conflictNouns[e.Names[0].Space] == "":
		return "something that the transaction has read " + string(e.Cause)
	}
	return fmt.Sprintf("%s '%s' %s", conflictNouns[e.Names[0].Space], QuoteArg(e.Names[0].Key, 128), e.Cause)
}

// withoutPromise removes from the text of an uncertain error what a joined error has said about its own call.
func withoutPromise(text string) string { return strings.ReplaceAll(text, router.Unchanged, "") }

// packageNames lists the prefixes of internal errors. They help in logs but mean nothing to
// clients.
var packageNames = []string{
	"cluster", "node", "router", "tso", "meta", "partition", "placement", "raftgroup", "wal", "rpc", "transport",
	"fsm", "txn", "coord", "lessor", "mvcc", "storage",
}

// stripPackageNames removes the package prefixes from an error text.
func stripPackageNames(text string) string {
	for _, name := range packageNames {
		text = strings.TrimPrefix(text, name+": ")
		text = strings.ReplaceAll(text, ": "+name+": ", ": ")
	}
	return text
}

// StatusError returns the error for an operation whose status is not OK.
func (l *Limits) StatusError(s op.Status, o op.Op) error {
	if cause, ok := statusCause[s]; ok {
		return cause
	}
	if held, ok := o.(*op.LockHeld); ok && s == op.NotHeld {
		return NotHeld(held)
	}
	if _, lock := o.(*op.LockAcquire); lock && s == op.TooLarge {
		return resp.Error("ERR lock '" + QuoteArg(o.Target().Key, 128) + "' has too many holders")
	}
	if s == op.TooLarge && (o.Kind() == op.KindLockInfo || o.Kind() == op.KindLockInfoAt || o.Kind() == op.KindLockHistory) {
		return resp.Error(fmt.Sprintf("ERR lock '%s' has too many holders to list (limit %d bytes); LOCKEXTEND checks a single holder",
			QuoteArg(o.Target().Key, 128), locks.InfoBytesMax))
	}
	if lock, ok := o.(*op.LockAcquire); ok && s == op.Mismatch {
		return mismatchError(lock)
	}
	if s == op.Mismatch && o.Target().Space == op.SpaceLease {
		return resp.Error("ERR lease " + string(o.Target().Key) + " has another holder, which has adopted or bound it; stop using it")
	}
	if s == op.Exists && (o.Kind() == op.KindLock || o.Kind() == op.KindLockRenew) {
		return resp.Error("ERR the owner already holds lock '" + QuoteArg(o.Target().Key, 128) + "' with another token; see LOCKINFO")
	}
	if dump, ok := o.(*op.Dump); ok && s == op.ReadLimit {
		return resp.Error(fmt.Sprintf("ERR collection '%s' is too large to copy or rename (limit %d bytes); raise transaction-bytes-max",
			QuoteArg(op.ClientName(dump.Key), 128), dump.MaxBytes))
	}
	if s == op.ReadLimit && o.ReadOnly() && l.ReplyBytes < collection.ReadBytesMax {
		return ReplyTooLarge(l.ReplyBytes)
	}
	if get, ok := o.(*op.HashGet); ok && s == op.TooLarge {
		return ReplyTooLarge(int(get.MaxBytes))
	}
	if text := sequenceError(s, o); text != "" {
		return text
	}
	text := cmp.Or(kindStatusText[kindStatus{o.Kind(), s}], missingStreamText(s, o))
	if text != "" {
		return resp.Error(text)
	}
	text, ok := StatusText[s]
	if !ok {
		return resp.Error(fmt.Sprintf("ERR unknown result status %d; check whether other nodes run a newer version", s))
	}
	if strings.IndexByte(text, '{') < 0 {
		return resp.Error(text)
	}
	r := strings.NewReplacer("{name}", QuoteArg(o.Target().Key, 128), "{limit}", strconv.Itoa(l.ValueBytes))
	return resp.Error(r.Replace(text))
}

// NotHeld returns the error of a failed assertion.
func NotHeld(o *op.LockHeld) resp.Error {
	r := strings.NewReplacer("{name}", QuoteArg(o.Name, 128), "{token}", strconv.FormatUint(uint64(o.Token), 10))
	return resp.Error(r.Replace(StatusText[op.NotHeld]))
}

// mismatchError returns the error for a request whose number of permits is not that of the holders.
func mismatchError(o *op.LockAcquire) resp.Error {
	name := QuoteArg(o.Name, 128)
	switch {
	case o.Shared:
		return resp.Error("ERR lock '" + name + "' is held as a semaphore and cannot be acquired as SHARED; pass the PERMITS count that LOCKINFO shows")
	case o.Permits == 0:
		return resp.Error("ERR lock '" + name + "' is held as a semaphore; pass the PERMITS count that LOCKINFO shows")
	}
	return resp.Error(fmt.Sprintf("ERR lock '%s' is held with a PERMITS count other than the requested %d; see LOCKINFO", name, o.Permits))
}

// TooLarge returns the error text, without a prefix, for something that exceeds its size limit.
func TooLarge(what string, limitBytes int) string {
	return what + " too large (limit " + strconv.Itoa(limitBytes) + " bytes)"
}

// ReplyTooLarge returns the error for a reply that exceeds Limits.ReplyBytes.
func ReplyTooLarge(limitBytes int) resp.Error {
	return resp.Error("ERR " + TooLarge("reply", limitBytes) + "; read less at once or raise reply-bytes-max")
}

func wrongArity(name string) string {
	return "ERR wrong number of arguments for '" + name + "' command"
}

// unknownCommand returns Redis's error, which quotes the start of the name and of the arguments.
func unknownCommand(args [][]byte) string {
	var b strings.Builder
	for _, a := range args[1:] {
		if b.Len() >= 128 {
			break
		}
		b.WriteString("'" + QuoteArg(a, 128-b.Len()) + "' ")
	}
	return "ERR unknown command '" + QuoteArg(args[0], 128) + "', with args beginning with: " + b.String()
}

func unknownSubcommand(container string, sub []byte) string {
	return "ERR unknown subcommand '" + QuoteArg(sub, 128) + "'. Try " + strings.ToUpper(container) + " HELP."
}

// QuoteArg returns at most n bytes of client input, made safe for an error line.
func QuoteArg(b []byte, n int) string {
	b = op.ClientName(b)
	return OneLine(string(b[:min(len(b), max(n, 0))]))
}

// OneLine replaces CR and LF with spaces.
func OneLine(s string) string { return lineEndsToSpaces.Replace(s) }

var lineEndsToSpaces = strings.NewReplacer("\r", " ", "\n", " ")
