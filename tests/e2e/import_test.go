package e2e

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/commands/scripttest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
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
		redis.call('setbit', 'bitmap', 70, 1)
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
	run(64, "kahuna kv export", "redis://"+s.Listen)
	run(64, "same database", url, "--addr", url)
	run(64, "must name one database", url, "--db", "3")

	// This is what an interrupted import leaves.
	do(t, target, "RPUSH", "list3000", strings.Repeat("e", 40)+"1")
	do(t, target, "SET", "hash3", "another type")
	run(1, "copied 711 keys", url)
	run(0, "skipped 2 keys\n  1: a value is larger than value-bytes-max", url, "--allow-skipped")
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
	expect(t, target, "70", "BITPOS", "bitmap", "1")
	run(0, "copied 1 keys", url+"/7", "--db", "3")
	for _, db := range []string{"3", "7"} {
		do(t, target, "SELECT", db)
		if got := do(t, target, "GET", "string1").Text; got != "seven" {
			t.Errorf("database %s has %q", db, got)
		}
	}
}

// streamsScript creates streams of two sizes: the import reads small ones whole and large ones in pages.
const streamsScript = `
	for _, n in ipairs{12, 3000} do
		local function fill(key)
			for i = 1, n do redis.call('xadd', key, i .. '-7', 'number', i, 'number', '\0\255') end
			for _, group in ipairs{'g', 'import', ''} do redis.call('xgroup', 'create', key, group, 0) end
			redis.call('xgroup', 'createconsumer', key, 'g', 'idle')
			redis.call('xreadgroup', 'group', 'g', 'a', 'count', n / 2, 'streams', key, '>')
			redis.call('xreadgroup', 'group', 'g', 'b', 'streams', key, '>')
			redis.call('xreadgroup', 'group', '', '', 'count', n - 2, 'streams', key, '>')
			redis.call('xack', key, 'g', '1-7', '6-7')
			redis.call('xclaim', key, 'g', 'b', 0, '2-7', '5-7', 'time', 1700000000000, 'retrycount', 9)
		end
		fill('trimmed' .. n)
		redis.call('xtrim', 'trimmed' .. n, 'minid', 4)
		redis.call('pexpireat', 'trimmed' .. n, 3000000000123)
		fill('deleted' .. n)
		redis.call('xdel', 'deleted' .. n, '2-7', '5-7', '6-7', n .. '-7')
		redis.call('xsetid', 'deleted' .. n, '99999-5')
		fill('emptied' .. n)
		redis.call('xtrim', 'emptied' .. n, 'maxlen', 0)
	end
	redis.call('xgroup', 'create', 'new', 'g', '5-5', 'mkstream')
	redis.call('xadd', 'empty', 'maxlen', 0, '18446744073709551615-18446744073709551615', 'f', 'v')`

func TestImportStreams(t *testing.T) {
	source := scripttest.Redis(t)
	s := start(t, framework.ServerConfig{Dir: t.TempDir()})
	redis, target := connect(t, source), connect(t, s.Listen)
	do(t, redis, "EVAL", streamsScript, "0")
	do(t, target, "XADD", "trimmed12", "*", "left by", "an earlier import")
	out, err := exec.Command(program, "import", "--addr", s.Listen, "redis://"+source).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "8 stream") {
		t.Fatalf("%v: %s", err, out)
	}
	for _, key := range do(t, redis, "KEYS", "*").Parts {
		got, want := streamState(t, target, key.Text), streamState(t, redis, key.Text)
		if len(got) != len(want) {
			t.Fatalf("%s has %d details, want %d", key.Text, len(got), len(want))
		}
		for i := range want {
			if got[i] != want[i] {
				t.Fatalf("%s has %s, want %s", key.Text, got[i], want[i])
			}
		}
	}
}

// streamState lists what the import preserves of a stream. The delivery times of a large stream are
// derived from idle times, so it tells only whether they lie in the year of the XCLAIM.
func streamState(t *testing.T, c *wire.Conn, key string) (details []string) {
	add := func(r *wire.Reply, fields ...string) {
		for _, name := range fields {
			details = append(details, name+" "+r.Field(name).String())
		}
	}
	info := do(t, c, "XINFO", "STREAM", key, "FULL", "COUNT", "0")
	add(info, "length", "last-generated-id", "max-deleted-entry-id", "entries-added", "entries")
	for _, group := range info.Field("groups").Parts {
		add(group, "name", "last-delivered-id", "entries-read", "pel-count")
		for _, p := range group.Field("pending").Parts {
			delivered := p.Parts[2].String()
			if strings.HasSuffix(key, "3000") {
				delivered = fmt.Sprint(time.UnixMilli(p.Parts[2].Int).Year() == 2023)
			}
			details = append(details, fmt.Sprint("pending ", p.Parts[0], p.Parts[1], " at ", delivered, " ", p.Parts[3]))
		}
		for _, consumer := range group.Field("consumers").Parts {
			add(consumer, "name", "pel-count")
		}
	}
	return append(details, "expiry "+do(t, c, "PEXPIRETIME", key).String())
}
