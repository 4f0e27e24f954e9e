package kvcopy

import (
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"testing"

	"kahuna/internal/app/kvfile"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
)

func TestStreamsAndSequences(t *testing.T) {
	f := start(t)
	content, err := os.ReadFile("../kvfile/testdata/format2.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	sample := string(content)
	f.imports(ImportOptions{}, sample, counts{Created: 6})
	f.has("", sample)
	f.staysUnchanged(func() { f.imports(ImportOptions{}, sample, counts{Unchanged: 6}) })
	for _, change := range []string{"XACK app/events mail 3-0", "XADD app/events 8-0 f v", "XGROUP CREATE app/drained g 0", "SEQALTER app/unused MAX 5000"} {
		f.do("%s", change)
		f.staysUnchanged(func() { f.imports(ImportOptions{IfMissing: true}, sample, counts{Kept: 1, Unchanged: 5}) })
		if change[0] == 'X' { // Only Replace rewinds a stream.
			f.staysUnchanged(func() { f.imports(ImportOptions{}, sample, counts{Kept: 1, Unchanged: 5}) })
		}
		f.imports(ImportOptions{Replace: "app/"}, sample, counts{Changed: 1, Unchanged: 5})
		f.has("", sample)
	}

	// Only a file with a stream or a sequence has version 2.
	f.do("SET a*b 1")
	for prefix, version := range map[string]string{"app/d": "2", "app/u": "2", "a*": "1"} {
		if got, _ := f.export(ExportOptions{Prefix: prefix}); !strings.HasPrefix(got, `{"kahuna-export":`+version) {
			t.Errorf("%s: got\n%s", prefix, got)
		}
	}

	f.staysUnchanged(func() {
		for _, edit := range [][2]string{{`"id":"5-0","field"`, `"id":"2-0","field"`}, {`"group":"mail","consumer":"idle"`, `"group":"none","consumer":"idle"`}} {
			if _, err := f.tryImport(ImportOptions{Replace: "app/"}, strings.Replace(sample, edit[0], edit[1], 1)); !strings.HasPrefix(fmt.Sprint(err), `line 3: key "app/events"`) {
				t.Errorf("%s: got %v", edit[1], err)
			}
		}
	})
}

func TestLargeStream(t *testing.T) {
	longtest.SkipIfQuick(t)
	f := start(t)
	var adds [][]string
	for range 2*pageElementsMax + 1 {
		adds = append(adds, []string{"XADD", "s", "*", "f", strings.Repeat("v", 1100)}) // KGET omits it.
	}
	if _, err := f.other.Read(t.Context(), adds...); err != nil {
		t.Fatal(err)
	}
	f.do("XGROUP CREATE s g 0")
	f.do("XREADGROUP GROUP g c COUNT %d STREAMS s >", pageElementsMax+500)
	f.do("XTRIM s MAXLEN %d", 2*pageElementsMax)
	describe := func() string {
		r, err := f.other.Read(t.Context(), []string{"XRANGE", "s", "-", "+"}, []string{"XINFO", "GROUPS", "s"}, []string{"XPENDING", "s", "g"})
		return fmt.Sprint(r, err)
	}
	want := describe()
	content, _ := f.export(ExportOptions{})
	f.before = func(request string) bool { return strings.Contains(request, "\nCOMMIT\r") }
	for _, o := range []ImportOptions{{}, inBatches} {
		f.do("DEL s")
		f.imports(o, content, counts{Created: 1})
		if describe() != want {
			t.Errorf("%+v: the stream differs", o)
		}
		f.imports(o, content, counts{Unchanged: 1})
	}
}

func TestImportNeverLowersASequence(t *testing.T) {
	f := start(t)
	line := func(settings string) string {
		var c []any
		for _, column := range strings.Fields(settings) {
			c = append(c, column)
		}
		return strings.Replace(fmt.Sprintf(`{"key":"s","type":"sequence","start":%q,"step":%q,"min":%q,"max":%q,"cycle":"false","last":%q}`, c...), `,"last":"-"`, "", 1)
	}
	// The settings of the file are its start, step, min, max and last value.
	for _, x := range []struct{ create, last, file, next string }{
		{"", "7", "1 1 1 99 5", "8"},
		{"", "7", "1 1 1 99 20", "21"},
		{"", "7", "1 1 1 99 -", "8"},
		{"", "7", "50 10 1 99 -", "50"},
		{"", "7", "50 10 50 99 -", "60"},
		{"START 1000", "", "1 1 1 9999 5", "1000"},
		{"MAX 10", "7", "1 2 1 99 20", "22"},
		{"START -1 STEP -1", "-7", "-1 -1 -99 -1 -5", "-8"},
		{"START -1 STEP -1", "-7", "-1 -1 -99 -1 -20", "-21"},
		{"", "7", "1 1 1 6 5", "refused"},
		{"", "7", "-1 -1 -99 -1 -5", "refused"},
		{"", "7", "1 0 1 99 20", "refused"},
	} {
		f.do("SEQDEL s")
		f.do("SEQCREATE s %s", x.create)
		if x.last != "" {
			f.do("SEQSET s %s", x.last)
		}
		got := "refused"
		if _, err := f.tryImport(ImportOptions{}, file(line(x.file))); !errors.As(err, new(InvalidError)) {
			got = f.do("SEQNEXT s")
		}
		if got != x.next {
			t.Errorf("%+v: got %s", x, got)
		}
	}

	f.do("SEQDEL s")
	f.once("COMMIT", func() { f.do("SEQNEXT s COUNT 30") })
	f.imports(ImportOptions{Replace: "s"}, file(line("1 1 1 99 20"), str("s", "1")), counts{Created: 1, Changed: 1})
	if got := f.do("SEQNEXT s"); got != "31" {
		t.Errorf("beside another client, the sequence continues with %s", got)
	}
}

func TestPositionAtTheLimits(t *testing.T) {
	for _, s := range []op.SeqSettings{{Start: math.MinInt64, Step: 1}, {Start: math.MaxInt64, Step: -1}} {
		if got := position(op.SeqState{SeqSettings: s}); got != s.Start {
			t.Errorf("%+v: got %d", s, got)
		}
	}
}

func TestDeletedStagingKey(t *testing.T) {
	f := start(t)
	begins := 0
	f.before = func(request string) bool {
		if begins += strings.Count(request, "\nBEGIN\r"); begins == 2 {
			begins++
			f.do("FLUSHDB")
		}
		return false
	}
	if _, err := f.tryImport(inBatches, file(collection(kvfile.List, 30, batchCostMax/10)...)); !errors.Is(err, errStagingGone) || f.do("DBSIZE") != "0" {
		t.Errorf("got %v", err)
	}
}
