package compat

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	kahuna "kahuna/client"
)

func TestPythonLockExample(t *testing.T) {
	lockExample(t, "python-example", nil, redisPython(t), "../../examples/python/lock.py")
}

func TestNodeLockExample(t *testing.T) {
	for _, dir := range nodeModules(t) {
		lockExample(t, "node-example", []string{"NODE_PATH=" + dir}, "node", "../../examples/node/lock.js")
	}
}

// lockExample checks that an example renews its lock, stops when the lock is broken, and releases
// it at its end.
func lockExample(t *testing.T, name string, env []string, interpreter, script string) {
	if _, err := os.Stat(script); err != nil { // also makes `go test` track the file
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	pool := kahuna.NewPool(kahuna.Options{Addrs: []string{addr}})
	defer pool.Close()
	do := func(args ...string) kahuna.Reply {
		t.Helper()
		r, err := pool.Do(ctx, args...)
		if err != nil {
			t.Fatalf("%q: %v", args, err)
		}
		return r
	}
	env = append(env, "KAHUNA_ADDR="+addr)
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, interpreter, script, name, "600")
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), &stderr
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	var token int64
	if _, err := fmt.Fscanf(bufio.NewReader(out), "token %d\n", &token); err != nil {
		t.Fatalf("no token: %v; %v: %s", err, cmd.Wait(), &stderr)
	}
	changes := do("KCHANGES", name, "LOCKS", "BLOCK", "60000").Parts[1].Parts
	if len(changes) == 0 || changes[0].Parts[3].Nil() {
		t.Errorf("the next change of the lock is not a renewal: %v", changes)
	}
	if got := do("GET", "work/"+name).Text; got != fmt.Sprint(token) {
		t.Errorf("the fenced write stored %q, want the token %d", got, token)
	}
	do("LOCKBREAK", name)
	if err := cmd.Wait(); err == nil || !strings.Contains(stderr.String(), "the lock was lost") {
		t.Errorf("after LOCKBREAK: %v: %s", err, &stderr)
	}
	program(t, env, interpreter, script, name, "0")
	if info := do("LOCKINFO", name); !info.Nil() {
		t.Errorf("the lock was not released: %v", info)
	}
}
