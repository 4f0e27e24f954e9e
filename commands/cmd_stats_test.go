package commands

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/redis/resp"
)

// Commands are counted whether they are single, pipelined, queued, scripted, blocking or rejected.
func TestCommandStats(t *testing.T) {
	r := newFixture(command.Limits{})
	c := r.client(1, 2)
	counted := regexp.MustCompile(`usec=\d+,usec_per_call=[\d.]+,`)
	stats := func(names ...string) string {
		text, all := c.do(t, "INFO commandstats"), []string{}
		for _, line := range strings.Split(text, "\r\n") {
			for _, name := range names {
				if strings.HasPrefix(line, "cmdstat_"+name+":") {
					all = append(all, counted.ReplaceAllString(strings.TrimPrefix(line, "cmdstat_"), ""))
				}
			}
		}
		return strings.Join(all, " ")
	}
	c.do(t, "CONFIG RESETSTAT")
	for _, line := range []string{"SET k v", "INCR k", "SET", "SET k v nonsense", "MULTI", "SET k 1", "INCR k", "INCR k", "EXEC", "EVAL \"return redis.call('get', 'k')\" 0", "GET k",
		"LOCK l a 1000 WAIT 10", "BEGIN", "SET k 2", "COMMIT"} {
		c.do(t, line)
	}
	want := "exec:calls=1,rejected_calls=0,failed_calls=0 get:calls=2,rejected_calls=0,failed_calls=0 incr:calls=3,rejected_calls=0,failed_calls=1 " +
		"lock:calls=1,rejected_calls=0,failed_calls=0 set:calls=4,rejected_calls=1,failed_calls=1"
	if got := stats("set", "incr", "get", "exec", "lock"); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if text := c.do(t, "INFO"); strings.Contains(text, "cmdstat_") || strings.Contains(text, "percentiles") {
		t.Error("plain INFO includes the command statistics")
	}
	if text := c.do(t, "INFO everything"); !strings.Contains(text, "cmdstat_set:") || !strings.Contains(text, "latency_percentiles_usec_set:p50=") {
		t.Error("INFO everything lacks a section")
	}
}

// INFO latencystats and LATENCY HISTOGRAM report the recorded durations.
func TestLatencies(t *testing.T) {
	r := newFixture(command.Limits{})
	c := r.client(1, 2)
	c.do(t, "CONFIG RESETSTAT")
	row := r.Table.Find([]byte("get"))
	for i := range 100 {
		row.Stats.Record(1, 0, time.Duration(i)*time.Microsecond, true)
	}
	if got := c.do(t, "INFO latencystats"); !strings.Contains(got, "latency_percentiles_usec_get:p50=51.000,p99=103.000,p99.9=103.000\r\n") {
		t.Errorf("%q", got)
	}
	if got := c.do(t, "LATENCY HISTOGRAM get nosuch"); got != "*2\r\n$3\r\nget\r\n*4\r\n$5\r\ncalls\r\n:100\r\n$14\r\nhistogram_usec\r\n"+
		"*16\r\n:1\r\n:2\r\n:2\r\n:3\r\n:4\r\n:5\r\n:8\r\n:9\r\n:16\r\n:16\r\n:32\r\n:32\r\n:64\r\n:64\r\n:128\r\n:100\r\n" {
		t.Errorf("%q", got)
	}
	if got := c.do(t, "CONFIG SET latency-tracking-info-percentiles \"0 25.5 101\""); !strings.HasPrefix(got, "-ERR CONFIG SET failed") {
		t.Errorf("%q", got)
	}
	c.do(t, "CONFIG SET latency-tracking-info-percentiles \"0.0 100.0\"")
	if got := c.do(t, "INFO latencystats"); !strings.Contains(got, "latency_percentiles_usec_get:p0=0.000,p100=103.000\r\n") {
		t.Errorf("%q", got)
	}
	c.do(t, "CONFIG RESETSTAT")
	c.do(t, "CONFIG SET latency-tracking no")
	c.do(t, "GET k")
	if got := c.do(t, "LATENCY HISTOGRAM get"); got != "*0\r\n" {
		t.Errorf("%q", got)
	}
}

// MONITOR shows commands as they were sent, except for passwords.
func TestMonitor(t *testing.T) {
	r := newFixture(command.Limits{})
	m, c := r.listener(1, 2), r.listener(2, 2)
	if got := m.do(t, "MONITOR"); got != "+OK\r\n" {
		t.Fatalf("%q", got)
	}
	c.do(t, `SET k "a\"\n\x01b"`)
	c.send(lines("AUTH u secret;HELLO 3 AUTH default secret SETNAME x;CONFIG GET a;MULTI;INCR k;NOPE")...)
	want := `+1748736000.000000 [0 127.0.0.1:1000] "SET" "k" "a\"\n\x01b"
+1748736000.000000 [0 127.0.0.1:1000] "AUTH" "(redacted)" "(redacted)"
+1748736000.000000 [0 127.0.0.1:1000] "HELLO" "3" "AUTH" "(redacted)" "(redacted)" "SETNAME" "x"
+1748736000.000000 [0 127.0.0.1:1000] "MULTI"
+1748736000.000000 [0 127.0.0.1:1000] "INCR" "k"
`
	if got := strings.ReplaceAll(m.takePushed(), "\r", ""); got != want {
		t.Errorf("%s\nwant:\n%s", got, want)
	}
	if got := m.do(t, "PING"); got != "+PONG\r\n" || !m.s.Listening() {
		t.Errorf("%q", got)
	}
	c.send([]string{"DISCARD"}, []string{"EVAL", "redis.call('SET', KEYS[1], 'v')", "1", "k"})
	if got := m.takePushed(); !strings.Contains(got, `"EVAL"`) || !strings.HasSuffix(got, "[0 lua] \"SET\" \"k\" \"v\"\r\n") {
		t.Errorf("a script: %q", got)
	}
	if got := m.do(t, "RESET"); got != "+RESET\r\n" || m.takePushed() != "" {
		t.Errorf("RESET: %q", got)
	}
	c.do(t, "PING")
	if got := m.takePushed(); got != "" || r.Stats.Monitors.Active() {
		t.Errorf("after RESET: %q", got)
	}
	m.do(t, "MONITOR")
	m.s.Close()
	if r.Stats.Monitors.Active() {
		t.Error("a closed session still monitors")
	}
}

// MONITOR requires Conn.Push, which bounds the data queued for a client.
func TestMonitorNeedsPush(t *testing.T) {
	r := newFixture(command.Limits{})
	s := r.Open(command.Conn{ID: 1})
	var w resp.Writer
	s.Serve(t.Context(), bytesOf("MONITOR"), &w)
	if got := string(w.Bytes()); !strings.HasPrefix(got, "-ERR") || r.Stats.Monitors.Active() {
		t.Errorf("%q", got)
	}
}

func TestSlowlog(t *testing.T) {
	r := newFixture(command.Limits{})
	slow := time.Duration(0)
	r.Now = func() time.Time { r.clock = r.clock.Add(slow); return r.clock }
	c := r.listener(1, 2)
	c.do(t, "CLIENT SETNAME one")
	c.do(t, "SET quick 1")
	slow = 20 * time.Millisecond
	c.send(lines("AUTH default secret;SET k v;GET k")...)
	c.do(t, "MSET "+strings.Repeat("k v ", 40)+strings.Repeat("x", 200)+" v")
	slow = 0
	if got := c.do(t, "SLOWLOG LEN"); got != ":3\r\n" {
		t.Errorf("%q", got)
	}
	got := c.do(t, "SLOWLOG GET")
	for _, part := range []string{":20000\r\n", "AUTH\r\n$10\r\n(redacted)\r\n$10\r\n(redacted)", "... (1 more commands of the pipeline)", "... (52 more arguments)", "$3\r\none\r\n"} {
		if !strings.Contains(got, part) {
			t.Errorf("no %q in %q", part, got)
		}
	}
	if strings.Contains(got, "secret") || !wellFormed(got, 1) {
		t.Errorf("%q", got)
	}
	c.do(t, "CONFIG SET slowlog-max-len 1")
	if got := c.do(t, "SLOWLOG GET -1"); !strings.HasPrefix(got, "*1\r\n*6\r\n:2\r\n") {
		t.Errorf("%q", got)
	}
}
