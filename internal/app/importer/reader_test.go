package importer

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"kahuna/client"
)

// meter is a connection that records the largest number of bytes between two requests.
type meter struct {
	net.Conn
	bytes int
	peak  *int
}

func (m *meter) Write(b []byte) (int, error) {
	m.bytes = 0
	return m.Conn.Write(b)
}

func (m *meter) Read(b []byte) (int, error) {
	n, err := m.Conn.Read(b)
	m.bytes += n
	*m.peak = max(*m.peak, m.bytes)
	return n, err
}

// shapesScript creates keys whose estimate, memory or first elements hide their size.
const shapesScript = `
	local large = string.rep('x', 100000)
	for i = 1, 20 do
		redis.call('set', 'string' .. i, large)
		for field = 1, 40 do redis.call('hset', 'document' .. i, field, 'v') end
		redis.call('hset', 'document' .. i, 'body', large)
		redis.call('rpush', 'compressed' .. i, string.rep('a', 9000), large, large, string.rep('z', 9000))
		for entry = 1, 90 do redis.call('xadd', 'names' .. i, entry .. '-0', string.rep('n', 1500), 'v') end
	end
	for i = 1, 630 do
		local element = i .. (i > 600 and large or '')
		redis.call('rpush', 'list', element)
		redis.call('zadd', 'zset', i, element)
		redis.call('xadd', 'stream', i .. '-0', 'f', element)
		redis.call('sadd', 'set', i .. string.sub(large, 1, i * 10))
		redis.call('hset', 'hash', i, string.sub(large, 1, i * 10))
	end
	redis.call('xgroup', 'create', 'stream', 'g', 0)
	redis.call('xreadgroup', 'group', 'g', string.rep('c', 4000), 'count', 600, 'streams', 'stream', '>')`

func TestRepliesInFlightAreBounded(t *testing.T) {
	from := startRedis(t, "--enable-debug-command", "yes", "--list-compress-depth", "1", "--maxmemory", "40mb", "--maxmemory-policy", "allkeys-lru")
	to := startRedis(t, "--enable-debug-command", "yes")
	from.must("EVAL", shapesScript, "0")
	for _, rules := range []string{"+@all", "+@all -memory", "+@all -eval_ro", "+@all -@scripting", "+@all -@scripting -memory", "+@read"} {
		from.must(append([]string{"ACL", "SETUSER", "reader", "reset", "on", ">secret", "~*"}, strings.Fields(rules)...)...)
		from.must("CONFIG", "RESETSTAT")
		to.must("FLUSHALL")
		peak := 0
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := new(net.Dialer).DialContext(ctx, network, addr)
			return &meter{Conn: c, peak: &peak}, err
		}
		_, err := to.importFrom(from, Options{Source: client.Options{User: "reader", Password: "secret", Dial: dial}, OneDatabase: true})
		if err != nil || peak > replyBytesMax {
			t.Errorf("%s: %d bytes were in flight: %v", rules, peak, err)
		}
		if got, want := to.must("DEBUG", "DIGEST").Text, from.must("DEBUG", "DIGEST").Text; got != want {
			t.Errorf("%s: the target's digest is %s, want %s", rules, got, want)
		}
		// Without the script, each of the 630 members needs a request.
		stats := parseInfo(from.must("INFO", "commandstats"))
		scripted := rules != "+@read" && !strings.Contains(rules, "scripting")
		if ranges := subfields(stats["cmdstat_zrange"]).number("calls"); scripted != (ranges < 300) {
			t.Errorf("%s: the sorted set took %d calls", rules, ranges)
		}
	}
}

func TestLargeCollectionIsNotMeasuredWhole(t *testing.T) {
	from, to := startRedis(t, "--slowlog-log-slower-than", "0", "--slowlog-max-len", "10000"), startRedis(t)
	from.must("EVAL", "for i = 1, 2000 do redis.call('sadd', 'set', 'm' .. i) end", "0")
	from.must("SLOWLOG", "RESET")
	if r, err := to.importFrom(from, Options{}); err != nil || r.Elements != 2000 {
		t.Fatalf("%+v, %v", r, err)
	}
	for _, entry := range from.must("SLOWLOG", "GET", "-1").Parts {
		if command := strings.Join(texts(entry.Parts[3]), " "); strings.HasSuffix(command, "SAMPLES 0") {
			t.Errorf("the source ran %s", command)
		}
	}
}

// Redis walks the list for each LRANGE, so a long list must be read with few of them.
func TestLongListTakesFewCommands(t *testing.T) {
	const elements = 100_000
	from, to := startRedis(t, "--enable-debug-command", "yes"), startRedis(t, "--enable-debug-command", "yes")
	from.must("EVAL", "for i = 1, ARGV[1] do redis.call('rpush', 'list', i % 30000 == 0 and ('x'):rep(600000) or i) end", "0", decimal(elements))
	if r, err := to.importFrom(from, Options{}); err != nil || r.Elements != elements {
		t.Fatalf("%+v, %v", r, err)
	}
	if got, want := to.must("DEBUG", "DIGEST").Text, from.must("DEBUG", "DIGEST").Text; got != want {
		t.Errorf("the target's digest is %s, want %s", got, want)
	}
	if calls := subfields(parseInfo(from.must("INFO", "commandstats"))["cmdstat_lrange"]).number("calls"); calls > elements/200 {
		t.Errorf("the list took %d calls", calls)
	}
}

func TestOversizedElementStaysAtTheSource(t *testing.T) {
	from, to := startRedis(t), startRedis(t)
	from.must("RPUSH", "list", "first", strings.Repeat("x", stringBytesMax+1))
	r, err := to.importFrom(from, Options{})
	sent := parseInfo(from.must("INFO")).number("total_net_output_bytes")
	if !errors.Is(err, ErrIncomplete) || r.Failed != 1 || sent > replyBytesMax || to.must("DBSIZE").Int != 0 {
		t.Errorf("%+v, %v; the source sent %d bytes", r, err, sent)
	}
}
