package commands

import (
	"strings"
	"testing"
	"time"

	"kahuna/commands/command"
	"kahuna/commands/scripttest"
	"kahuna/internal/base/testutil/longtest"
)

// FuzzCommand runs arbitrary commands, alone and inside MULTI, and checks that each gets exactly
// one well-formed reply. Spaces separate words, and newlines separate commands.
func FuzzCommand(f *testing.F) {
	longtest.SkipIfShort(f)
	for _, row := range command.NewTable(Rows()).Rows {
		f.Add(row.Name)
		f.Add(row.Name + " a 1 2 3")
		f.Add(strings.ToUpper(row.Name) + " " + row.Syntax)
	}
	for _, seed := range []string{"SET k v EX 9223372036854775807", "SCAN 4611686018427387904 COUNT 1", "SETRANGE k 4294967295 x", "KGET k ASOF -9223372036854775808",
		"KPREFIX a AFTER b LIMIT 1 ASOF 1", "MULTI\nSET a 1\nKHISTORY a\nEXEC", "WATCH a\nMULTI\nSCAN 0\nEXEC", "SEQCREATE s STEP -9223372036854775808", "HELLO 3\nKGET a META", "BLPOP l 0", "KCHANGES l BLOCK 9999999"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if len(text) > 1<<12 {
			return
		}
		for _, proto := range []int{2, 3} {
			r := newFixture(command.Limits{QueuedCommands: 16})
			c := r.client(1, proto)
			c.timeout = 5 * time.Millisecond
			c.send([]string{"MSET", "a", "1", "b", "x"}, []string{"LOCK", "a", "o", "1000"}, []string{"SEQNEXT", "a"})
			play(t, c, text)
			play(t, c, "MULTI\n"+text+"\nEXEC")
		}
	})
}

func play(t *testing.T, c *client, text string) {
	for _, line := range strings.Split(text, "\n") {
		args, err := scripttest.Words(line)
		if err != nil {
			args = strings.Split(line, " ")
		}
		if len(args) == 0 || c.s.closing {
			continue
		}
		reply, replies := c.send(args), 1
		if c.s.replyMode != nil {
			return // CLIENT REPLY suppresses the following replies
		}
		row := c.s.h.Table.Find([]byte(args[0]))
		if row != nil && row.Has("blocking") && c.s.closing {
			replies = 0 // The client's timeout is a stopping server, which closes the connection.
		}
		if row != nil && strings.HasSuffix(row.Name, "subscribe") && strings.HasPrefix(strings.TrimLeft(reply, "*>"), "3") {
			replies = max(len(args)-1, 1) // a confirmation for each channel
		}
		if !wellFormed(reply, replies) {
			t.Fatalf("%q: not one well-formed reply: %q", args, reply)
		}
	}
}
