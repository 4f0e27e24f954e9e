package conformance

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
)

var outage = flag.Duration("outage", 12*time.Second, "how long TestRecipes stops the cluster; the recipes have TTLs of 10 s")

const recipesGuide = "../../docs/guide/recipes.md"

// recipes runs the programs of examples/ against three nodes.
type recipes struct {
	*guide
	cluster *cluster
}

func newRecipes(t *testing.T) *recipes {
	longtest.Need(t, "git", "curl")
	all, java := installed(t, pythons), installed(t, javas)[0]
	examples, err := filepath.Abs(filepath.Join(root, "examples"))
	if err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, program)
	shell := docrun.NewShell(t, program)
	shell.Env = []string{"KAHUNA_ADDR=" + strings.Join(c.addrs, ","), "PYTHONPATH=" + all[0].dir, "PYTHONUNBUFFERED=1", "no_proxy=*",
		"GIT_AUTHOR_NAME=a", "GIT_AUTHOR_EMAIL=a@example.com", "GIT_COMMITTER_NAME=a", "GIT_COMMITTER_EMAIL=a@example.com"}
	shell.Replace = []string{"python examples", all[0].interpreter + " " + examples, "PYTHON", all[0].interpreter,
		"java -cp", "java " + quickJVM + " -cp", "examples/java", filepath.Join(java.dir, "examples", "java"),
		"cron-once.sh", examples + "/shell/cron-once.sh", "apply-settings.sh", examples + "/shell/apply-settings.sh"}
	return &recipes{&guide{newOperator(t, client.Options{Addrs: c.addrs}), shell}, c}
}

// command returns the last line of the first code block under a heading of the guide.
func (r *recipes) command(heading string, blocks int) string {
	lines := strings.Split(strings.TrimSpace(docrun.Blocks(r.t, recipesGuide, heading, blocks)[0]), "\n")
	return lines[len(lines)-1]
}

// exits waits for a process, and returns its exit code.
func (r *recipes) exits(p *framework.Process) int {
	r.t.Helper()
	r.await("the end of a program", func() bool { return !p.Running() })
	return p.State().ExitCode()
}

// recipe takes part in a bad day. It is called during the fault, and returns the check of its result for afterwards.
type recipe func(day string) (check func())

// TestRecipes starts the programs during each fault, or keeps them running through it.
func TestRecipes(t *testing.T) {
	t.Parallel()
	r := newRecipes(t)
	c := r.cluster
	r.do("MSET", "balance/shop", "1000", "flag/first", "on")
	all := []recipe{r.services(), r.shards(), r.charge, r.barrier, r.cron, r.settings()}
	backup := ""
	var victim int
	for _, day := range []struct {
		name          string
		fault, repair func()
	}{
		{"calm", func() {}, nil},
		{"killed-leader", func() {
			backup, victim = c.backUp(), c.leader()
			c.servers[victim].Kill()
		}, nil},
		{"frozen-leader", func() {
			c.start(victim)
			c.awaitHealthy()
			victim = c.leader()
			c.servers[victim].Signal(syscall.SIGSTOP)
		}, nil},
		{"outage", c.killAll, func() { time.Sleep(*outage); c.startAll() }},
		{"restore", c.killAll, func() { c.restore(backup) }},
		{"recreation", c.killAll, c.recreate},
	} {
		day.fault()
		r.operator = newOperator(t, client.Options{Addrs: c.from(victim + 1)})
		var checks []func()
		for _, program := range all {
			checks = append(checks, program(day.name))
		}
		if day.repair != nil {
			day.repair()
		}
		for _, check := range checks {
			check()
		}
		if t.Failed() {
			t.Fatalf("the recipes have failed on the day %q", day.name)
		}
	}
}

// services keeps three registered services running. Each must answer throughout, and then be listed and current.
func (r *recipes) services() recipe {
	addrs, err := framework.FreeAddrs(3)
	if err != nil {
		r.t.Fatal(err)
	}
	slices.Sort(addrs)
	ask := func(addr string) (flags struct{ On []string }, err error) {
		reply, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: patience}).Get("http://" + addr)
		if err != nil {
			return flags, err
		}
		defer reply.Body.Close()
		return flags, json.NewDecoder(reply.Body).Decode(&flags)
	}
	serving := func() {
		for _, addr := range addrs {
			if _, err := ask(addr); err != nil {
				r.t.Errorf("a service has stopped: %v", err)
			}
		}
	}
	for _, addr := range addrs {
		r.shell.Start(fmt.Sprintf("kahuna lease --ttl 10s --key service/web/%s=%[1]s --check 'curl -fsS %[1]s' -- python examples/python/service.py %s",
			addr, strings.Replace(addr, ":", " ", 1)))
	}
	return func(day string) func() {
		if day != "calm" {
			serving()
		}
		return func() {
			began := time.Now()
			since := r.do("TIMESTAMP").Int
			r.do("SET", "flag/"+day, "on")
			var flags []string
			for _, entry := range r.do("KPREFIX", "flag/").Parts[1].Parts {
				flags = append(flags, entry.Parts[0].Text)
			}
			want := fmt.Sprint(flags)
			for _, addr := range addrs {
				r.await("the flags "+want, func() bool {
					flags, err := ask(addr)
					return err == nil && fmt.Sprint(flags.On) == want
				})
				// A key that the outage or the backup has left is on a lease that nobody renews.
				r.await("a renewed registration", func() bool { return r.isRenewed("service/web/"+addr, since) })
			}
			r.t.Logf("%s: the services were current, and listed on renewed leases, after %v", day, time.Since(began).Round(time.Second/10))
			serving()
		}
	}
}

// isRenewed reports whether a key is on a lease of 10 s that was granted or renewed after a timestamp.
func (r *recipes) isRenewed(key string, since int64) bool {
	lease := r.do("KGET", key, "META").Field("lease")
	if lease == nil {
		return false
	}
	now := r.do("TIMESTAMP").Int
	left := r.do("LEASE", "INFO", fmt.Sprint(lease.Int)).Field("ttl-ms")
	return lease.Int > since || left != nil && 10_000-left.Int < op.Timestamp(now).UnixMilli()-op.Timestamp(since).UnixMilli()-1000
}

// result is a row of the table of shards.py.
type result struct {
	Shard, Step int
	Token       int64
	Worker      string
}

// checkResults returns the first row, in the order of their insertion, that repeats or skips a step or comes from an earlier holder.
func checkResults(rows []result) error {
	last := map[int]result{}
	for _, row := range rows {
		previous := last[row.Shard]
		if row.Step != previous.Step+1 || row.Token < previous.Token {
			return fmt.Errorf("%+v follows %+v", row, previous)
		}
		last[row.Shard] = row
	}
	return nil
}

func TestCheckResults(t *testing.T) {
	for name, x := range map[string]struct {
		next  result
		valid bool
	}{
		"next step": {result{1, 2, 7, "a"}, true}, "new holder": {result{1, 2, 8, "b"}, true},
		"repeated step": {result{1, 1, 8, "b"}, false}, "earlier holder": {result{1, 2, 6, "b"}, false},
	} {
		if err := checkResults([]result{{1, 1, 7, "a"}, x.next}); (err == nil) != x.valid {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// python runs statements with the database of shards.py as db.
func (r *recipes) python(statements string) string {
	return r.shell.Run("PYTHON - <<'END'\nimport json, os, sqlite3\ndb = sqlite3.connect('work.db', timeout=60)\n" + statements + "\nEND")
}

// awaitShards waits until a number of workers have each done a step, and all shards have had one since the call.
func (r *recipes) awaitShards(workers int) {
	results := func() (rows []result) {
		const query = `print(json.dumps([dict(zip(("Shard", "Step", "Token", "Worker"), row)) for row in db.execute("SELECT * FROM results ORDER BY rowid")]))`
		if err := json.Unmarshal([]byte(r.python(query)), &rows); err != nil {
			r.t.Fatal(err)
		}
		return rows
	}
	before := len(results())
	r.await(fmt.Sprint("64 shards on ", workers, " workers"), func() bool {
		time.Sleep(time.Second)
		rows, owners := results(), map[int]string{}
		if err := checkResults(rows); err != nil {
			r.t.Fatal(err)
		}
		for _, row := range rows[before:] {
			owners[row.Shard] = row.Worker
		}
		return len(owners) == 64 && len(slices.Compact(slices.Sorted(maps.Values(owners)))) == workers
	})
}

// shards keeps a Java worker and two Python workers running. On the calm day, one of each is paused in turn, until the others
// have its shards.
func (r *recipes) shards() recipe {
	commands := strings.Split(strings.TrimSpace(docrun.Blocks(r.t, recipesGuide, "Share shards among workers", 4)[0]), "\n")
	python, _ := r.shell.Start(commands[0])
	r.await("the first shard", func() bool { return len(r.tokens("shards/63")) > 0 })
	java, _ := r.shell.Start(commands[1])
	r.shell.Start(commands[0])
	return func(day string) func() {
		return func() {
			r.awaitShards(3)
			if day != "calm" {
				return
			}
			for _, paused := range []*framework.Process{python, java} {
				// The worker must not be paused inside a transaction, in which it locks the whole file.
				r.python(fmt.Sprintf("db.execute('BEGIN IMMEDIATE'); os.kill(%d, %d)", paused.PID(), syscall.SIGSTOP))
				r.awaitShards(2)
				paused.Signal(syscall.SIGCONT)
				r.awaitShards(3)
			}
		}
	}
}

// charge sends one payment twice at the same time, and again afterwards.
func (r *recipes) charge(day string) func() {
	if day == "recreation" { // The account is gone.
		return func() {}
	}
	command := strings.Replace(r.command("Charge once", 1), "order-77", day, 1)
	first, _ := r.shell.Start(command)
	second, _ := r.shell.Start(command)
	return func() {
		codes := []int{r.exits(first), r.exits(second)}
		printed, balance := strings.TrimSpace(r.shell.Run(command+" 2>/dev/null")), r.do("GET", "balance/shop").Text
		receipts := len(r.do("KEYS", "receipt/*").Parts)
		if !slices.Equal(codes, []int{0, 0}) || printed != balance || balance != fmt.Sprint(1000-30*receipts) {
			r.t.Errorf("the exit codes are %v, the program prints %s, and %d payments have left the balance %s", codes, printed, receipts, balance)
		}
	}
}

// barrier has two participants arrive during the fault, one of them twice, and the third afterwards.
func (r *recipes) barrier(day string) func() {
	arrive := func(name string) *framework.Process {
		p, _ := r.shell.Start(strings.NewReplacer("deploy-41", day, `"$(uname -n)"`, name).Replace(r.command("Wait at a barrier", 1)))
		return p
	}
	waiting := []*framework.Process{arrive("a"), arrive("b"), arrive("b")}
	return func() {
		r.await("two arrivals", func() bool { return r.do("EXISTS", "barrier/"+day+"/a", "barrier/"+day+"/b").Int == 2 })
		if slices.ContainsFunc(waiting, func(p *framework.Process) bool { return !p.Running() }) {
			r.t.Error("a participant has left before the third arrived")
		}
		for _, p := range append(waiting, arrive("c")) {
			if code := r.exits(p); code != 0 {
				r.t.Errorf("a participant has exited with %d", code)
			}
		}
	}
}

// cron starts a run on three machines. Its first attempt fails.
func (r *recipes) cron(day string) func() {
	if day == "calm" {
		r.shell.Run(`printf '#!/bin/sh\nmkdir "failed.$PERIOD" 2>/dev/null && exit 3\necho run >>"runs.$PERIOD"\n' >report; chmod +x report`)
	}
	line := strings.Fields(r.command("Run a cron job once", 2))[5:]
	var machines []*framework.Process
	for range 3 {
		p, _ := r.shell.Start("PERIOD=" + day + " " + strings.Join(line, " "))
		machines = append(machines, p)
	}
	return func() {
		codes := []int{r.exits(machines[0]), r.exits(machines[1]), r.exits(machines[2])}
		slices.Sort(codes)
		if runs, _ := os.ReadFile(filepath.Join(r.shell.Dir, "runs."+day)); string(runs) != "run\n" || !slices.Equal(codes, []int{0, 0, 3}) {
			r.t.Errorf("the successful runs are %q, and the machines have exited with %v", runs, codes)
		}
	}
}

// settings pushes two commits, and starts a job for each in its own shallow clone. The older job runs again afterwards.
func (r *recipes) settings() recipe {
	apply := r.command("Apply settings from git", 1)
	r.shell.Run("git init -q -b main origin")
	commit := func(color string) {
		r.shell.Run(fmt.Sprintf(`cd origin
			printf '{"kahuna-export":1}\n{"key":"config/color","value":"%s"}\n{"kahuna-export-end":true}\n' >config.jsonl
			git add config.jsonl; git commit -qm change; git clone -q --depth 1 "file://$PWD" ../%[1]s`, color))
	}
	job := func(clone string) *framework.Process {
		p, _ := r.shell.Start("-C " + clone + " " + apply)
		return p
	}
	return func(day string) func() {
		commit("old-" + day)
		commit("new-" + day)
		older, newer := job("old-"+day), job("new-"+day)
		return func() {
			codes := []int{r.exits(older), r.exits(newer), r.exits(job("old-" + day))}
			if got := r.do("GET", "config/color").Text; got != "new-"+day || !slices.Equal(codes, []int{0, 0, 0}) {
				r.t.Errorf("the setting is %q, and the jobs have exited with %v", got, codes)
			}
			if day == "recreation" {
				r.shell.Run("cd origin; git mv config.jsonl moved.jsonl; git commit -qm move; " + strings.Replace(apply, "config.jsonl", "moved.jsonl", 1))
				r.do("SET", "config/color", "manual")
				commit("later")
				if code, got := r.exits(job("later")), r.do("GET", "config/color").Text; code != 1 || got != "manual" {
					r.t.Errorf("after a manual change, the job has exited with %d, and the setting is %q", code, got)
				}
			}
		}
	}
}

// TestRecipesWithoutAFault checks the rules that a bad day exercises only by chance.
func TestRecipesWithoutAFault(t *testing.T) {
	t.Parallel()
	r := newRecipes(t)

	// The commit takes effect, but its reply is lost, and no server tells its outcome.
	p := startProxy(t, r.cluster.addrs[0])
	commits := 0
	p.setFilter(func(c command) bool {
		if c.args[0] == "TXNSTATUS" {
			c.reject("ERR the outcome is not known")
			return false
		}
		if c.args[0] == "COMMIT" && commits == 0 {
			c.client.Close()
			c.client.silent.Store(true) // keeps the server's connection open
			commits++
		}
		return true
	})
	r.do("SET", "balance/shop", "100")
	charge := r.command("Charge once", 1)
	if out := r.shell.Run("KAHUNA_ADDR=" + p.addr + " " + charge); !strings.Contains(out, "trying again") || !strings.HasSuffix(out, "\n70\n") {
		t.Errorf("after an uncertain commit, the program prints %q", out)
	}
	if out, err := r.shell.Try(charge + "0"); err == nil || r.do("GET", "balance/shop").Text != "70" {
		t.Errorf("for another amount, the program prints %q, %v", out, err)
	}

	// A holder that does not know of its loss writes nothing.
	got := r.shell.Run(`PYTHON - python examples/python <<'END'
import sqlite3, sys
sys.path.append(sys.argv[2])
import shards
db = sqlite3.connect(":memory:")
db.executescript(shards.SCHEMA)
for token in 33, 34, 33:
    db.execute(shards.CLAIM, {"shard": 1, "token": token})
    print(shards.work(db, 1, token, "worker"), end=" ")
END`)
	if got != "True True False " {
		t.Errorf("the writes with the tokens 33, 34 and 33 returned %q", got)
	}
	source, err := os.ReadFile("../../examples/python/shards.py")
	for _, statement := range docrun.Blocks(t, recipesGuide, "Share shards among workers", 4)[1:3] {
		if words := func(s string) string { return strings.Join(strings.Fields(s), " ") }; err != nil || !strings.Contains(words(string(source)), words(statement)) {
			t.Errorf("shards.py lacks the guide's statement %q; error %v", statement, err)
		}
	}
}
