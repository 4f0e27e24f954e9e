package commands

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// stalled is a transaction whose node gets no CPU for a second before each operation.
type stalled struct{ command.Doer }

func (d stalled) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	time.Sleep(time.Second)
	return d.Doer.Do(ctx, ops)
}

// A shipped command is declined for its work, and not for its duration. The scripts of a MULTI share that limit.
func TestShippedCommandsAreLimitedByTheirSteps(t *testing.T) {
	loop := func(rounds string) []string {
		return []string{"EVAL", "redis.call('get', 'k') for i = 1, " + rounds + " do end return 1", "0"}
	}
	for name, c := range map[string]struct {
		commands [][]string
		declined bool
	}{
		"short":       {[][]string{loop("2500000")}, false},
		"long":        {[][]string{loop("5000000")}, true},
		"two of them": {[][]string{loop("2500000"), loop("2500000")}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newFixture(command.Limits{})
			var lines []commandLine
			for _, words := range c.commands {
				var l commandLine
				for _, word := range words {
					l.args = append(l.args, []byte(word))
				}
				l.row, _ = r.Table.Resolve(l.args)
				lines = append(lines, l)
			}
			run := r.Execute(t.Context(), r.client(1, 2).s.encodeShipment(resp.RESP2, len(lines) > 1, lines...))
			if _, err := run(stalled{r.fake}); (err == errDeclined) != c.declined || err != nil && !c.declined {
				t.Errorf("%s: the attempt ends with %v", name, err)
			}
		})
	}
}

// Until it has caught up, a node may lack a setting such as the skip of new sequences.
func TestUnconfirmedNodeDeclinesShippedCommands(t *testing.T) {
	r := newFixture(command.Limits{})
	l := commandLine{args: [][]byte{[]byte("SEQNEXT"), []byte("s")}}
	l.row, _ = r.Table.Resolve(l.args)
	shipment := r.client(1, 2).s.encodeShipment(resp.RESP2, true, l)
	r.usersCheck = newUsersCheck(time.Second)
	if r.Execute(t.Context(), shipment) != nil {
		t.Error("the node accepts the command before the check")
	}
	r.ConfirmUsers(false)
	if r.Execute(t.Context(), shipment) == nil {
		t.Error("the node declines the command after the check")
	}
}
