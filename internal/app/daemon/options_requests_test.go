package daemon

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kahuna/internal/redis/resp"
)

// The names lie in different partitions if there are four. Two owners of crowdedLock do not fit into
// the lock's own record, so its holds have holder records.
var (
	optionKeys  = []string{"a", "b", "c"}
	optionLocks = []string{"d", crowdedLock}
)

const crowdedLock = "f"

// optionCommands has the commands whose forms the test generates, and their share of the requests.
var optionCommands = map[string]int{"kset": 10, "lock": 10, "lease": 5, "unlock": 3, "kdel": 1, "lockextend": 1, "lockbreak": 1}

func oneOf[T any](g *optionGame, from ...T) T { return from[g.rand.IntN(len(from))] }

// mostly returns usual in three of four calls.
func mostly[T any](g *optionGame, usual, rare T) T { return oneOf(g, usual, usual, usual, rare) }

// nextForm deals a form of a random command.
func (g *optionGame) nextForm() form {
	if len(g.model.leases) < 2 && g.rand.IntN(3) == 0 {
		return g.decks["lease grant"].deal(g.rand)
	}
	return g.decks[oneOf(g, g.shares...)].deal(g.rand)
}

// newRequest returns a request of a form. It chooses the values that given lacks.
func (g *optionGame) newRequest(f form, given map[string]string) *request {
	r := &request{form: f, args: map[string]string{}, known: g.known}
	maps.Copy(r.args, given)
	for _, word := range f.words {
		if _, ok := r.args[word]; !ok && !isOption(word) {
			r.args[word] = fmt.Sprint(g.value(r, word))
		}
	}
	line := []string{f.command}
	for _, word := range f.shuffled(g.rand) {
		if !isOption(word) {
			word = r.args[word]
		}
		line = append(line, word)
	}
	r.line = strings.Join(line, " ")
	return r
}

// value chooses the value of a parameter. Most values are ones with which a condition holds.
func (g *optionGame) value(r *request, parameter string) any {
	key := g.model.keys[r.args["key"]]
	ttl := time.Duration(6+g.rand.IntN(90)) * time.Second
	// While cluster time is ahead of the wall clock, an absolute time must be further ahead still.
	expiry := time.Now().Add(g.model.offset + 2*g.ahead + ttl)
	switch parameter {
	case "key":
		return oneOf(g, optionKeys...)
	case "name", "lock":
		return oneOf(g, optionLocks...)
	case "owner":
		return g.owner(r)
	case "token":
		return g.token(r)
	case "id":
		return g.leaseID()
	case "holder":
		return mostly(g, max(0, g.model.leases[r.number("id")].holder), 7)
	case "value":
		return g.rand.IntN(1000)
	case "comparison-value":
		return mostly(g, cmp.Or(key.value, "none"), "other")
	case "revision":
		return mostly(g, key.rev, 0)
	case "timestamp":
		return mostly(g, max(0, key.timestamp), oneOf(g, 0, key.timestamp+2))
	case "count":
		return mostly(g, 2, 1)
	case "ttl-milliseconds":
		if r.command == "lock" && r.has("LEASE") {
			return 0
		}
		return ttl.Milliseconds()
	case "milliseconds", "wait-milliseconds":
		return ttl.Milliseconds()
	case "seconds":
		return int(ttl.Seconds())
	case "unix-time-seconds":
		return expiry.Unix()
	case "unix-time-milliseconds":
		return expiry.UnixMilli()
	case "cursor":
		return map[string]string{"lease scan": "0", "lease names": "01"}[r.command]
	case "pattern":
		return fmt.Sprint("*", g.leaseID()%10)
	}
	g.t.Fatalf("the test has no values for the parameter %q of %s; add them here, and its option to the model", parameter, r.command)
	return nil
}

// owner returns an owner that holds the request's lock, one that waits for it, or a new one.
func (g *optionGame) owner(r *request) string {
	name := r.args["name"]
	var owners []string
	for _, h := range g.model.locks[name].holds {
		owners = append(owners, h.owner)
	}
	if r.command == "lock" {
		owners = slices.DeleteFunc(owners, func(owner string) bool { return g.left[owner] || g.waiterOf(name, owner) != nil })
	}
	if len(owners) > 0 && (r.command != "lock" || g.rand.IntN(2) == 0) {
		return oneOf(g, owners...)
	}
	return g.newOwner(name)
}

func (g *optionGame) newOwner(lock string) string {
	g.owners++
	if lock == crowdedLock {
		return fmt.Sprint("o", g.owners, strings.Repeat("-", 2100))
	}
	return fmt.Sprint("o", g.owners)
}

// token returns the token of the request's hold, the 0 of REPLACE, or a token that may be outdated.
func (g *optionGame) token(r *request) int64 {
	l := g.model.locks[r.args["name"]+r.args["lock"]]
	other := oneOf(g, max(l.top, 1), oneOf(g, g.oldTokens...))
	switch i := l.find(r.args["owner"]); {
	case i >= 0 && r.command == "lock":
		return mostly(g, l.holds[i].token, oneOf(g, 0, other))
	case i >= 0:
		return mostly(g, l.holds[i].token, other)
	case r.command == "lock":
		return mostly(g, 0, other)
	case len(l.holds) > 0:
		return mostly(g, oneOf(g, l.holds...).token, other)
	}
	return other
}

// leaseID returns the ID of a lease, which has rarely ended.
func (g *optionGame) leaseID() int64 {
	if len(g.model.leases) == 0 || g.rand.IntN(10) == 0 {
		return oneOf(g, slices.Sorted(maps.Keys(g.model.issued))...)
	}
	return oneOf(g, slices.Sorted(maps.Keys(g.model.leases))...)
}

// carrier is a way to send commands. send returns one reply for each.
type carrier struct {
	name string
	// transaction is set if each command runs in a transaction, and atomic if all run in the same one.
	transaction, atomic bool
	send                func(c *pipeClient, lines []string) []*resp.Reply
}

// optionScript runs commands that are each given as the number of their words and the words.
const optionScript = `local replies, i = {}, 1 while ARGV[i] do local n = tonumber(ARGV[i]) ` +
	`table.insert(replies, redis.pcall(unpack(ARGV, i + 1, i + n))) i = i + n + 1 end return replies`

func scriptLine(lines ...string) string {
	line := `EVAL "` + optionScript + `" 0`
	for _, command := range lines {
		line += fmt.Sprint(" ", len(strings.Fields(command)), " ", command)
	}
	return line
}

// inner returns the n replies within that of EXEC or EVAL. An error of the whole stands for each of them.
func inner(reply *resp.Reply, n int) []*resp.Reply {
	if len(reply.Parts) != n {
		return slices.Repeat([]*resp.Reply{reply}, n)
	}
	return reply.Parts
}

// interactive sends commands between BEGIN and end. The last reply is that to end.
func interactive(c *pipeClient, lines []string, end string) []*resp.Reply {
	return c.try(slices.Concat([]string{"BEGIN"}, lines, []string{end})...)[1:]
}

var carriers = []carrier{
	{"pipeline", false, false, func(c *pipeClient, lines []string) []*resp.Reply { return c.try(lines...) }},
	{"MULTI", true, true, func(c *pipeClient, lines []string) []*resp.Reply {
		replies := c.try(slices.Concat([]string{"MULTI"}, lines, []string{"EXEC"})...)
		return inner(replies[len(replies)-1], len(lines))
	}},
	{"script", true, true, func(c *pipeClient, lines []string) []*resp.Reply {
		return inner(c.try(scriptLine(lines...))[0], len(lines))
	}},
	{"COMMIT", true, true, func(c *pipeClient, lines []string) []*resp.Reply { return interactive(c, lines, "COMMIT") }},
	{"ROLLBACK", true, true, func(c *pipeClient, lines []string) []*resp.Reply { return interactive(c, lines, "ROLLBACK") }},
	{"pipeline of MULTI", true, false, func(c *pipeClient, lines []string) (replies []*resp.Reply) {
		var blocks []string
		for _, line := range lines {
			blocks = append(blocks, "MULTI", line, "EXEC")
		}
		for block := range slices.Chunk(c.try(blocks...), 3) {
			replies = append(replies, inner(block[2], 1)...)
		}
		return replies
	}},
	{"pipeline of scripts", true, false, func(c *pipeClient, lines []string) (replies []*resp.Reply) {
		var scripts []string
		for _, line := range lines {
			scripts = append(scripts, scriptLine(line))
		}
		for _, reply := range c.try(scripts...) {
			replies = append(replies, inner(reply, 1)...)
		}
		return replies
	}},
}
