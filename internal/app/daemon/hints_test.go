package daemon

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/commands/scripttest"
	"kahuna/internal/app/config"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/redis/resp/resptest"
)

// isDataCommand reports whether a command, which may be unknown, concerns neither the connection nor the node.
func isDataCommand(row *command.Row) bool {
	withoutKeys := strings.Fields("multi exec discard unwatch select flushall flushdb dbsize keys script ping echo " +
		"begin commit rollback txnstatus timestamp lease krange kprefix")
	return row == nil || row.HasKeys && row.Group != "pubsub" || slices.Contains(withoutKeys, row.Name)
}

// dataCommands returns the data commands of the scripts that package commands compares with Redis.
func dataCommands(t *testing.T) (all []scripttest.Step) {
	names := []string{"redis", "lists", "lockpatterns", "hashes", "bitmaps", "scripting"}
	if testing.Short() {
		names = names[:3]
	}
	table := command.NewTable(commands.Rows())
	for _, name := range names {
		all = append(all, scripttest.Step{Args: []string{"SELECT", "0"}}, scripttest.Step{Args: []string{"FLUSHALL"}})
		for _, step := range scripttest.Load(t, "../../../commands/testdata/"+name+".script") {
			if isDataCommand(table.Find([]byte(step.Args[0]))) {
				all = append(all, step)
			}
		}
	}
	return all
}

// play sends commands in pipelines of the given lengths, and returns the raw replies.
func (c *pipeClient) play(steps []scripttest.Step, length func() int) (replies []string) {
	for len(replies) < len(steps) {
		pipeline := steps[len(replies):min(len(replies)+length(), len(steps))]
		var request []byte
		for _, step := range pipeline {
			request = append(request, scripttest.Encode(step.Args)...)
		}
		go c.Write(request)
		for _, step := range pipeline {
			reply, err := resptest.ReadRaw(c.in)
			if err != nil {
				c.t.Fatalf("line %d: %q: %v", step.Line, step.Args, err)
			}
			replies = append(replies, reply)
		}
	}
	return replies
}

// recorded returns the Call that returns the replies in order.
func recorded(replies []string) scripttest.Call {
	return func([]string) (reply string, err error) {
		reply, replies = replies[0], replies[1:]
		return reply, nil
	}
}

// withRandomHints runs a test on three nodes with four partitions, whose coordinators invert a third of their hints.
func withRandomHints(t *testing.T, test func(s *simulated, below func(int) int)) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	var mu sync.Mutex
	random := rand.New(rand.NewPCG(seed, 0))
	below := func(n int) int {
		mu.Lock()
		defer mu.Unlock()
		return random.IntN(n)
	}
	cfg := config.Default()
	cfg.Partitions = 4
	cfg.Transactions.InvertHint = func() bool { return below(3) == 0 }
	simulate(t, cfg, 3, func(s *simulated) { test(s, below) })
}

// No reply depends on the hints of the coordinator. The expected replies are those of single commands on one partition.
func TestRepliesDoNotDependOnHints(t *testing.T) {
	longtest.SkipIfQuick(t)
	steps := dataCommands(t)
	var want []string
	simulate(t, config.Default(), 1, func(s *simulated) {
		c := s.dial(0)
		defer c.Close()
		want = c.play(steps, func() int { return 1 })
	})
	withRandomHints(t, func(s *simulated, below func(int) int) {
		node := below(3)
		c := s.dial(node)
		defer c.Close()
		got := c.play(steps, func() int { return 1 + below(24) })
		scripttest.Compare(s.t, steps, recorded(want), recorded(got))
		if stats := s.servers[node].coord.Stats(); stats.Shared == 0 {
			s.t.Errorf("no command has shared a commit: %+v", stats)
		}
	})
}
