package e2e

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"kahuna/commands/scripttest"
	"kahuna/tests/framework"
)

func TestImport(t *testing.T) {
	source := scripttest.Redis(t)
	s := start(t, framework.ServerConfig{Dir: t.TempDir()})
	redis, target := connect(t, source), connect(t, s.Listen)
	do(t, redis, "EVAL", `
		for _, n in ipairs{3, 3000} do
			for i = 1, n do
				local element = string.rep('e', 40) .. i
				redis.call('rpush', 'list' .. n, element)
				redis.call('hset', 'hash' .. n, element, i)
				redis.call('sadd', 'set' .. n, element)
				redis.call('zadd', 'zset' .. n, i / 7, element)
			end
		end
		for i = 1, 700 do redis.call('set', 'string' .. i, '\0\255' .. i) end
		redis.call('zadd', 'zset3', '-inf', '')
		redis.call('set', 'empty', '')
		redis.call('set', '', 'no name')
		redis.call('setrange', 'huge', 5000000, 'x')
		redis.call('xadd', 'stream', '*', 'f', 'v')
		for _, key in ipairs{'string1', 'set3', 'list3000'} do redis.call('pexpireat', key, 3000000000123) end
		redis.call('select', 7)
		redis.call('set', 'string1', 'seven')`, "0")
	do(t, redis, "CONFIG", "SET", "requirepass", "s3cret")
	run := func(wantCode int, want string, args ...string) {
		t.Helper()
		cmd := exec.Command(program, append([]string{"import", "--addr", s.Listen}, args...)...)
		out, _ := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != wantCode || !strings.Contains(string(out), want) || strings.Contains(string(out), "s3cret") {
			t.Fatalf("import %v: exit code %d, want %d and %q in:\n%s", args, cmd.ProcessState.ExitCode(), wantCode, want, out)
		}
	}
	url := "redis://:s3cret@" + source
	run(77, "source: NOAUTH", "redis://"+source)
	run(64, "same database", "redis://"+s.Listen)
	run(64, "must name one database", url, "--db", "3")

	// This is what an interrupted import leaves.
	do(t, target, "RPUSH", "list3000", strings.Repeat("e", 40)+"1")
	do(t, target, "SET", "hash3", "another type")
	run(0, "copied 710 keys", url)
	run(0, "skipped 3 keys\n  1: a value is larger than value-bytes-max", url)
	for _, n := range []int{3, 3000} {
		for _, line := range []string{"LRANGE list%d 0 -1", "HGETALL hash%d", "SMEMBERS set%d", "ZRANGE zset%d 0 -1", "PEXPIRETIME list%d",
			"PEXPIRETIME set%d", "GET string%d", "ZCOUNT zset%d 0.2 100"} {
			args := strings.Fields(fmt.Sprintf(line, n))
			got, want := strings.Fields(strings.Trim(do(t, target, args...).String(), "[]")), strings.Fields(strings.Trim(do(t, redis, args...).String(), "[]"))
			if args[0] == "HGETALL" || args[0] == "SMEMBERS" {
				slices.Sort(got)
				slices.Sort(want)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%v: got %.200s, want %.200s", args, fmt.Sprint(got), fmt.Sprint(want))
			}
		}
	}
	do(t, redis, "ACL", "SETUSER", "limited", "on", ">s3cret", "~other:*", "+@all")
	run(1, "skipped 1 keys\n  1: the source replied: NOPERM", "redis://limited:s3cret@"+source+"/7")
	run(0, "copied 1 keys", url+"/7", "--db", "3")
	for _, db := range []string{"3", "7"} {
		do(t, target, "SELECT", db)
		if got := do(t, target, "GET", "string1").Text; got != "seven" {
			t.Errorf("database %s has %q", db, got)
		}
	}
}
