package growth

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"kahuna/client"
	"kahuna/tests/bench/system"
	"kahuna/tests/framework"
)

// lockCycles is how often a client's run acquires a lock, writes under it and releases it.
const lockCycles = 50

// execute runs a program in e.Dir, and returns its standard output and its CPU time.
func (e *Env) execute(env []string, program string, args ...string) (string, time.Duration) {
	if e.err != nil {
		return "", 0
	}
	ctx, cancel := context.WithTimeout(e.ctx, 4*replyTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stderr = e.Dir, env, &stderr
	out, err := cmd.Output()
	if err != nil {
		e.ok(fmt.Errorf("%s: %w: %.500q", filepath.Base(program), err, &stderr))
		return "", 0
	}
	return string(out), cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
}

// kahuna runs a subcommand against the target, and returns its output. It inherits no KAHUNA variable.
func (e *Env) kahuna(line string) string {
	env := []string{"KAHUNA_ADDR=" + e.Listen[0], "PATH=" + os.Getenv("PATH")}
	out, cpu := e.execute(env, e.Program, e.expand(line, rand.IntN(tenth(e.Size)))...)
	e.clientCPU += cpu
	return out
}

// prints returns a step whose figure is how often the output of a subcommand contains a text.
func prints(line, text string) step {
	return func(e *Env) int { return strings.Count(e.kahuna(line), text) }
}

// printsNumber returns a step whose figure is the output of a subcommand, or 0 if that is no number.
func printsNumber(line string) step {
	return func(e *Env) int {
		n, _ := strconv.Atoi(strings.TrimSpace(e.kahuna(line)))
		return n
	}
}

// causes returns a step that runs a subcommand, and has the figure of the check that follows it.
func causes(line string, check step) step {
	return func(e *Env) int {
		e.kahuna(line)
		return check(e)
	}
}

var keyCount = regexp.MustCompile(`(\d+) (?:keys|records)`)

// reportsKeys returns a step whose figure is the number of keys that a subcommand reports. It is capped at the size,
// because other jobs add keys.
func reportsKeys(line string) step {
	return func(e *Env) int {
		match := keyCount.FindStringSubmatch(e.kahuna(line))
		if match == nil {
			return 0
		}
		n, _ := strconv.Atoi(match[1]) // The pattern admits only digits.
		return min(e.Size, n)
	}
}

// checkedBackup writes a new backup, and verifies it without counting the CPU time of that check.
func checkedBackup(e *Env) int {
	e.kahuna("backup backup-$run")
	cpu := e.clientCPU
	keys := reportsKeys("backup verify backup-$run")(e)
	e.clientCPU = cpu
	return keys
}

// restoreSurvivor writes the data directory "survivor".
func restoreSurvivor(e *Env) {
	backUp(e)
	e.kahuna("restore backup --data-dir survivor --sequence-skip 0")
}

// backUp writes the file "backup", unless an earlier job has.
func backUp(e *Env) {
	if _, err := os.Stat(filepath.Join(e.Dir, "backup")); err != nil {
		e.kahuna("backup backup")
	}
}

// fillSource returns a set-up that replaces the keys of the Redis server at $source with those that fill writes.
func fillSource(fill func(*Env)) func(*Env) {
	return func(e *Env) {
		addr, err := e.Source()
		if !e.ok(err) {
			return
		}
		e.marks["source"] = addr
		target := e.conn
		e.conn = e.dial(addr)
		e.do("FLUSHALL")
		fill(e)
		e.conn = target
	}
}

// page returns a step whose figure is 1 if a page of the console matches a regular expression.
func page(path, pattern string) step {
	want := regexp.MustCompile(pattern)
	return func(e *Env) int {
		const adminPort = 3
		browser := http.Client{Timeout: replyTimeout}
		r, err := browser.Get("http://" + e.Listen[adminPort] + e.expand("/ui/"+path, 0)[0])
		if !e.ok(err) {
			return 0
		}
		defer r.Body.Close()
		body, err := io.ReadAll(r.Body)
		if err == nil && r.StatusCode != http.StatusOK {
			err = fmt.Errorf("the page %s has the status %s, want 200", r.Request.URL, r.Status)
		}
		return count(e.ok(err) && want.Match(body))
	}
}

// goClient returns a step that calls run with a new pool, and counts the CPU time of this process.
func goClient(run func(*Env, *client.Pool) int) step {
	return func(e *Env) int {
		pool := client.NewPool(client.Options{Addrs: e.Listen[:1]})
		defer pool.Close()
		before, err := system.ReadUsage(os.Getpid())
		e.ok(err)
		n := run(e, pool)
		after, err := system.ReadUsage(os.Getpid())
		e.ok(err)
		e.clientCPU += after.CPU - before.CPU
		return n
	}
}

func goList(e *Env, pool *client.Pool) int {
	keys, _, err := pool.List(e.ctx, "k/")
	e.ok(err)
	return len(keys)
}

func goLock(e *Env, pool *client.Pool) (n int) {
	for ; n < lockCycles; n++ {
		hold, err := pool.Mutex("job", 0).TryLock(e.ctx)
		if !e.ok(err) {
			break
		}
		_, err = pool.Set(e.ctx, "state", "done", client.IfHeld("job", hold.Token()))
		e.ok(err)
		e.ok(hold.Unlock(e.ctx))
	}
	return n
}

// The programs for Python and Node.js do the same as goList for 0 cycles, and otherwise the same as goLock. They print
// their figure and the microseconds of CPU time that they have used after loading the library.
const (
	pythonProgram = `
import sys, time, kahuna
began: float = time.process_time()
done: int = 0
cycles: int = int(sys.argv[2])
with kahuna.Client([sys.argv[1]]) as client:
    if cycles == 0:
        done = len(client.snapshot("k/").entries)
    for _ in range(cycles):
        with client.mutex("job").acquire() as hold:
            done += hold.set("state", "done") > 0
    print(done, round((time.process_time() - began) * 1e6))
`
	nodeProgram = `
import { Client } from "./client/src/index.js";
const began = process.cpuUsage();
const client = new Client([process.argv[1]]);
const cycles = Number(process.argv[2]);
let done = cycles === 0 ? (await client.snapshot("k/")).entries.length : 0;
for (let i = 0; i < cycles; i++) {
  if ((await client.mutex("job").run((hold) => hold.set("state", "done"))) > 0) done++;
}
const used = process.cpuUsage(began);
console.log(done, used.user + used.system);
await client.close();
`
)

// findPython sets the marks "python" and "pythonpath" to an interpreter that has redis-py, and to its search path.
func findPython(e *Env) {
	candidates := append(filepath.SplitList(os.Getenv("TEST_PYTHONS")), "python3")
	for _, program := range candidates {
		if e.marks["python"] == "" && exec.CommandContext(e.ctx, program, "-c", "import redis").Run() == nil {
			e.marks["python"] = program
		}
	}
	if e.marks["python"] == "" {
		e.ok(fmt.Errorf("%w: none of %q has redis-py; install it", ErrUnavailable, candidates))
		return
	}
	root, err := framework.Root()
	e.ok(err)
	e.marks["pythonpath"] = filepath.Join(root, "clients/python/src") + ":" + os.Getenv("PYTHONPATH")
}

// installNode copies the Node.js client to e.Dir, beside a link to the modules that include ioredis.
func installNode(e *Env) {
	if _, err := os.Stat(filepath.Join(e.Dir, "client")); err == nil {
		return
	}
	modules, _, _ := strings.Cut(os.Getenv("TEST_NODE_MODULES"), ":")
	_, nodeErr := exec.LookPath("node")
	_, modulesErr := os.Stat(filepath.Join(modules, "ioredis"))
	if err := cmp.Or(nodeErr, modulesErr); err != nil {
		e.ok(fmt.Errorf("%w: %v; install Node.js, and set TEST_NODE_MODULES to the absolute path of a node_modules with ioredis", ErrUnavailable, err))
		return
	}
	root, err := framework.Root()
	if e.ok(err) {
		e.ok(os.Symlink(modules, filepath.Join(e.Dir, "node_modules")))
		e.ok(os.CopyFS(filepath.Join(e.Dir, "client/src"), os.DirFS(filepath.Join(root, "clients/node/src"))))
		e.ok(os.WriteFile(filepath.Join(e.Dir, "package.json"), []byte(`{"type":"module"}`), 0o600))
	}
}

func python(cycles int) step {
	return func(e *Env) int {
		env := append(os.Environ(), "PYTHONPATH="+e.marks["pythonpath"])
		return e.interpret(env, cycles, e.marks["python"], "-B", "-c", pythonProgram)
	}
}

func node(cycles int) step {
	return func(e *Env) int { return e.interpret(nil, cycles, "node", "--input-type=module", "-e", nodeProgram) }
}

// interpret runs pythonProgram or nodeProgram, and returns its figure.
func (e *Env) interpret(env []string, cycles int, interpreter string, args ...string) (n int) {
	out, _ := e.execute(env, interpreter, append(args, e.Listen[0], strconv.Itoa(cycles))...)
	var microseconds time.Duration
	if _, err := fmt.Sscan(out, &n, &microseconds); err != nil {
		e.ok(fmt.Errorf("%s printed %.100q, want two numbers: %w", interpreter, out, err))
	}
	e.clientCPU += microseconds * time.Microsecond
	return n
}
