package kvfile

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

// sampleRecords is the content of testdata/format1.jsonl. That file is stored data: never change it.
var sampleRecords = []Record{
	{Key: "app/banner", Type: String, Value: "grün 😀 \"q\" \\ \x1b[1m\t\r\n\x7f\ufffd"},
	{Key: "app/db", Type: Hash, Element: Element{"host", "db1"}, ExpireAt: 3787009445678},
	{Key: "app/db", Type: Hash, Element: Element{"\xfe", "\x00\xff"}, ExpireAt: 3787009445678},
	{Key: "app/empty", Type: String},
	{Key: "app/far", Type: String, Value: "x", ExpireAt: math.MaxInt64},
	{Key: "app/queue", Type: List, Value: "b"},
	{Key: "app/queue", Type: List, Value: "a"},
	{Key: "app/queue", Type: List, Value: "b"},
	{Key: "app/ranks", Type: SortedSet, Element: Element{"low", "-inf"}},
	{Key: "app/ranks", Type: SortedSet, Element: Element{"high", "0.1"}},
	{Key: "app/tags", Type: Set},
	{Key: "app/tags", Type: Set, Name: "\xff"},
	{Key: "app/\xff", Type: String, Value: "binary name"},
}

const (
	etcdSample = `{"header":{"cluster_id":18446744073709551615,"revision":9},"kvs":[` +
		`{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"/wA="},` +
		`{"key":"Yg==","version":1},{"key":"Yw==","value":"eA==","lease":7.5e+18}],"count":3}`
	consulSample = "[\n" + `{"key":"a","flags":0,"value":"/wA="},` + "\n" + `{"key":"b","flags":18446744073709551615,"value":""}` + "\n]"
)

func sample(t *testing.T) string {
	t.Helper()
	content, err := os.ReadFile("testdata/format1.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// load returns a valid file and its records without their lines.
func load(t *testing.T, content string) (*File, []Record) {
	t.Helper()
	f, err := Load(strings.NewReader(content), Naming{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(f.Close)
	var records []Record
	for c := f.At(0); c.More(); {
		r, err := c.Next()
		if err != nil {
			t.Fatal(err)
		}
		r.Line = 0
		records = append(records, r)
	}
	return f, records
}

func export(lines ...string) string {
	return strings.Join(slices.Concat([]string{`{"kahuna-export":1}`}, lines, []string{`{"kahuna-export-end":true}`}), "\n")
}

func utf16Text(order unicode.Endianness, mark unicode.BOMPolicy, s string) string {
	encoded, _ := unicode.UTF16(order, mark).NewEncoder().String(s)
	return encoded
}

func TestWriterMatchesTheSample(t *testing.T) {
	var out strings.Builder
	w := NewWriter(&out, false)
	for _, r := range sampleRecords {
		if err := w.Write(r); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Finish(0); err != nil || out.String() != sample(t) {
		t.Errorf("got %v and\n%s", err, &out)
	}
}

func TestSampleAsPeopleSaveIt(t *testing.T) {
	s := sample(t)
	crlf := strings.ReplaceAll(s, "\n", "\r\n")
	for name, content := range map[string]string{
		"unchanged":          s,
		"CRLF":               crlf,
		"byte order mark":    "\ufeff" + s,
		"UTF-16":             utf16Text(unicode.LittleEndian, unicode.UseBOM, crlf),
		"UTF-16, big-endian": utf16Text(unicode.BigEndian, unicode.UseBOM, s),
		"indented":           strings.NewReplacer(`{"`, "{\n  \"", `","`, "\",\n  \"", `\u00fc`, "ü").Replace(s),
		"in an array":        "[" + strings.ReplaceAll(strings.TrimSpace(s), "\n", ",") + "]",
		"edited":             strings.NewReplacer(`"0.1"`, "0.10", "T03:04:05.678Z", " 05:04:05.678+0200", "\n", "\n\n").Replace(s),
	} {
		t.Run(name, func(t *testing.T) {
			if f, got := load(t, content); !slices.Equal(got, sampleRecords) || f.Keys != 8 {
				t.Errorf("got %d keys: %+v", f.Keys, got)
			}
		})
	}
}

func TestEtcdAndConsul(t *testing.T) {
	want := []Record{{Key: "a", Type: String, Value: "\xff\x00"}, {Key: "b", Type: String}}
	for _, content := range []string{etcdSample, "[" + etcdSample + "]"} {
		if f, got := load(t, content); !slices.Equal(got, want) || f.Leased != (Tally{1, "c"}) {
			t.Errorf("etcd: got %+v, and %v on a lease", got, f.Leased)
		}
	}
	if f, got := load(t, consulSample); !slices.Equal(got, want) || f.Flagged != (Tally{1, "b"}) {
		t.Errorf("Consul: got %+v, and %v with flags", got, f.Flagged)
	}
	for _, empty := range []string{"[]", `{"header":{"revision":1}}`, `{"count":2,"header":{},"kvs":[]}`, export()} {
		if f, got := load(t, empty); got != nil || f.Native != (empty == export()) {
			t.Errorf("%s has %+v", empty, got)
		}
	}
}

func TestFilesThatConsulImports(t *testing.T) {
	want := []Record{{Key: "a", Type: String, Value: "1"}, {Key: "b/", Type: String}}
	for content, sessions := range map[string]int{
		`[{"key":"a","value":"MQ=="},{"key":"b/"}]`: 0,
		`[{"LockIndex":0,"Key":"a","Flags":0,"Value":"MQ==","CreateIndex":5,"ModifyIndex":6},{"Key":"b/","Flags":0,"Value":null},` +
			`{"Key":"leader","Flags":3,"Value":"MQ==","Session":"4ca8e74b"}]`: 1,
		// consul kv export has no sessions, and jq rounds the flags.
		`[{"key":"a","value":"MQ=="},{"key":"b/"},{"key":"job/.lock","flags":3304740253564472344},{"key":"rounded/.lock","flags":3304740253564472300},` +
			`{"key":"pool/.lock","flags":16210313421097356768}]`: 3,
	} {
		if f, got := load(t, content); !slices.Equal(got, want) || f.Leased.Count != sessions || f.Flagged.Count != 0 {
			t.Errorf("%s: got %+v, and %v with a session", content, got, f.Leased)
		}
	}
}

// testdata/format2.jsonl is stored data: never change it.
func TestStreamsAndSequences(t *testing.T) {
	content, err := os.ReadFile("testdata/format2.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	f, records := load(t, string(content))
	var out strings.Builder
	w := NewWriter(&out, true)
	for _, r := range records {
		w.Write(r)
	}
	if err := w.Finish(0); err != nil || out.String() != string(content) || f.Keys != 6 || f.Sequences != 3 {
		t.Errorf("got %v, %d keys, %d sequences, and\n%s", err, f.Keys, f.Sequences, &out)
	}
	if got := records[len(records)-3].Columns(); !slices.Equal(got, []string{"0", "-5", "-100", "0", "true", "-10"}) {
		t.Errorf("a sequence has the columns %q", got)
	}
}

func TestEndMarkCountsMissingKeys(t *testing.T) {
	for missing := range 2 {
		var out strings.Builder
		NewWriter(&out, false).Finish(missing)
		if f, _ := load(t, out.String()); f.Incomplete != (missing > 0) {
			t.Errorf("%q: got %v", &out, f.Incomplete)
		}
	}
}

func TestNaming(t *testing.T) {
	for _, x := range []struct {
		naming Naming
		want   string
	}{
		{Naming{From: "a", To: "x/"}, `line 3: key "b": the name does not begin with "a", which is to be renamed`},
		{Naming{To: "x/", Within: "x/a"}, `line 3: key "x/b": the name does not begin with "x/a", which is to be replaced`},
		{Naming{To: "x/", Within: "x/"}, "x/a"},
	} {
		f, err := Load(strings.NewReader(consulSample), x.naming)
		got := fmt.Sprint(err)
		if err == nil {
			r, _ := f.At(0).Next()
			got = r.Key
		}
		if !strings.HasPrefix(got, x.want) {
			t.Errorf("%+v: got %s, want %s", x.naming, got, x.want)
		}
	}
}

// The parser refuses a large object of another format before it has read much of it.
func TestLargeObjectOfAnotherFormat(t *testing.T) {
	var members strings.Builder
	for i := range 400_000 {
		fmt.Fprintf(&members, `"id%d":1,`, i)
	}
	for _, start := range []string{"{", `{"flags":{`, `[{`, `[{"key":"a","value":[{`, `{"header":{`, `{"kvs":[{`, `{"kahuna-export":1}{`} {
		in := strings.NewReader(start + members.String())
		if _, err := Load(in, Naming{}); !strings.Contains(fmt.Sprint(err), "more members than") || in.Len() < members.Len()/2 {
			t.Errorf("%s: got %v with %d bytes left", start, err, in.Len())
		}
	}
}

func TestEveryCutIsRefused(t *testing.T) {
	whole := strings.TrimSpace(sample(t))
	for _, content := range []string{whole, etcdSample, consulSample, utf16Text(unicode.LittleEndian, unicode.UseBOM, whole)} {
		for n := range len(content) {
			if _, err := Load(strings.NewReader(content[:n]), Naming{}); err == nil {
				t.Fatalf("accepted %q", content[:n])
			}
		}
	}
}

func TestInvalidFiles(t *testing.T) {
	const a, b = `{"key":"a","value":"1"}`, `{"key":"b","value":"1"}`
	const field, element = `{"key":"a","type":"hash","field":"f","value":"1"}`, `{"key":"a","type":"list","value":"1"}`
	const state = `{"key":"a","type":"stream","part":"state","last-id":"1-0","entries-added":"1","max-deleted-id":"0-0"}`
	const entry = `{"key":"a","type":"stream","part":"entry","id":"1-0","field":"f","value":"v"}`
	const sequence = `{"key":"a","type":"sequence","start":1,"step":1,"min":1,"max":"9","cycle":false}`
	loneSurrogate := strings.Replace(utf16Text(unicode.LittleEndian, unicode.UseBOM, export(`{"key":"a","value":"#"}`)), "#\x00", "\x00\xd8", 1)
	for _, x := range []struct{ content, want string }{
		{" \n", "the file is empty"},
		{"a\nvalue\n", "line 1: this is not an export"},
		{a, "line 1: no export begins with this object"},
		{`{"kahuna-export":3,"new":1}`, `format "3", and this release reads formats 1 and 2`},
		{`{"kahuna-export":1}` + "\n" + a + "\n", "line 2: the file is cut off"},
		{export(a, export(b)), "line 3: another export begins"},
		{export(a) + "\n" + b, "line 4: more follows the end"},
		{`[{"kahuna-export":1},{"kahuna-export-end":true},{"key":"a","flags":0,"value":""}]`, "more follows the end"},
		{export(a, "<<<<<<< HEAD", b), "line 3: this is a conflict marker"},
		{export(a, "{\"key\":\"b\",\"value\":\"gr\xfcn\"}"), "line 3: invalid JSON: invalid UTF-8"},
		{export(`{"key":"a","value":"\ud800"}`), "line 2: invalid JSON"},
		{utf16Text(unicode.LittleEndian, unicode.IgnoreBOM, export(a)), "save the file as UTF-8"},
		{utf16Text(unicode.BigEndian, unicode.IgnoreBOM, export(a)), "in UTF-8"},
		{"\ufeff" + export("{\"key\":\"b\",\"value\":\"gr\xfcn\"}"), "line 2: invalid JSON: invalid UTF-8"},
		{loneSurrogate, "line 2: the text is not valid UTF-16"},
		{export(`{"key":"a","value":"1","value":"2"}`), "line 2: invalid JSON: duplicate"},
		{export(`{"key":"a","value":"1","value-base64":"MQ=="}`), `unexpected member "value-base64"`},
		{export(`{"key":"a","value":"1","expire":"2030-01-01T00:00:00Z"}`), `line 2: key "a": unexpected member "expire"`},
		{export(`{"key":"a","value":"1","expires":"1900000000"}`), `"expires" must be a time`},
		{export(`{"key":"a","value":1.10}`), `"value" is not a string`},
		{export(`{"key":"\u001b"}`), `key "\x1b": "value" is missing`},
		{export(`{"key":"","value":"1"}`), "must not be empty"},
		{export(`{"key":"a","value-base64":"M"}`), "must be in base64"},
		{export(`{"key":"a","type":"graph"}`), `the type "graph"`},
		{export(`{"key":"a","type":"stream","part":"sequence"}`), `"part" must be one of`},
		{export(entry), `the part "entry" is out of place`},
		{export(state, state), `line 3: key "a": the part "state" is out of place`},
		{export(state, entry, `{"key":"a","type":"stream","part":"consumer","group":"g","consumer":"c"}`), `"consumer" is out of place`},
		{export(state, strings.Replace(entry, "1-0", "*", 1)), `"id" must be an ID`},
		{export(sequence, a, sequence), "line 4: key \"a\": line 2 has the same key"},
		{export(strings.Replace(sequence, `"9"`, "9e18", 1)), `"max" must be an integer`},
		{export(strings.Replace(sequence, "false", `"no"`, 1)), `"cycle" must be true or false`},
		{export(strings.Replace(sequence, "}", `,"expires":"2030-01-01T00:00:00Z"}`, 1)), `unexpected member "expires"`},
		{export(`{"key":"a","type":"zset","member":"m","score":"NaN"}`), `"score" must be a number`},
		{export(a, a), `line 3: key "a": line 2 has the same key`},
		{export(b, a, b), `line 4: key "b": line 2 has the same key`},
		{export(field, element), "line 2 has the same key"},
		{export(field, field), `line 2 has the same field "f"`},
		{export(element, b, element), "keep the lines of a collection together"},
		{export(element, `{"key":"a","type":"list","value":"2","expires":"2030-01-01T00:00:00Z"}`), `"expires" differs from line 2`},
		{strings.Replace(etcdSample, `"count"`, `"more":true,"count"`, 1), "without --limit"},
		{`{"header":{},"kvs":[{"key":"YQ=="}],"count":1}`, "without --keys-only"},
		{`{"header":{},"count":1}`, "a count and no keys; export again"},
		{`{"header":{},"deleted":1}`, `unexpected member "deleted"`},
		{strings.Replace(etcdSample, "Yg==", "YQ==", 1), "has the same key"},
		{`[{"key":"YQ==","mod_revision":2,"value":"YQ=="}]`, "a key of etcd"},
		{`[{"key":"YQ==","version":1,"value":"YQ=="}]`, `unexpected member "version"`},
		{`[{"key":"a","vlaue":"YQ=="}]`, `unexpected member "vlaue"`},
		{`[{"name":"a"}]`, "not a key of Consul"},
		{strings.Replace(consulSample, `""`, `"plain text"`, 1), `line 3: key "b": "value" must be in base64`},
	} {
		if _, err := Load(strings.NewReader(x.content), Naming{}); !strings.Contains(fmt.Sprint(err), x.want) {
			t.Errorf("%q: got %v, want %q", x.content, err, x.want)
		}
	}
}

// letters is an endless text.
type letters struct{}

func (letters) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = 'a'
	}
	return len(p), nil
}

func TestEndlessValue(t *testing.T) {
	_, err := Load(io.MultiReader(strings.NewReader(`{"kahuna-export":1}{"key":"`), letters{}), Naming{})
	if !errors.Is(err, errLongObject) {
		t.Errorf("got %v", err)
	}
}

func TestCheckSizes(t *testing.T) {
	f, _ := load(t, export(`{"key":"long","value":"1"}`, `{"key":"s","type":"set","member":"123"}`))
	for limits, want := range map[[2]int]string{{4, 3}: "<nil>", {3, 3}: `line 2: key "long": the name`, {4, 2}: `line 3: key "s": a value`} {
		if err := f.CheckSizes(limits[0], limits[1]); !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("%v: got %v, want %q", limits, err, want)
		}
	}
}

func TestLargeFileIsSpooled(t *testing.T) {
	var lines []string
	value := strings.Repeat("v", spoolMemoryMax/3)
	for i := range 6 {
		lines = append(lines, fmt.Sprintf(`{"key":"%d","value":"%s"}`, i, value))
	}
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	f, records := load(t, export(append(lines, `{"key":"last","value":"1"}`)...))
	if len(records) != 7 || records[5].Value != value || records[6].Key != "last" {
		t.Errorf("got %d records, or wrong ones", len(records))
	}
	if names, _ := os.ReadDir(dir); len(names) > 0 || len(f.records.memory) > spoolMemoryMax {
		t.Errorf("the directory has %v, and the memory %d bytes", names, len(f.records.memory))
	}
	t.Setenv("TMPDIR", dir+"/missing")
	load(t, sample(t))
	if _, err := Load(strings.NewReader(export(lines...)), Naming{}); !errors.As(err, new(*StorageError)) {
		t.Errorf("without a temporary directory, got %v", err)
	}
}

func TestRepeatAmongManyNames(t *testing.T) {
	const names, groupSize = 20_000, 5000
	var l nameLog
	defer l.entries.close()
	for i := range names {
		l.add(Position(i), fmt.Sprint(i/100), fmt.Sprint(i%100)) // "1" and "11" differ from "11" and "1".
	}
	if repeat, err := l.findRepeat(groupSize); repeat != nil || err != nil {
		t.Fatalf("got %v, %v", repeat, err)
	}
	l.add(names, "0", "7")
	if repeat, err := l.findRepeat(groupSize); !slices.Equal(repeat, []Position{7, names}) {
		t.Errorf("got %v, %v", repeat, err)
	}
}
