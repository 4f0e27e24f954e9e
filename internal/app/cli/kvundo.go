package cli

import (
	"cmp"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"kahuna/client"
	"kahuna/internal/app/kvcopy"
	"kahuna/internal/app/remote"
	"kahuna/internal/base/text"
	"kahuna/internal/op"
)

// openEnd is the time at which a printed command is run.
const openEnd = "-1ms"

// logLimits says, before the deletion, what no undo restores. The timestamp allows an undo even if the process is killed.
func (d *prefixDeletion) logLimits() {
	signal.Ignore(syscall.SIGPIPE) // A reader of standard error that has exited must not change the exit code.
	if d.listedAt == 0 {
		fmt.Fprintln(d.log, "the keys were not listed from one snapshot, so no exact undo is known; see kahuna kv export --help for --as-of")
		return
	}
	fmt.Fprintf(d.log, "listed the keys as of timestamp %d; no undo restores keys on a lease, or values written with NOREV\n", d.listedAt)
	d.logTally("the listing has %s on a lease", "key", d.leased)
}

// logUndo prints the command that restores what d has deleted.
func (d *prefixDeletion) logUndo() {
	if d.listedAt == 0 {
		return
	}
	if bounded := d.logUndoOfDeletion(d.prefix, d.listedAt, d.inDoubt); bounded && d.missed > 0 {
		fmt.Fprintf(d.log, "%s of the listing had already gone; the command also restores those that another client has deleted\n", text.Count(int(d.missed), "key"))
	}
}

// logReplacement names the keys that kv import --replace has deleted, and prints the commands that undo the import.
func (c *session) logReplacement(prefix string, deleted []string, r *kvcopy.ImportReport) {
	signal.Ignore(syscall.SIGPIPE) // See logLimits.
	for _, key := range deleted {
		fmt.Fprintf(c.log, "deleted %q\n", key)
	}
	if len(deleted) > 0 || r.InDoubt {
		c.logUndoOfDeletion(prefix, r.Before, r.InDoubt)
	}
	if r.Keys[kvcopy.Changed].Count > 0 || r.InDoubt {
		c.logPipeline("to set the whole tree back, which also discards all later writes to it", prefix, fmt.Sprint("--as-of ", uint64(r.Before)),
			func(word string) string { return "--replace=" + word })
	}
}

// logUndoOfDeletion prints the command that restores the keys which existed at a timestamp, and have been deleted since.
// It reports whether the command has a fixed end.
//
// The snapshot alone would not do. Another client may write a key between the snapshot and its deletion, and a
// deletion that stops early leaves keys that must not be set back. So the export takes the deletions between two
// timestamps, and the import leaves alone the keys that exist again.
func (c *session) logUndoOfDeletion(prefix string, since op.Timestamp, inDoubt bool) (bounded bool) {
	// A transaction with an unknown outcome may still commit, so the period then ends when the user runs the command.
	end, retention := openEnd, "the time of history-retention-ms (1d by default)"
	if !inDoubt {
		c.Timeout = min(c.Timeout, remote.UnreachableTimeout)
		if now, err := c.timestamp(); err == nil {
			end = fmt.Sprint(uint64(now))
			retention = cmp.Or(c.retention(), retention)
		}
	}
	c.logPipeline("to undo the deletion", prefix, fmt.Sprintf("--as-of %d --deleted-by %s", since, end),
		func(string) string { return "--if-missing --strict" })
	fmt.Fprintf(c.log, "the history keeps the keys for %s, unless it outgrows its share of the disk\n", retention)
	if end == openEnd {
		fmt.Fprintln(c.log, "the end of this deletion is unknown, so the command also restores the listed keys that other clients delete until you run it")
	}
	return end != openEnd
}

// logPipeline prints a command line for any POSIX shell that exports a prefix and imports the result. importFlags gets
// the prefix as a word of that line.
func (c *session) logPipeline(purpose, prefix, exportFlags string, importFlags func(word string) string) {
	kahuna, flags := c.repeatConnection()
	setUp, word := "", text.ShellWord(prefix)
	if strings.HasSuffix(prefix, "\n") { // No word on one line can end with a line feed in every shell.
		setUp, word = "kahuna_prefix="+text.ShellWord(prefix+".")+"; ", `"${kahuna_prefix%.}"`
	}
	if strings.HasPrefix(prefix, "-") {
		exportFlags += " --"
	}
	fmt.Fprintf(c.log, "%s, run:\n  %s%s kv export%s %s %s | %s kv import%s %s -\n", purpose, setUp, kahuna, flags, exportFlags, word, kahuna, flags, importFlags(word))
	if c.passwordIsLost() {
		fmt.Fprintln(c.log, "the command lacks the password; export it as KAHUNA_PASSWORD first")
	}
}

// retention returns how long the history is kept, or "" if the user may not read the setting.
func (c *session) retention() string {
	const setting = "history-retention-ms"
	replies, err := c.read([]string{"CONFIG", "GET", setting})
	if err != nil {
		return ""
	}
	ms, err := strconv.ParseInt(cmp.Or(replies[0].Field(setting), &client.Reply{}).Text, 10, 64)
	if err != nil {
		return ""
	}
	return text.Millis(ms)
}

// repeatConnection returns the start of a command line and the flags that reach the same database as the same user. It
// also repeats the variables, which may have been set for this command only. It never includes a password.
func (c *session) repeatConnection() (program, flags string) {
	for _, name := range []string{"KAHUNA_CONFIG", "KAHUNA_LISTEN"} { // No flag has the same effect.
		if value := c.getenv(name); value != "" {
			program += name + "=" + text.ShellWord(value) + " "
		}
	}
	add := func(flag, value string) {
		if value != "" {
			flags += " --" + flag + " " + text.ShellWord(value)
		}
	}
	addrs, url, _ := parseAddresses(c.option("addr")) // clientOptions has reported any error
	if !c.inheritsOwnAddress(addrs) {
		add("addr", strings.Join(addrs, ","))
	}
	add("config", c.String("config"))
	if c.Options.DB != 0 || c.variable("db") != "" {
		add("db", strconv.Itoa(c.Options.DB))
	}
	add("user", c.Options.User)
	if !c.passwordIsLost() {
		add("password-file", c.option("password-file"))
	}
	if on, _ := c.boolOption("tls"); on || url.tls {
		flags += " --tls"
	} else if c.IsSet("tls") {
		flags += " --tls=false"
	}
	for _, flag := range []string{"tls-ca", "tls-cert", "tls-key"} {
		add(flag, c.option(flag))
	}
	if c.IsSet("timeout") {
		add("timeout", c.Duration("timeout").String())
	}
	return program + "kahuna", flags
}

// passwordIsLost reports whether the password has a source that repeatConnection cannot name.
func (c *session) passwordIsLost() bool {
	_, url, _ := parseAddresses(c.option("addr"))
	file := c.option("password-file")
	switch {
	case c.IsSet("password"):
		return true
	case file == "":
		return cmp.Or(url.password, url.user, c.variable("password")) != ""
	case url.password != "" && !c.IsSet("password-file"):
		return true
	}
	info, err := os.Stat(file)
	return err != nil || !info.Mode().IsRegular() // A pipe can be read only once.
}
