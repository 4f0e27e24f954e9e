package kvcopy

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kahuna/client"
	"kahuna/commands/command"
	"kahuna/internal/app/kvfile"
	"kahuna/internal/app/remote"
	"kahuna/internal/base/memory"
	"kahuna/internal/op"
)

func TestImportWritesWhatDiffers(t *testing.T) {
	f := start(t)
	content, err := os.ReadFile("../kvfile/testdata/format1.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	sample := string(content)
	f.staysUnchanged(func() { f.imports(ImportOptions{DryRun: true}, sample, counts{Created: 8}) })
	f.imports(ImportOptions{}, sample, counts{Created: 8})
	f.has("", sample)
	f.staysUnchanged(func() { f.imports(ImportOptions{}, sample, counts{Unchanged: 8}) })
	for _, change := range []string{
		"SET app/banner other", "PEXPIRE app/banner 600000", "PEXPIREAT app/db 3787009445679", "PERSIST app/db", "HSET app/db more 1",
		"LMOVE app/queue app/queue LEFT RIGHT", "ZADD app/ranks 0.2 high", "SET app/tags string",
	} {
		f.do("%s", change)
		f.staysUnchanged(func() { f.imports(ImportOptions{IfMissing: true}, sample, counts{Kept: 1, Unchanged: 7}) })
		f.imports(ImportOptions{}, sample, counts{Changed: 1, Unchanged: 7})
		f.has("", sample)
	}

	f.do("KSET leased 1 LEASE %s", f.do("LEASE GRANT 600000"))
	expired := `{"key":"app/banner","value":"old","expires":"2026-01-01T00:00:00Z"}`
	f.staysUnchanged(func() { f.imports(ImportOptions{}, file(expired, str("leased", "1")), counts{Expired: 1, Leased: 1}) })
}

func TestImportBesideAnotherWriter(t *testing.T) {
	f := start(t)
	f.once("COMMIT", func() { f.do("SET a theirs") })
	f.imports(ImportOptions{IfMissing: true}, file(str("a", "1"), str("b", "1")), counts{Kept: 1, Created: 1})
	f.has("", file(str("a", "theirs"), str("b", "1")))

	f.once("PEXPIRE", func() { f.do("SET list theirs") })
	f.imports(ImportOptions{IfMissing: true}, file(collection(kvfile.List, 20, batchCostMax/10)...), counts{Kept: 1})
	f.has("list", file(str("list", "theirs")))

	token, _ := strconv.ParseInt(f.do("LOCK l me 600000"), 10, 64)
	f.once("COMMIT", func() { f.do("LOCKBREAK l") })
	report, err := f.tryImport(ImportOptions{Fences: []Fence{{"l", token}}}, file(str("c", "1")))
	if !remote.HasPrefix(err, "NOTHELD") || report.MayHaveWritten {
		t.Errorf("after the end of the hold, got %+v, %v", report, err)
	}
	f.has("c", file())
}

// Every commit takes effect, but its reply is lost.
func TestImportWithLostReplies(t *testing.T) {
	f := start(t)
	f.do("SET b old")
	f.before = func(request string) bool { return strings.Contains(request, "\nCOMMIT\r") }
	content := file(append([]string{str("a", "1"), str("b", "1")}, collection(kvfile.List, 30, batchCostMax/10)...)...)
	f.imports(ImportOptions{}, content, counts{Created: 2, Changed: 1})
	f.has("", content)
}

func TestLargeCollections(t *testing.T) {
	f := start(t)
	var lines []string
	for _, kind := range []kvfile.Type{kvfile.Hash, kvfile.List, kvfile.Set, kvfile.SortedSet} {
		lines = append(lines, collection(kind, 1100, 4000)...) // KGET omits it.
	}
	content := file(lines...)
	f.do("RPUSH list old")
	f.before = func(string) bool {
		if length := f.do("LLEN list"); length != "1" && length != "1100" {
			t.Errorf("a reader sees %s elements", length)
		}
		return false
	}
	f.imports(ImportOptions{}, content, counts{Created: 3, Changed: 1})
	f.before = nil
	f.has("", content)
	f.staysUnchanged(func() { f.imports(ImportOptions{}, content, counts{Unchanged: 4}) })

	f.do("LSET list 1099 other")
	f.imports(ImportOptions{DryRun: true}, content, counts{Changed: 1, Unchanged: 3})
	f.imports(ImportOptions{}, file(collection(kvfile.Hash, 1, 1)...), counts{Changed: 1})
}

// Each batch of scattered elements rewrites the pages of the earlier ones, so there must be few batches.
func TestScatteredElementsShareABatch(t *testing.T) {
	f := start(t)
	for _, kind := range []kvfile.Type{kvfile.Hash, kvfile.Set, kvfile.SortedSet} {
		lines := collection(kind, 25, batchCostMax/10)
		content := file(lines...)
		commits := func() int {
			f.do("DEL %s", kind)
			return f.count("COMMIT", func() { f.imports(ImportOptions{}, file(lines...), counts{Created: 1}) })
		}
		if kind != kvfile.SortedSet {
			if n := commits(); n != 4 {
				t.Errorf("a %s in order takes %d commits, want three batches and the rename", kind, n)
			}
			lines[3], lines[4] = lines[4], lines[3]
		} else {
			lines = lines[10:] // These members ascend.
			content = file(lines...)
		}
		if n := commits(); n != 2 {
			t.Errorf("a scattered %s takes %d commits, want one batch and the rename", kind, n)
		}
		f.has(string(kind), content)
	}
}

func TestImportAtTheLowestLimits(t *testing.T) {
	const lowest = "65536"
	f := start(t, "--request-bytes-max", lowest, "--transaction-bytes-max", lowest, "--value-bytes-max", "1024")
	var lines []string
	for i := range 600 {
		lines = append(lines, str(fmt.Sprintf("a%03d", i), strings.Repeat("v", 500)))
	}
	content := file(slices.Concat(lines, collection(kvfile.List, 1100, 1000), collection(kvfile.SortedSet, 300, 1000))...)
	f.imports(ImportOptions{}, content, counts{Created: 602})
	f.has("", content)

	tooLarge := file(str("b", "1"), str("c", strings.Repeat("v", 1025)), str("d", "1"))
	f.staysUnchanged(func() {
		if _, err := f.tryImport(ImportOptions{}, tooLarge); !errors.As(err, new(SizeError)) {
			t.Errorf("got %v", err)
		}
	})
	// A user who cannot read the limits learns which key the server has refused.
	f.do("ACL SETUSER app on >pw ~* +@read +@write +@transaction")
	f.server.Options.User, f.server.Options.Password = "app", "pw"
	report, err := f.tryImport(ImportOptions{}, tooLarge)
	if !strings.HasPrefix(fmt.Sprint(err), `line 3: key "c": ERR`) || !report.MayHaveWritten {
		t.Errorf("got %+v, %v", report, err)
	}
}

func TestOnlyASizeDividesABatch(t *testing.T) {
	for text, want := range map[string]bool{
		"ERR request is too large (limit 65536 bytes)": true,
		"ERR " + memory.ErrTooLarge.Error():            true,
		command.StatusText[op.ReadLimit]:               true,
		string(command.ReplyTooLarge(1)):               true,
		"ERR cluster time is ahead of the wall clocks": false,
		command.StatusText[op.Collected]:               false,
		"NOPERM no access to the key 'too large'":      false,
	} {
		if got := tooLarge(&client.ServerError{Text: text}); got != want {
			t.Errorf("%s: got %v", text, got)
		}
	}
}
