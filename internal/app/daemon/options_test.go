package daemon

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// TestOptionsTogether sends every combination of the options that the command table lists for LOCK, KSET,
// LEASE and their relatives. It sends them in pipelines, in each kind of transaction and as waiters,
// while deadlines pass, connections close and the cluster is restored from backups. After each step it
// compares the replies and the whole state with a model.
//
// A new option fails the test until the model asks for it.
func TestOptionsTogether(t *testing.T) {
	for _, v := range []optionVariant{
		{seed: 1, nodes: 1, partitions: 1},
		{seed: 2, nodes: 1, partitions: 4, db: 5},
		{seed: 3, nodes: 3, partitions: 4},
	} {
		t.Run(fmt.Sprintf("%d nodes, %d partitions", v.nodes, v.partitions), func(t *testing.T) {
			if v.partitions > 1 {
				longtest.SkipIfQuick(t)
			}
			if v.nodes > 1 {
				longtest.SkipIfShort(t)
			}
			cfg := config.Default()
			cfg.Partitions = v.partitions
			simulate(t, cfg, v.nodes, func(s *simulated) { newOptionGame(s, v).play() })
		})
	}
}

var optionSeed = flag.Uint64("options-seed", 0, "the seed of TestOptionsTogether")

type optionVariant struct {
	seed                  uint64
	nodes, partitions, db int
}

const (
	// optionLateness is the time within which a deadline must take effect. A step takes less.
	optionLateness = 700 * time.Millisecond
	// optionPause is the time for work that follows a reply, such as leaving a queue.
	optionPause = 10 * time.Millisecond
	// optionSteps is the number of steps between two backups.
	optionSteps = 120
)

// optionGame is one run of TestOptionsTogether.
type optionGame struct {
	optionVariant
	t      *testing.T
	s      *simulated
	rand   *rand.Rand
	node   int           // the one that the clients use
	ahead  time.Duration // the lead of cluster time over the wall clock
	client *pipeClient
	dialed []*pipeClient

	decks  map[string]*deck
	shares []string // the names of the decks, each as often as its share
	owners int      // the number of owners so far
	// left has the owners that have left a queue. They could reclaim their positions, so they do not wait again.
	left      map[string]bool
	oldTokens []int64

	model  *reference
	queues map[string][]*optionWaiter

	backups    []string
	lastBackup op.Timestamp

	history []string
	known   map[string]bool // see request.known
	sent    map[string]bool // "command OPTION in carrier"
	count   map[string]int  // of the situations that the game must reach
}

func newOptionGame(s *simulated, v optionVariant) *optionGame {
	g := &optionGame{
		optionVariant: v, t: s.t, s: s, rand: rand.New(rand.NewPCG(v.seed, *optionSeed)), node: v.nodes - 1,
		decks: map[string]*deck{}, left: map[string]bool{}, oldTokens: []int64{1}, queues: map[string][]*optionWaiter{},
		known: map[string]bool{}, sent: map[string]bool{}, count: map[string]int{},
		model: &reference{
			keys: map[string]referenceKey{}, locks: map[string]referenceLock{}, leases: map[int64]referenceLease{},
			issued: map[int64]bool{1: true},
		},
	}
	for _, name := range slices.Sorted(maps.Keys(optionCommands)) {
		g.decks[name] = &deck{forms: formsOf(name)}
		g.shares = append(g.shares, slices.Repeat([]string{name}, optionCommands[name])...)
	}
	g.decks["lease grant"] = &deck{forms: slices.DeleteFunc(formsOf("lease"), func(f form) bool { return f.command != "lease grant" })}
	g.decks["waiting lock"] = &deck{forms: slices.DeleteFunc(formsOf("lock"), func(f form) bool { return !slices.Contains(f.words, "WAIT") })}
	for _, name := range optionKeys {
		g.model.keys[name] = referenceKey{}
	}
	for _, name := range optionLocks {
		g.model.locks[name] = referenceLock{}
	}
	return g
}

func (g *optionGame) play() {
	defer func() {
		for _, c := range g.dialed {
			c.Close()
		}
	}()
	g.ahead = 24 * time.Hour
	meta := g.s.Nodes[g.s.AwaitLeader(0)]
	if err := meta.TSO().Advance(g.t.Context(), op.Timestamp(g.now()).Add(g.ahead.Milliseconds())); err != nil {
		g.t.Fatal(err)
	}
	g.client = g.dial()
	g.awaitSteadyClock()
	for _, resetClock := range []bool{false, true} {
		g.steps(optionSteps)
		g.save()
		g.steps(optionSteps)
		g.restore(resetClock)
	}
	g.steps(optionSteps)
	for round := 0; len(g.missing()) > 0; round++ {
		if round == 100 {
			g.t.Fatalf("the test has not covered %q", g.missing())
		}
		g.steps(optionSteps / 4)
	}
	g.hangUpAll()
	g.t.Logf("%d steps and commands, with %v", len(g.history), g.count)
}

// missing returns what the game has not covered yet.
func (g *optionGame) missing() (missing []string) {
	for name, d := range g.decks {
		if d.dealt < len(d.forms) {
			missing = append(missing, "all forms of "+name)
		}
		for _, f := range d.forms {
			for _, word := range f.words {
				if option := f.command + " " + word; isOption(word) {
					missing = append(missing, g.missingFor(option)...)
				}
			}
		}
	}
	for _, situation := range []string{"grants to waiters", "joined calls", "joined calls with REPLACE", "waits that a lease has ended", "deadlines",
		"kept positions"} {
		if g.count[situation] == 0 {
			missing = append(missing, situation)
		}
	}
	slices.Sort(missing)
	return slices.Compact(missing)
}

// missingFor returns what the game has not done with an option. It must send those of LOCK and KSET
// with each carrier.
func (g *optionGame) missingFor(option string) (missing []string) {
	if !g.known[option] {
		missing = append(missing, option+" in the model")
	}
	for _, c := range carriers {
		pair := option + " in " + c.name
		if !g.sent[pair] && (strings.HasPrefix(option, "lock ") || strings.HasPrefix(option, "kset ")) {
			missing = append(missing, pair)
		}
	}
	return missing
}

func (g *optionGame) dial() *pipeClient {
	c := g.s.dialLoaded(g.node)()
	g.dialed = append(g.dialed, c)
	c.do(fmt.Sprint("SELECT ", g.db))
	return c
}

func (g *optionGame) steps(n int) {
	for range n {
		g.clearDeadlines(2 * optionLateness)
		switch n := g.rand.IntN(100); {
		case n < 25:
			g.wait()
		case n < 28:
			g.passDeadline()
		case n < 30:
			g.reconnect()
		case n < 32:
			if queue := g.queues[oneOf(g, optionLocks...)]; len(queue) > 0 {
				g.history = append(g.history, "(a waiter hangs up)")
				g.hangUp(oneOf(g, queue...))
			}
		default:
			g.sendGroup(oneOf(g, carriers...))
		}
		g.settle()
	}
}

// clearDeadlines lets time pass until no deadline is within d.
func (g *optionGame) clearDeadlines(d time.Duration) {
	for all := g.deadlines(); len(all) > 0 && time.Until(all[0].at) < d; all = g.deadlines() {
		g.passDeadline()
		g.settle()
	}
}

func (g *optionGame) settle() {
	g.serveQueues()
	time.Sleep(optionPause)
	g.checkState()
}

// sendGroup sends up to five random commands together.
func (g *optionGame) sendGroup(c carrier) {
	var group []*request
	for range 1 + g.rand.IntN(5) {
		f, given := g.nextForm(), map[string]string{}
		if !c.transaction && slices.Contains(f.words, "WAIT") {
			given["name"], given["wait-milliseconds"], given["milliseconds"] = oneOf(g, optionLocks...), "20", "0"
			given["owner"] = g.newOwner(given["name"])
		}
		group = append(group, g.newRequest(f, given))
		// A hand-over would race with the commands behind it.
		if g.anyWaiter() && !c.atomic && f.command != "kset" && f.command != "kdel" {
			break
		}
		if !c.transaction && slices.Contains(f.words, "KEEP") { // It may stay in the queue.
			break
		}
	}
	g.send(c, group)
}

// do sends one command.
func (g *optionGame) do(command, syntax string, given map[string]string) {
	g.send(carriers[0], []*request{g.newRequest(newForm(command, []string{syntax}), given)})
}

func (g *optionGame) send(c carrier, group []*request) {
	var lines []string
	for _, r := range group {
		g.record(c.name, r)
		lines = append(lines, r.line)
	}
	g.history = append(g.history, "(end of the group)")
	now := time.Now()
	replies := c.send(g.client, lines)
	m, before := g.model, g.model.clone()
	isInteractive, doomed := c.name == "COMMIT" || c.name == "ROLLBACK", false
	if c.atomic {
		m.transaction = len(g.history)
		defer func() { m.transaction = 0 }()
	}
	for i, r := range group {
		prediction := "!not allowed in a transaction"
		if doomed {
			prediction = rolledBack
		} else if !c.transaction || !r.refusedInTransaction() {
			prediction = m.apply(r, circumstances{now, len(g.queues[r.args["name"]]) > 0}, replies[i])
		}
		doomed = isInteractive && strings.HasPrefix(prediction, "!")
		if !c.transaction && prediction == "nil" && slices.Contains(r.words, "WAIT") {
			g.endWait(g.enqueue(r), r, time.Now())
		}
		g.compare(r.line, prediction, replies[i])
		if r.command == "lock" && replies[i].Int > 0 {
			g.oldTokens = append(g.oldTokens[max(0, len(g.oldTokens)-8):], replies[i].Int)
		}
	}
	if doomed || c.name == "ROLLBACK" {
		*m = *before
	}
	if c.name == "COMMIT" {
		if end := replies[len(group)]; doomed && !predicts(rolledBack, end) || !doomed && end.Err() != "" {
			g.fail("COMMIT returned %s; a command has failed: %t", plain(end), doomed)
		}
	}
}

func (g *optionGame) record(carrier string, r *request) {
	g.history = append(g.history, carrier+": "+r.line)
	for _, word := range r.words {
		g.sent[r.command+" "+word+" in "+carrier] = true
	}
}

func (g *optionGame) compare(line, prediction string, got *resp.Reply) {
	if !predicts(prediction, got) {
		g.fail("%s\n got: %s\nwant: %s", line, plain(got), prediction)
	}
}

var ownerPadding = regexp.MustCompile(`--+`)

func (g *optionGame) fail(format string, args ...any) {
	text := strings.Join(g.history[max(0, len(g.history)-40):], "\n") + "\n" + fmt.Sprintf(format, args...)
	g.t.Fatalf("after these steps:\n%s", ownerPadding.ReplaceAllString(text, "-"))
}

// checkState compares all keys, locks, queues and leases with the model.
func (g *optionGame) checkState() {
	g.readClock()
	var lines []string
	var predict []func(got *resp.Reply) string
	read := func(line string, f func(got *resp.Reply) string) {
		lines, predict = append(lines, line), append(predict, f)
	}
	for name, k := range g.model.keys {
		read("KGET "+name+" META", func(got *resp.Reply) string { return g.describeKey(name, got) })
		if k.replaced != "" && k.timestamp < 0 {
			read(fmt.Sprint("KGET ", name, " REV ", k.rev-1), func(*resp.Reply) string { return k.replaced })
		}
		if !k.live && !slices.Contains(optionKeys, name) {
			delete(g.model.keys, name)
		}
	}
	for _, name := range optionLocks {
		read("LOCKINFO "+name, func(got *resp.Reply) string { return g.describeLock(name, got) })
		if len(g.queues[name]) > 0 {
			read("LOCKQUEUE "+name, func(got *resp.Reply) string { return g.describeQueue(name, got) })
		}
	}
	for id, l := range g.model.leases {
		read(fmt.Sprint("LEASE INFO ", id), func(got *resp.Reply) string {
			keys, holds := g.model.attached(id)
			ttl := fieldText(got, "ttl-ms")
			if !l.bound {
				ttl = remaining(time.Now().Add(min(time.Until(l.ends), l.ttl)), got)
			}
			return fmt.Sprintf("id %d ttl-ms %s keys %d locks %d", id, ttl, len(keys), len(holds))
		})
	}
	for i, got := range g.client.try(lines...) {
		g.compare(lines[i], predict[i](got), got)
	}
}

// remaining returns the ttl-ms of a reply if that agrees with a deadline, and otherwise the expected value.
func remaining(ends time.Time, got *resp.Reply) string {
	want := time.Until(ends).Milliseconds()
	if ttl := got.Field("ttl-ms"); ttl != nil && max(ttl.Int-want, want-ttl.Int) < optionLateness.Milliseconds() {
		return plain(ttl)
	}
	return fmt.Sprint(want)
}

func (g *optionGame) describeKey(name string, got *resp.Reply) string {
	k := g.model.keys[name]
	if !k.live {
		return "nil"
	}
	if timestamp := got.Field("timestamp"); k.timestamp < 0 && timestamp != nil {
		k.timestamp = timestamp.Int
		g.model.keys[name] = k
	}
	ttl := "-1"
	if !k.expires.IsZero() {
		ttl = remaining(k.expires.Add(-g.model.offset), got)
	}
	text := fmt.Sprintf("value %s revision %d timestamp %d ttl-ms %s", k.value, k.rev, k.timestamp, ttl)
	if k.lease != 0 {
		text += fmt.Sprint(" lease ", k.lease)
	}
	return text
}

func modeText(shared bool, permits int64) string {
	switch {
	case shared:
		return "shared permits 0"
	case permits > 1:
		return fmt.Sprint("permits permits ", permits)
	}
	return "exclusive permits 1"
}

func (g *optionGame) describeLock(name string, got *resp.Reply) string {
	l := g.model.locks[name]
	if len(l.holds) == 0 {
		return "nil"
	}
	text := fmt.Sprintf("name %s mode %s holders", name, modeText(l.shared, l.permits))
	for i, h := range l.holds {
		ttl := fmt.Sprint("-1 lease ", h.lease)
		if holders := got.Field("holders"); h.lease == 0 && holders != nil && i < len(holders.Parts) {
			ttl = remaining(h.ends, holders.Parts[i])
		}
		text += fmt.Sprintf(" owner %s token %d ttl-ms %s", h.owner, h.token, ttl)
	}
	return fmt.Sprint(text, " waiting ", len(g.queues[name]))
}

func (g *optionGame) describeQueue(name string, got *resp.Reply) string {
	var waiters []string
	for i, w := range g.queues[name] {
		waited := "?"
		if i < len(got.Parts) {
			waited = fieldText(got.Parts[i], "waited-ms")
		}
		mode, _, _ := strings.Cut(modeText(w.request.mode()), " ")
		waiters = append(waiters, fmt.Sprintf("owner %s mode %s waited-ms %s", w.request.args["owner"], mode, waited))
	}
	return strings.Join(waiters, " ")
}

// A renewal with HOLDER leaves a bound lease the time until its connection's next renewal.
func TestShortenedLeaseOutlastsTheNextRenewal(t *testing.T) {
	simulate(t, config.Default(), 1, func(s *simulated) {
		c := s.dial(0)
		defer c.Close()
		id := plain(c.do("LEASE GRANT 60000 CONNECTION"))
		c.want(1, "LEASE RENEW "+id+" 1000 HOLDER 0")
		time.Sleep(30 * time.Second)
		c.want(1, "LEASE RENEW "+id)
	})
}
