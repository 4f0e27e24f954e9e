package kvcopy

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/commands/command"
	"kahuna/internal/app/kvfile"
	"kahuna/internal/app/remote"
	"kahuna/internal/base/memory"
	"kahuna/internal/base/testutil/longtest"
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

	f.once("PEXPIREAT", func() { f.do("SET list theirs") })
	f.imports(ImportOptions{IfMissing: true, costMax: 1}, file(collection(kvfile.List, 20, batchCostMax/10)...), counts{Kept: 1})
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
	f.before = func(request string) bool { return strings.Contains(request, "\nCOMMIT\r") }
	content := file(append([]string{str("la", "1"), str("lb", "1")}, collection(kvfile.List, 30, batchCostMax/10)...)...)
	for _, o := range []ImportOptions{{}, inBatches, {Replace: "l"}} {
		f.do("DEL la list")
		f.do("SET lb old")
		want := counts{Created: 2, Changed: 1}
		if o.Replace != "" {
			f.do("SET lc old")
			o.Base, want[Deleted] = f.load(file(str("lb", "old"), str("lc", "old"))), 1
		}
		f.imports(o, content, want)
		f.has("", content)
	}
}

func TestDifferencesShareATransaction(t *testing.T) {
	longtest.SkipIfQuick(t)
	f := start(t)
	lines := append(settings("k", 3*batchKeysMax, "old"), collection(kvfile.List, 4, batchCostMax/10)...)
	imports := func(o ImportOptions, want counts, wantCommits int) {
		t.Helper()
		if n := f.commits(func() { f.imports(o, file(lines...), want) }); n != wantCommits || (f.divided != nil) != (n > 1) {
			t.Errorf("got %d commits after the message %v, want %d", n, f.divided, wantCommits)
		}
		f.has("", file(lines...))
	}
	imports(ImportOptions{}, counts{Created: 1501}, 1)
	lines[0], lines[1499] = str("k0000", "new"), str("k1499", "new")
	imports(ImportOptions{costMax: 1000}, counts{Changed: 2, Unchanged: 1499}, 1)
	copy(lines, settings("k", 3*batchKeysMax, "newer"))
	f.staysUnchanged(func() {
		f.imports(ImportOptions{DryRun: true, costMax: 1000}, file(lines...), counts{Changed: 1500, Unchanged: 1})
	})
	if f.divided == nil {
		t.Error("the dry run does not say that the import needs several transactions")
	}
	imports(ImportOptions{costMax: 1000}, counts{Changed: 1500, Unchanged: 1}, 3)
}

func TestWhatFitsIntoATransaction(t *testing.T) {
	for _, x := range []struct {
		keys, cost int
		fits       bool
	}{{100_000, 64 << 20, true}, {100_001, 1, false}, {2, 64<<20 + 1, false}} {
		im := importer{costMax: transactionBytesDefault, differing: make([]kvfile.Position, x.keys), cost: x.cost}
		if err := im.checkFit(); x.fits != (err == nil) {
			t.Errorf("%+v: got %v", x, err)
		}
	}
}

func TestChangeBeyondABatchIsOneCommit(t *testing.T) {
	f := start(t)
	content := file(settings("k", 2, strings.Repeat("x", batchCostMax))...)
	if n := f.commits(func() { f.imports(ImportOptions{}, content, counts{Created: 2}) }); n != 1 {
		t.Errorf("got %d commits", n)
	}
}

// A writer that outwaits every long transaction stops the import, which must not apply a part instead.
func TestLongTransactionBesideABusyWriter(t *testing.T) {
	longtest.SkipIfQuick(t)
	f := start(t, "--transaction-writer-wait-ms", "1")
	content, writes := file(settings("k", batchKeysMax+1, "new")...), 0
	f.before = func(request string) bool {
		if strings.Contains(request, "\nCOMMIT\r") {
			writes++
			f.do("SET k0000 %d", writes)
		}
		return false
	}
	for _, o := range []ImportOptions{{}, {Replace: "k"}} {
		if report, err := f.tryImport(o, content); !remote.HasPrefix(err, "CONFLICT") || report.MayHaveWritten || f.do("DBSIZE") != "1" {
			t.Errorf("%+v: got %+v, %v", o, report, err)
		}
	}
}

// The writer of a busy key then waits only for the commit, and not for the writes of all other keys.
func TestBusyKeyIsTakenLast(t *testing.T) {
	f := start(t)
	commits, lastWrites := 0, ""
	f.before = func(request string) bool {
		if strings.Contains(request, "\nSET\r") {
			lastWrites = request
		}
		if strings.Contains(request, "\nCOMMIT\r") {
			commits++
		}
		// The first attempt finds the key changed, and then conflicts.
		if strings.Contains(request, []string{"\nBEGIN\r", "\nCOMMIT\r", "never"}[commits]) {
			f.do("SET k0000 other")
		}
		return false
	}
	f.imports(ImportOptions{}, file(settings("k", 3, "new")...), counts{Created: 2, Changed: 1})
	if commits != 2 || !strings.Contains(lastWrites, "k0000") || strings.Contains(lastWrites, "k0001") {
		t.Errorf("the last of %d attempts ended with %q", commits, lastWrites)
	}
}

// One listing compares the unchanged keys of a tree. It does not show the exact time at which a key expires.
func TestListingComparesATree(t *testing.T) {
	f := start(t)
	expiring := `{"key":"k-expiring","value":"1","expires":"2090-01-02T03:04:05.678Z"}`
	lines := append(settings("k", 50, "1"), expiring)
	f.imports(ImportOptions{}, file(lines...), counts{Created: 51})
	f.do("SET k0001 other")
	f.do("EXPIRE k0002 3600")
	f.do("KSET k0003 1 LEASE %s", f.do("LEASE GRANT 600000"))
	want := counts{Unchanged: 48, Changed: 2, Leased: 1}
	if n := f.count("KGET", func() { f.imports(ImportOptions{Replace: "k"}, file(lines...), want) }); n != 4 {
		t.Errorf("the import read %d keys one by one, want 4", n)
	}
}

func TestPermissionIsCheckedFirst(t *testing.T) {
	f := start(t)
	f.do("SET shared 1")
	lines := append(settings("own/", 2*batchKeysMax, "1"), str("shared", "1"))
	hash := `{"key":"own/h","type":"hash","field":"f","value":"1"}`
	f.server.Options.User, f.server.Options.Password = "app", "pw"
	for _, x := range []struct{ rules, line, want string }{
		{"%R~*", str("other", "1"), `line 1003: key "other": NOPERM`},
		{"~shared", str("other", "1"), `line 1003: key "other": NOPERM`},
		{"~shared -hset", hash, `line 1003: key "own/h": NOPERM`},
	} {
		f.do("ACL SETUSER app reset on >pw +@read +@write +@transaction ~own/* %s", x.rules)
		for _, o := range []ImportOptions{{}, {DryRun: true}, inBatches} {
			f.staysUnchanged(func() {
				if _, err := f.tryImport(o, file(append(lines, x.line)...)); !strings.HasPrefix(fmt.Sprint(err), x.want) {
					t.Errorf("%s, %+v: got %v", x.rules, o, err)
				}
			})
		}
	}
	for _, reader := range []string{"+@read", "+@all -@write"} {
		f.do("ACL SETUSER app reset on >pw ~* %s", reader)
		if report, err := f.tryImport(ImportOptions{DryRun: true}, file(lines...)); err != nil || !report.Unchecked {
			t.Errorf("%s: got %+v, %v", reader, report, err)
		}
	}
	// A key that stays unchanged needs no permission to write, but one that is deleted does.
	f.do("ACL SETUSER app reset on >pw +@read +@write +@transaction ~own/* %%R~* -del")
	f.imports(ImportOptions{}, file(lines...), counts{Created: 2 * batchKeysMax, Unchanged: 1})
	if _, err := f.tryImport(ImportOptions{Replace: "own/", DryRun: true}, file(lines[1:1000]...)); !strings.HasPrefix(fmt.Sprint(err), `key "own/0000": NOPERM`) {
		t.Errorf("got %v", err)
	}
}

func TestLargeCollections(t *testing.T) {
	longtest.SkipIfQuick(t)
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
	f.imports(inBatches, content, counts{Created: 3, Changed: 1})
	f.before = nil
	f.has("", content)
	f.staysUnchanged(func() { f.imports(ImportOptions{}, content, counts{Unchanged: 4}) })

	f.do("LSET list 1099 other")
	f.imports(ImportOptions{DryRun: true}, content, counts{Changed: 1, Unchanged: 3})
	f.imports(ImportOptions{}, file(collection(kvfile.Hash, 1, 1)...), counts{Changed: 1})
}

// Each batch of scattered elements rewrites the pages of the earlier ones, so there must be few batches.
func TestScatteredElementsShareABatch(t *testing.T) {
	longtest.SkipIfQuick(t)
	f := start(t)
	for _, kind := range []kvfile.Type{kvfile.Hash, kvfile.Set, kvfile.SortedSet} {
		lines := collection(kind, 25, batchCostMax/10)
		content := file(lines...)
		commits := func() int {
			f.do("DEL %s", kind)
			return f.count("COMMIT", func() { f.imports(inBatches, file(lines...), counts{Created: 1}) })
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

// The large batch exceeds the timeout, as on a slow link.
func TestScatteredElementsOnASlowLink(t *testing.T) {
	longtest.SkipIfQuick(t)
	const short = 2 * time.Second
	f := start(t)
	content := file(collection(kvfile.SortedSet, 15, batchCostMax/10)...)
	im := &importer{conn: remote.New(f.server), file: f.load(content), budget: newBudget(batchCostMax)}
	defer im.conn.Close()
	e, err := (&entryReader{cursor: im.file.At(0)}).next()
	if err != nil {
		t.Fatal(err)
	}
	im.conn.Timeout = short
	late := time.Now().Add(short + time.Second/2)
	f.before = func(request string) bool {
		im.conn.Timeout = f.server.Timeout // It applies from the second batch on.
		if strings.Contains(request, "\nCOMMIT\r") {
			time.Sleep(time.Until(late))
		}
		return false
	}
	if err := im.importLarge(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	f.has("", content)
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

	oversized := file(str("b", "1"), str("c", strings.Repeat("v", 1025)), str("d", "1"))
	f.staysUnchanged(func() {
		if _, err := f.tryImport(ImportOptions{}, oversized); !errors.As(err, new(InvalidError)) {
			t.Errorf("got %v", err)
		}
	})
	// A user who cannot read the limits learns which key the server has refused.
	f.do("ACL SETUSER app on >pw ~* +@read +@write +@transaction")
	f.server.Options.User, f.server.Options.Password = "app", "pw"
	report, err := f.tryImport(ImportOptions{}, oversized)
	if !strings.HasPrefix(fmt.Sprint(err), `line 3: key "c": ERR`) || report.MayHaveWritten {
		t.Errorf("got %+v, %v", report, err)
	}
	// Nor does that user know what fits into a transaction.
	f.do("FLUSHDB")
	f.imports(ImportOptions{}, file(lines...), counts{Created: 600})
	if !remote.TooLarge(f.divided) {
		t.Errorf("the reason for batches is %v", f.divided)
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
		if got := remote.TooLarge(&client.ServerError{Text: text}); got != want {
			t.Errorf("%s: got %v", text, got)
		}
	}
}
