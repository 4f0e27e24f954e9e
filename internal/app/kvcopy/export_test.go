package kvcopy

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/app/kvfile"
	"kahuna/internal/app/remote"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
)

func TestExportReadsOneTimestamp(t *testing.T) {
	f := start(t)
	f.do("SET a 1 PXAT 3787009445678")
	f.do("HSET h z 1 a 2")
	f.do("KSET leased 1 LEASE %s", f.do("LEASE GRANT 600000"))
	f.do("KSET lost 1 NOREV")
	f.do("XADD x 1-0 f v")
	f.once("KPREFIX", func() {
		f.do("MSET a 2 b 2 leased 2")
		f.do("SET lost 2") // The old value would stay readable until the intent of an MSET is resolved.
		f.do("DEL h x")
	})
	got, report := f.export(ExportOptions{})
	want := file(`{"key":"a","value":"1","expires":"2090-01-02T03:04:05.678Z"}`,
		`{"key":"h","type":"hash","field":"a","value":"2"}`, `{"key":"h","type":"hash","field":"z","value":"1"}`,
		`{"key":"x","type":"stream","part":"state","last-id":"1-0","entries-added":"1","max-deleted-id":"0-0"}`,
		`{"key":"x","type":"stream","part":"entry","id":"1-0","field":"f","value":"v"}`)
	want = strings.NewReplacer(`export":1`, `export":2`, "true}", `true,"missing":1}`).Replace(want)
	wantReport := ExportReport{Written: 3, Leased: kvfile.Tally{Count: 1, First: "leased"},
		Missing: 1, Lost: kvfile.Tally{Count: 1, First: "lost"}}
	if got != want || report != wantReport {
		t.Errorf("got %+v and\n%s", report, got)
	}
}

func TestExportOfDeletions(t *testing.T) {
	f := start(t)
	f.do("MSET plain 1 rewritten 1 recreated 1 twice 1 survivor 1 later 1")
	listed := f.now()
	f.do("MSET rewritten 2 unlisted 2")
	f.do("DEL plain rewritten recreated twice unlisted")
	f.do("MSET recreated 2 twice 2")
	f.do("DEL twice")
	ended := f.now()
	f.do("DEL later")
	got, report := f.export(ExportOptions{At: listed, DeletedBy: ended})
	want := file(str("plain", "1"), str("recreated", "1"), str("rewritten", "2"), str("twice", "2"))
	if got != want || report.DeletedAgain != (kvfile.Tally{Count: 1, First: "twice"}) {
		t.Errorf("got %+v and\n%s", report, got)
	}
}

func TestExportOfDeletionsIsExactOrIncomplete(t *testing.T) {
	f := start(t)
	f.do("HSET h z 1 a 2")
	f.do("KSET leased 1 LEASE %s", f.do("LEASE GRANT 600000"))
	f.do("SEQNEXT sequence")
	listed := f.now()
	f.do("DEL h leased")
	got, _ := f.export(ExportOptions{At: listed, DeletedBy: f.now()})
	want := file(`{"key":"h","type":"hash","field":"z","value":"1"}`, `{"key":"h","type":"hash","field":"a","value":"2"}`)
	if got != strings.Replace(want, "true}", `true,"missing":1}`, 1) {
		t.Errorf("got\n%s", got)
	}
}

// The feed has no deletion of an expired key, so only the listing at DeletedBy shows that it is gone.
func TestExportOfAnExpiredKey(t *testing.T) {
	f := start(t)
	f.do("MSET a 1 expired 1 z 1")
	listed := f.now()
	f.do("PEXPIRE expired 20")
	clock.Pause(t.Context(), 50*time.Millisecond)
	if got, report := f.export(ExportOptions{At: listed, DeletedBy: f.now()}); report.Written != 1 || !strings.Contains(got, `"expired"`) {
		t.Errorf("got %+v and\n%s", report, got)
	}
}

func TestExportOfAVersionThatWasNeverVisible(t *testing.T) {
	f := start(t)
	f.do("SET k 1")
	listed := f.now()
	f.do("BEGIN")
	f.do("SET k 2 PX 1")
	clock.Pause(t.Context(), 10*time.Millisecond)
	f.do("COMMIT")
	if got, _ := f.export(ExportOptions{At: listed, DeletedBy: f.now()}); got != file() {
		t.Errorf("got\n%s", got)
	}
}

func TestExportOfAnAsynchronousFlush(t *testing.T) {
	f := start(t)
	var lines []string
	for i := range 3000 { // The flush deletes only some of them at once.
		lines = append(lines, str(fmt.Sprintf("%04d", i), "1"))
	}
	f.imports(ImportOptions{}, file(lines...), counts{Created: len(lines)})
	before := f.now()
	f.do("SET 2999 2")
	f.do("FLUSHDB ASYNC")
	lines[2999] = str("2999", "2")
	if got, report := f.export(ExportOptions{At: before, DeletedBy: f.now()}); got != file(lines...) {
		t.Errorf("got %+v, and at the end %s", report, got[max(len(got)-100, 0):])
	}
}

func TestExportReadsEachKeyOnce(t *testing.T) {
	f := start(t)
	var lines, deleted []string
	for i := range 2*pageKeys + 100 {
		lines = append(lines, str(fmt.Sprintf("%04d", i), "1"))
	}
	f.imports(ImportOptions{}, file(lines...), counts{Created: len(lines)})
	listed := f.now()
	for _, i := range []int{0, pageKeys - 1, pageKeys + 1, len(lines) - 1} {
		f.do("DEL %04d", i)
		deleted = append(deleted, lines[i])
	}
	for want, o := range map[string]ExportOptions{file(lines...): {At: listed}, file(deleted...): {At: listed, DeletedBy: f.now()}} {
		for _, command := range []string{"KGET", "KEXISTS"} {
			var got string
			if n := f.count(command, func() { got, _ = f.export(o) }); n > 0 || got != want {
				t.Errorf("%+v: got %d bytes with %d %s commands, want %d bytes with none", o, len(got), n, command, len(want))
			}
		}
	}
}

// An export from listings equals one that reads each key, after any history.
func TestExportOfUnreadKeys(t *testing.T) {
	longtest.SkipIfQuick(t)
	f := start(t)
	r, lease := rand.New(rand.NewPCG(1, 125)), f.do("LEASE GRANT 600000")
	writes := [][]string{{"SET", "v"}, {"SET", "v", "PX", "600000"}, {"SET", "v", "PX", "3"}, {"KSET", "v", "LEASE", lease}, {"DEL"},
		{"HSET", "f", "v"}, {"RPUSH", "a", "b"}, {"SADD", "m"}, {"ZADD", "1.5", "m"}, {"XADD", "*", "f", "v"}, {"PEXPIRE", "700000"}}
	var times []op.Timestamp
	for round := range 5 {
		var commands [][]string
		for range 80 {
			commands = append(commands, slices.Insert(slices.Clone(writes[r.IntN(len(writes))]), 1, fmt.Sprint("k", r.IntN(50))))
		}
		if _, err := f.other.Client.Pipeline(t.Context(), commands...); err != nil { // Some commands meet a wrong type.
			t.Fatal(err)
		}
		f.do("MSET {a}x %d {b}x %[1]d {c}x %[1]d", round) // The reply precedes the resolution of the intents.
		times = append(times, f.now())
		if round == 2 {
			f.do("FLUSHDB ASYNC")
		}
		for i, at := range times {
			o := ExportOptions{At: at}
			if i < round && r.IntN(2) == 0 {
				o.DeletedBy = times[round]
			}
			f.refusesPages = false
			got, report := f.export(o)
			f.refusesPages = true
			var want string
			var wantReport ExportReport
			reads := f.count("KGET", func() { want, wantReport = f.export(o) })
			if got != want || report != wantReport || reads < report.Written {
				t.Fatalf("%+v: got %+v and\n%s\nwant %+v from %d reads, and\n%s", o, report, got, wantReport, reads, want)
			}
		}
	}
}

type writerFunc func([]byte) (int, error)

func (w writerFunc) Write(b []byte) (int, error) { return w(b) }

// The export holds the history while its reader stalls, and reports a failed write.
func TestExportToABlockedOutput(t *testing.T) {
	f := start(t)
	holds := func() int {
		r, err := f.other.Do(t.Context(), "SNAPSHOT", "LIST")
		if err != nil {
			t.Fatal(err)
		}
		return len(r.Parts)
	}
	ctx, cancel := context.WithTimeout(t.Context(), f.server.Timeout)
	defer cancel()
	out := writerFunc(func([]byte) (int, error) {
		for holds() == 0 && clock.Pause(ctx, holdDelay/20) {
		}
		return 0, syscall.ENOSPC
	})
	if _, err := Export(ctx, ExportOptions{Server: f.server, At: f.now()}, out); !errors.Is(err, syscall.ENOSPC) || ctx.Err() != nil {
		t.Errorf("got %v; the wait for a hold has the error %v", err, ctx.Err())
	}
	if n := holds(); n != 0 {
		t.Errorf("%d holds remain", n)
	}
}

func TestScanThatStartsAgain(t *testing.T) {
	page := func(cursor, members string) *client.Reply {
		var parts []client.Reply
		for _, m := range strings.Fields(members) {
			parts = append(parts, client.Reply{Kind: '$', Text: m})
		}
		return &client.Reply{Parts: []client.Reply{{Text: cursor}, {Parts: parts}}}
	}
	for length, wantErr := range map[int64]string{4: "<nil>", 5: "the server returned 4 of 5 elements"} {
		p := pager{stored: &stored{kind: kvfile.Set}, length: length}
		var got []kvfile.Element
		var err error
		for _, reply := range []*client.Reply{page("7", "a b"), page("8", "a"), page("9", "b c"), page("0", "d")} {
			var elements []kvfile.Element
			elements, err = p.advance(reply)
			got = append(got, elements...)
		}
		want := []kvfile.Element{{Name: "a"}, {Name: "b"}, {Name: "c"}, {Name: "d"}}
		if !strings.HasPrefix(fmt.Sprint(err), wantErr) || err == nil && !slices.Equal(got, want) {
			t.Errorf("length %d: got %v, %v", length, got, err)
		}
	}
}

func TestTypesOfCollections(t *testing.T) {
	f := start(t)
	content := file(`{"key":"h","type":"hash","field":"a","value":"1"}`, `{"key":"l","type":"list","value":"a"}`,
		`{"key":"s","type":"set","member":"a"}`, `{"key":"z","type":"zset","member":"a","score":"1"}`)
	f.imports(ImportOptions{}, content, counts{Created: 4})
	f.do("ACL SETUSER reader on >pw ~* +@read")
	f.server.Options.User, f.server.Options.Password = "reader", "pw"
	f.has("", content)

	f.server.Options.User, f.server.Options.Password = "", ""
	f.imports(ImportOptions{}, content, counts{Unchanged: 4})

	f.old = true
	f.staysUnchanged(func() {
		if _, err := f.tryImport(ImportOptions{}, content); !strings.Contains(fmt.Sprint(err), remote.VersionAdvice) {
			t.Errorf("the import into an old server returns %v", err)
		}
	})
	var out strings.Builder
	if _, err := Export(t.Context(), ExportOptions{Server: f.server, At: f.now()}, &out); err == nil || strings.Contains(out.String(), "-end") {
		t.Errorf("the export from an old server returns %v, and writes %q", err, &out)
	}
}
