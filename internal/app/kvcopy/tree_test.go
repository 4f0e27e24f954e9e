package kvcopy

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/app/kvfile"
)

func TestReplace(t *testing.T) {
	f := start(t)
	f.do("MSET c/same 1 c/changed 1 c/extra 1 c/expired 1 outside 1")
	f.do("XADD c/stream * f v")
	f.do("KSET c/leased 1 LEASE %s", f.do("LEASE GRANT 600000"))
	f.do("SEQNEXT c/sequence")
	lines := []string{str("c/changed", "2"), str("c/new", "1"), str("c/same", "1")}
	content := file(append(lines, `{"key":"c/expired","value":"1","expires":"2026-01-01T00:00:00Z"}`)...)
	want := counts{Created: 1, Changed: 1, Deleted: 3, Unchanged: 1}
	f.staysUnchanged(func() {
		f.imports(ImportOptions{Replace: "c/", DryRun: true}, content, want)
		for _, dryRun := range []bool{false, true} {
			if _, err := f.tryImport(ImportOptions{Replace: "c/", DryRun: dryRun, costMax: 1000}, content); !errors.As(err, new(InvalidError)) {
				t.Errorf("for a change that does not fit, got %v", err)
			}
		}
	})
	if n := f.commits(func() { f.imports(ImportOptions{Replace: "c/"}, content, want) }); n != 1 {
		t.Errorf("got %d commits", n)
	}
	if f.do("EXISTS outside c/leased") != "2" || f.do("SEQNEXT c/sequence") != "2" {
		t.Error("the import has deleted a key outside the prefix, a key on a lease, or a sequence")
	}
	f.do("SEQDEL c/sequence")
	f.has("c/", file(lines...))
	f.staysUnchanged(func() { f.imports(ImportOptions{Replace: "c/"}, content, counts{Unchanged: 3, Expired: 1}) })
}

func TestReplaceSparesNeighbours(t *testing.T) {
	f := start(t)
	for _, x := range []struct {
		prefix, keys, other string
		refused             bool
	}{
		{"config", "config/a config/b/c", "config-prod/db", true},
		{"config", "config/a", "config", true},
		{"con", "config/a", "control/a", true},
		{"user", "user:1 user:2", "users:1", true},
		{"config", "config/a/a", "config/b", false},
		{"config/", "config/a/a", "config/b/a", false},
		{"config", "config/a config-test/a", "config-prod/db", false},
		{"flag_", "flag_search.on", "flag_beta.on", false},
		{"config-", "config-test/a", "config-prod/a", false},
		{"flag", "flag1 flag2", "flag3", false},
	} {
		f.do("FLUSHDB")
		f.do("SET %s 1", x.other)
		var lines []string
		for key := range strings.FieldsSeq(x.keys) {
			lines = append(lines, str(key, "1"))
		}
		for _, dryRun := range []bool{true, false} {
			if _, err := f.tryImport(ImportOptions{Replace: x.prefix, DryRun: dryRun}, file(lines...)); errors.As(err, new(InvalidError)) != x.refused {
				t.Errorf("%+v: got %v", x, err)
			}
		}
		if stays := f.do("EXISTS %s", x.other) == "1"; stays != x.refused {
			t.Errorf("%+v: the other key stays: %t", x, stays)
		}
	}

	f.once("COMMIT", func() { f.do("SET late-prod/db 1") })
	if _, err := f.tryImport(ImportOptions{Replace: "late"}, file(str("late/a", "1"))); !errors.As(err, new(InvalidError)) {
		t.Errorf("with a neighbour that appears during the import, got %v", err)
	}
}

func TestReplaceReportsATimeBeforeALostCommit(t *testing.T) {
	f := start(t)
	f.do("SET c/old 1")
	f.before = func(request string) bool { return strings.Contains(request, "\nCOMMIT\r") }
	report, err := f.tryImport(ImportOptions{Replace: "c/"}, file(str("c/new", "1")))
	if got, _ := f.export(ExportOptions{At: report.Before}); err != nil || report.Keys[Deleted].First != "c/old" || got != file(str("c/old", "1")) {
		t.Errorf("got %+v, %v, and before it\n%s", report, err, got)
	}
}

// Whenever another client writes before the commit, the prefix equals the file afterwards.
func TestReplaceBesideAnotherWriter(t *testing.T) {
	f := start(t)
	content := file(str("c/changed", "2"), str("c/same", "1"))
	for _, moment := range []string{"BEGIN", "COMMIT"} {
		for _, write := range []string{"SET c/same theirs", "DEL c/same", "PEXPIRE c/same 600000", "SET c/extra theirs", "SET c/changed theirs"} {
			f.do("MSET c/changed 1 c/same 1")
			f.once(moment, func() { f.do("%s", write) })
			if _, err := f.tryImport(ImportOptions{Replace: "c/"}, content); err != nil {
				t.Fatal(err)
			}
			f.has("c/", content)
		}
	}
}

// After a conflict, the import locks a busy key before it lists the prefix, so its writer has to wait.
func TestReplaceLocksBusyKeys(t *testing.T) {
	f := start(t)
	write := fmt.Sprintf("KSET c/status 1 LEASE %s", f.do("LEASE GRANT 600000"))
	f.do("%s", write)
	var requests []string
	f.before = func(request string) bool {
		requests = append(requests, request)
		if !slices.ContainsFunc(requests, func(r string) bool { return strings.Contains(r, "PESSIMISTIC") }) {
			f.do("%s", write)
		}
		return false
	}
	f.imports(ImportOptions{Replace: "c/"}, file(str("c/a", "1")), counts{Created: 1})
	begin := slices.IndexFunc(requests, func(r string) bool { return strings.Contains(r, "PESSIMISTIC") })
	if begin < 0 || !strings.Contains(requests[begin+1], "\nc/status\r") {
		t.Errorf("got the requests %q", requests[begin+1:])
	}
}

func TestBase(t *testing.T) {
	f := start(t)
	hash := collection(kvfile.Hash, 2, 1)
	old := file(append(hash, str("hchanged", "1"), str("hdeleted", "1"), str("hsame", "1"))...)
	content := file(hash[0], str("hchanged", "2"), str("hnew", "1"), str("hsame", "1"))
	o := ImportOptions{Replace: "h", Base: f.load(old)}
	for manual, want := range map[string]DriftError{
		"MSET hchanged 3 hdeleted 3": {"hchanged", "hdeleted"}, "DEL hchanged": {"hchanged"}, "SET hnew 3": {"hnew"}, "SET hextra 3": {"hextra"},
		"SET hsame 3": {"hsame"}, "PEXPIRE hsame 600000": {"hsame"}, "HSET hash more 3": {"hash"},
		"MSET hchanged 2 hnew 1": nil, "DEL hdeleted": nil, "SET hchanged 1": nil,
	} {
		for _, moment := range []string{"CONFIG", "BEGIN", "COMMIT"} {
			if _, err := f.tryImport(ImportOptions{Replace: "h"}, old); err != nil {
				t.Fatal(err)
			}
			changed := ""
			f.once(moment, func() {
				f.do("%s", manual)
				changed = f.list()
			})
			report, err := f.tryImport(o, content)
			got, _ := errors.AsType[DriftError](err)
			switch {
			case !slices.Equal(got, want) || want == nil && err != nil:
				t.Errorf("%s before %s: got %v %q, want %q", manual, moment, err, []string(got), []string(want))
			case want == nil:
				f.has("", content)
			case report.MayHaveWritten || f.list() != changed:
				t.Errorf("%s before %s: the import has written", manual, moment)
			}
		}
	}
}

// list returns all keys with their values and revisions.
func (f *fixture) list() string {
	r, err := f.other.Do(f.t.Context(), "KPREFIX", "")
	return fmt.Sprint(r, err)
}

func TestBaseWithoutReplace(t *testing.T) {
	f := start(t)
	f.do("MSET a 1 b 1")
	base, content := f.load(file(str("a", "1"))), file(str("a", "2"))
	if _, err := f.tryImport(ImportOptions{Base: base, costMax: 1}, content); !errors.As(err, new(InvalidError)) {
		t.Errorf("for a change that does not fit, got %v", err)
	}
	f.once("COMMIT", func() { f.do("SET a 3") })
	if _, err := f.tryImport(ImportOptions{Base: base}, content); !errors.As(err, new(DriftError)) {
		t.Errorf("got %v", err)
	}
	f.do("SET a 1")
	f.imports(ImportOptions{Base: base}, content, counts{Changed: 1})
	f.has("", file(str("a", "2"), str("b", "1")))
}

func TestBaseOfASequence(t *testing.T) {
	f := start(t)
	sequence := func(highest, last int) string {
		return file(fmt.Sprintf(`{"key":"n","type":"sequence","start":"1","step":"1","min":"1","max":"%d","cycle":"true","last":"%d"}`, highest, last))
	}
	old := sequence(50, 5)
	for _, x := range []struct {
		manual, base, content string
		drifts                bool
	}{
		{"SEQALTER n NOCYCLE", old, old, true},
		{"SEQALTER n STEP 2", old, sequence(99, 5), true},
		{"SEQDEL n", old, old, true},
		{"SEQNEXT n", file(), sequence(99, 5), true},
		{"SEQNEXT n", old, sequence(99, 5), false},
		{"SEQALTER n MAX 99", old, sequence(99, 20), false},
		{"SEQDEL n", file(), old, false},
	} {
		for _, moment := range []string{"CONFIG", "COMMIT"} {
			if moment == "COMMIT" && x.content == old {
				continue // The import writes nothing.
			}
			f.do("SEQDEL n")
			f.imports(ImportOptions{}, old, counts{Created: 1})
			if moment == "CONFIG" {
				f.do("%s", x.manual)
			} else if x.base == old {
				f.once(moment, func() { f.do("%s", x.manual) })
			}
			report, err := f.tryImport(ImportOptions{Base: f.load(x.base)}, x.content)
			if drifted := errors.As(err, new(DriftError)); drifted != x.drifts || report.MayHaveWritten == x.drifts {
				t.Errorf("%+v before %s: got %+v, %v", x, moment, report, err)
			}
		}
	}
}

func TestDiff(t *testing.T) {
	f := start(t)
	f.imports(ImportOptions{}, file(str("c/lines", "a\nb\n"), str("c/same", "1"), str("c/ttl", "1"), str("c/gone", ""), str("c/type", `"a"`)), counts{Created: 5})
	f.do("HSET c/hash z 1 a 2")
	f.do("SEQNEXT c/sequence")
	content := file(
		`{"key":"c/\u001b\n","value":"\u001b[2J\r"}`, `{"key":"c/hash","type":"hash","field":"a","value":"2"}`, `{"key":"c/hash","type":"hash","field":"z","value":"3"}`,
		str("c/lines", "a\nb"), str("c/same", "1"), `{"key":"c/ttl","value":"1","expires":"2090-01-01T00:00:00Z"}`, `{"key":"c/type","type":"list","value":"a"}`,
		`{"key":"c/sequence","type":"sequence","start":"1","step":"1","min":"1","max":"9223372036854775807","cycle":"false","last":"8"}`)
	f.staysUnchanged(func() {
		f.imports(ImportOptions{Replace: "c/", DryRun: true, Diff: true}, content, counts{Created: 1, Changed: 5, Deleted: 1, Unchanged: 1})
	})
	const want = `--- /dev/null
+++ c/\x1b\n	string
@@ -0,0 +1 @@
+\x1b[2J\r
--- c/hash	hash
+++ c/hash	hash
@@ -1,2 +1,2 @@
 "a": "2"
-"z": "1"
+"z": "3"
--- c/lines	string
+++ c/lines	string
@@ -1,3 +1,2 @@
 a
 b
-
--- c/ttl	string
+++ c/ttl	string, expires 2090-01-01T00:00:00Z
--- c/type	string
+++ c/type	list
--- c/sequence	sequence
+++ c/sequence	sequence
@@ -2,4 +2,4 @@
 min 1
 max 9223372036854775807
 cycle false
-last 1
+last 8
--- c/gone	string
+++ /dev/null
@@ -1 +0,0 @@
-
`
	if f.diffs != want {
		t.Errorf("got\n%s", f.diffs)
	}
}
