package kvcopy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kahuna/client"
	"kahuna/internal/app/kvfile"
	"kahuna/internal/base/clock"
)

func TestExportReadsOneTimestamp(t *testing.T) {
	f := start(t)
	f.do("SET a 1 PXAT 3787009445678")
	f.do("HSET h z 1 a 2")
	f.do("KSET leased 1 LEASE %s", f.do("LEASE GRANT 600000"))
	f.do("KSET lost 1 NOREV")
	f.do("XADD x * f v")
	f.do("XGROUP CREATE x-empty g $ MKSTREAM")
	f.once("KPREFIX", func() {
		f.do("MSET a 2 b 2 leased 2 lost 2")
		f.do("DEL h")
	})
	got, report := f.export(ExportOptions{})
	want := file(`{"key":"a","value":"1","expires":"2090-01-02T03:04:05.678Z"}`,
		`{"key":"h","type":"hash","field":"a","value":"2"}`, `{"key":"h","type":"hash","field":"z","value":"1"}`)
	wantReport := ExportReport{Written: 2, Leased: kvfile.Tally{Count: 1, First: "leased"},
		Streams: kvfile.Tally{Count: 2, First: "x"}, Lost: kvfile.Tally{Count: 1, First: "lost"}}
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
	f.do("XADD x * f v")
	f.do("ACL SETUSER reader on >pw ~* +@read")
	f.server.Options.User, f.server.Options.Password = "reader", "pw"
	f.has("", content)

	f.server.Options.User, f.server.Options.Password = "", ""
	f.untyped = true
	f.has("", content)
	f.imports(ImportOptions{}, content, counts{Unchanged: 4})
}
