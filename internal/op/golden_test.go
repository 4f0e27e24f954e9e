package op

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "rewrite ops.golden and fields.golden")

// distinct fills every field with a different, repeatable value: 1, 2, 3 and so on.
type distinct struct{ n uint64 }

func (d *distinct) fill(v reflect.Value) {
	d.n++
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int64:
		v.SetInt(-int64(d.n))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(d.n)
	case reflect.Float64:
		v.SetFloat(float64(d.n) / 4)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		d.fill(v.Elem())
	case reflect.Slice:
		d.slice(v)
	case reflect.Struct:
		d.n--
		for i := range v.NumField() {
			// Optional fields stay empty, which pins the encodings of cluster version 1.
			name := v.Type().Field(i).Name
			optional := name == "Lease" || name == "Events" && v.Type() == reflect.TypeFor[Write]()
			switch {
			case optional || v.Type().Field(i).Tag.Get("since") != "":
			case v.Field(i).CanSet():
				d.fill(v.Field(i))
			case name == "second":
				d.fill(reflect.ValueOf(&v.Addr().Interface().(*Result).second).Elem())
			case name == "third":
				d.fill(reflect.ValueOf(&v.Addr().Interface().(*Result).third).Elem())
			}
		}
	}
}

func (d *distinct) slice(v reflect.Value) {
	switch v.Type().Elem() {
	case reflect.TypeFor[byte]():
		v.SetBytes([]byte{'a' + byte(d.n)%26, 0, 0xFF})
	case opType:
		v.Set(reflect.ValueOf([]Op{&SeqGet{Name: []byte("s")}, &Incr{Key: []byte("k"), Delta: -1}}))
	case reflect.TypeFor[Result]():
		v.Set(reflect.ValueOf([]Result{{Status: Exhausted, Int: 300}}))
	default:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		d.fill(v.Index(0))
	}
}

func filled[T any](v *T) *T {
	new(distinct).fill(reflect.ValueOf(v).Elem())
	return v
}

// line is one line of a golden file: a label and an encoding.
type line struct {
	what  string
	bytes []byte
}

func goldenLines() (lines []line) {
	for _, k := range kinds() {
		o := table[k].new()
		new(distinct).fill(reflect.ValueOf(o).Elem())
		lines = append(lines, line{k.Info().Name, Append(nil, o)})
	}
	write := filled(&Write{})
	return append(lines,
		line{"Result", AppendResult(nil, filled(&Result{}))},
		line{"LockState", AppendLock(nil, filled(&LockState{}))},
		line{"SeqState", AppendSeq(nil, filled(&SeqState{}))},
		line{"TxnState", AppendTxn(nil, filled(&TxnState{}))},
		line{"Write", AppendWrite(nil, *filled(&Name{}), write)},
	)
}

// These encodings are in logs and stores, and are sent between nodes of different versions. They
// must not change; see the package comment.
func TestGolden(t *testing.T) {
	var out bytes.Buffer
	for _, l := range goldenLines() {
		fmt.Fprintf(&out, "%-16s %x\n", l.what, l.bytes)
	}
	compareGolden(t, "testdata/ops.golden", &out)
}

// TestGolden fills fields in the order of their declaration, which is also that of their encoding. It
// cannot notice that two fields of one type were swapped, so this test pins their names.
func TestGoldenFields(t *testing.T) {
	lines := map[string]string{}
	var describe func(reflect.Type) string
	describe = func(typ reflect.Type) string {
		switch typ.Kind() {
		case reflect.Slice:
			return "[]" + describe(typ.Elem())
		case reflect.Pointer:
			return "*" + describe(typ.Elem())
		case reflect.Struct:
			var fields []string
			for f := range typ.Fields() {
				if f.Type.Size() > 0 {
					fields = append(fields, strings.TrimSpace(f.Name+" "+describe(f.Type)+" "+string(f.Tag)))
				}
			}
			lines[typ.Name()] = strings.Join(fields, ", ")
			return typ.Name()
		}
		return typ.Kind().String()
	}
	for _, k := range kinds() {
		describe(reflect.TypeOf(table[k].new()))
	}
	for _, v := range []any{SeqState{}, Intent{}, PipelinedWrite{}, StreamResult{}, BitValue{}} {
		describe(reflect.TypeOf(v))
	}
	var out bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(lines)) {
		fmt.Fprintf(&out, "%s{%s}\n", name, lines[name])
	}
	compareGolden(t, "testdata/fields.golden", &out)
}

func compareGolden(t *testing.T, golden string, out *bytes.Buffer) {
	t.Helper()
	if *rewrite {
		if err := os.WriteFile(golden, out.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(want, out.Bytes()) {
		t.Errorf("got\n%swant\n%s", out.Bytes(), want)
	}
}

// testdata/old.golden holds every encoding that any version has written. Lines are only appended,
// and -rewrite leaves the file alone. All of it must stay readable.
func TestOldBytes(t *testing.T) {
	b, err := os.ReadFile("testdata/old.golden")
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	for l := range strings.Lines(string(b)) {
		if l = strings.TrimSpace(l); l == "" || l[0] == '#' {
			continue
		}
		what, digits, _ := strings.Cut(l, " ")
		var raw []byte
		if _, err := fmt.Sscanf(strings.TrimSpace(digits), "%x", &raw); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		readOld(t, what, raw)
		seen++
	}
	if seen < len(kinds()) {
		t.Errorf("%d lines for %d kinds", seen, len(kinds()))
	}
}

func readOld(t *testing.T, what string, raw []byte) {
	var again []byte
	switch what {
	case "Result":
		r, _, err := DecodeResult(raw)
		if again = AppendResult(nil, &r); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	case "LockState":
		again = reread(t, raw, AppendLock, DecodeLock)
	case "SeqState":
		again = reread(t, raw, AppendSeq, DecodeSeq)
	case "TxnState":
		again = reread(t, raw, AppendTxn, DecodeTxn)
	case "Write":
		home, w, err := DecodeWrite(raw)
		if again = AppendWrite(nil, home, &w); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	default:
		o, rest, err := Decode(raw)
		if err != nil || len(rest) > 0 || o.Kind().Info().Name != what {
			t.Errorf("%s: read as %T, %d left, %v", what, o, len(rest), err)
			return
		}
		again = Append(nil, o)
	}
	if !bytes.Equal(again, raw) {
		t.Errorf("%s: %x is written again as %x", what, raw, again)
	}
}

func reread[T any](t *testing.T, raw []byte, enc func([]byte, *T) []byte, dec func([]byte) (T, error)) []byte {
	v, err := dec(raw)
	if err != nil {
		t.Errorf("%T: %v", v, err)
	}
	return enc(nil, &v)
}
