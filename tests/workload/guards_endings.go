package workload

import (
	"fmt"
	"slices"
	"time"
)

// guardEnding is a change that makes some preconditions of a tenure false, or deletes its attachments.
type guardEnding struct {
	name string
	// do reports whether the change was acknowledged.
	do      func(x *Guards, c *Client, t *tenure) bool
	ofLease bool // It changes the lease, and the hold is attached to that unless bare is set.
	bare    bool // as in tenure
	shared  bool // The lock has a second holder.
	expires bool // The TTL is brief.
	quiet   bool // The tenure's client does not write during the change.
}

var guardEndings = []guardEnding{
	{name: "UNLOCK", do: endAlone(unlock)},
	{name: "LEASE REVOKE", ofLease: true, do: endAlone(revoke)},
	{name: "LOCKBREAK of one owner", shared: true, do: endAlone(func(t *tenure) []string { return command("LOCKBREAK", t.lock, t.owner) })},
	{name: "LEASE ADOPT", ofLease: true, do: (*Guards).adopt},
	{name: "LOCKBREAK of all owners", shared: true, do: endAlone(func(t *tenure) []string { return command("LOCKBREAK", t.lock) })},
	{name: "pruning", ofLease: true, quiet: true, do: (*Guards).prune},
	{name: "REPLACE", do: endAlone(replace)},
	{name: "expiry of the lease", ofLease: true, expires: true, do: (*Guards).awaitExpiry},
	{name: "REPLACE before a waiter", do: (*Guards).replaceBeforeWaiter},
	{name: "LEASE REVOKE without names", ofLease: true, bare: true, do: endAlone(revoke)},
	{name: "LOCKEXTEND", do: (*Guards).shorten},
	{name: "a change of the mode", do: endAlone(func(t *tenure) []string { return command("LOCK", t.lock, t.owner, longMilli, "SHARED") })},
	{name: "expiry of the hold", expires: true, do: (*Guards).awaitExpiry},
	{name: "UNLOCK in MULTI", do: endIn(Exec, unlock, false)},
	{name: "UNLOCK in MULTI across partitions", do: endIn(Exec, unlock, true)},
	{name: "LEASE REVOKE in MULTI", ofLease: true, do: endIn(Exec, revoke, true)},
	{name: "UNLOCK in a script", do: endIn(Script, unlock, false)},
	{name: "UNLOCK in a script across partitions", do: endIn(Script, unlock, true)},
	{name: "LEASE REVOKE in a script", ofLease: true, do: endIn(Script, revoke, true)},
	{name: "UNLOCK in BEGIN", do: endIn(Optimistic, unlock, true)},
	{name: "LEASE REVOKE in BEGIN", ofLease: true, quiet: true, do: endIn(Pessimistic, revoke, true)},
}

func unlock(t *tenure) []string { return command("UNLOCK", t.lock, t.owner) }

func revoke(t *tenure) []string { return command("LEASE", "REVOKE", t.lease) }

func replace(t *tenure) []string {
	return command("LOCK", t.lock, t.owner, longMilli, "REPLACE", t.token)
}

func succeeds(c *Client, commands ...[]string) bool {
	_, end := attempt(c, commands...)
	return end == Acked
}

func endAlone(ending func(*tenure) []string) func(*Guards, *Client, *tenure) bool {
	return func(_ *Guards, c *Client, t *tenure) bool { return succeeds(c, ending(t)) }
}

// endingScript sets its keys and runs its arguments as a command.
const endingScript = "for _, key in ipairs(KEYS) do redis.call('SET', key, 'v') end return redis.call(unpack(ARGV))"

// endIn ends a tenure in a transaction that also writes two keys, either of the lock's partition or of any.
func endIn(mode TxnMode, ending func(*tenure) []string, spread bool) func(*Guards, *Client, *tenure) bool {
	return func(_ *Guards, c *Client, t *tenure) bool {
		prefix := "{" + t.lock + "}"
		if spread {
			prefix = "elsewhere"
		}
		a, b := c.Unique(prefix), c.Unique(prefix)
		body := [][]string{command("SET", a, "v"), ending(t), command("SET", b, "v")}
		switch mode {
		case Exec:
			return succeeds(c, slices.Concat([][]string{{"MULTI"}}, body, [][]string{{"EXEC"}})...)
		case Script:
			return succeeds(c, append(command("EVAL", endingScript, 2, a, b), ending(t)...))
		}
		_, _, end := c.conn().interactive(mode, body, c.Rng)
		return end == Acked
	}
}

// shorten gives the hold a TTL of a few milliseconds, and waits for its expiry.
func (x *Guards) shorten(c *Client, t *tenure) bool {
	return succeeds(c, command("LOCKEXTEND", t.lock, t.owner, 1+c.Rng.IntN(40))) && x.awaitExpiry(c, t)
}

func (x *Guards) awaitExpiry(c *Client, t *tenure) bool {
	for range 50 {
		if r, ok := c.call("LOCKINFO", t.lock); ok && r.Nil() {
			return true
		}
		<-time.After(30 * time.Millisecond)
	}
	return false
}

// replaceBeforeWaiter replaces the hold while the lock has a waiter, which makes the request an op.LockRenew.
func (x *Guards) replaceBeforeWaiter(c *Client, t *tenure) bool {
	waiter := c.fork()
	defer waiter.Close()
	waiter.conn().write(command("LOCK", t.lock, "waiter", briefMilli, "WAIT", 1000))
	<-time.After(30 * time.Millisecond)
	return succeeds(c, replace(t))
}

func (x *Guards) adopt(c *Client, t *tenure) bool {
	r, _ := attempt(c, command("LEASE", "ADOPT", t.lease))
	if r == nil {
		return false
	}
	x.update(func() {
		l := x.history.Leases[t.lease]
		l.Holders = append(l.Holders, r.Field("holder").Int)
	})
	return true
}

// pruneFrom is the number of attachments from which a leader deletes the stale ones.
const pruneFrom = 128

// prune attaches so many keys that the leader deletes the stale attachments of the lease.
func (x *Guards) prune(c *Client, t *tenure) bool {
	commands := [][]string{{"MULTI"}}
	for i := range pruneFrom {
		commands = append(commands, command("KSET", fmt.Sprint("{", t.lease, "}", i), "v", "LEASE", t.lease))
	}
	attached := succeeds(c, append(commands, []string{"EXEC"})...)
	<-time.After(200 * time.Millisecond)
	return attached
}
