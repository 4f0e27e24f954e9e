package op

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"testing"
)

// declaredKinds returns the constants of type Kind in the package's source.
func declaredKinds(t *testing.T) map[string]Kind {
	declared := map[string]Kind{}
	files, _ := filepath.Glob("*.go")
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(file) {
			spec, ok := n.(*ast.ValueSpec)
			if !ok || len(spec.Values) != 1 {
				continue
			}
			if typ, ok := spec.Type.(*ast.Ident); ok && typ.Name == "Kind" {
				number, _ := strconv.Atoi(spec.Values[0].(*ast.BasicLit).Value)
				declared[spec.Names[0].Name] = Kind(number)
			}
		}
	}
	return declared
}

func TestEveryKindHasACompleteRow(t *testing.T) {
	declared := declaredKinds(t)
	if len(declared) != len(kinds()) || len(declared) < int(KindTxnRead) {
		t.Errorf("%d kinds are declared and %d are registered", len(declared), len(kinds()))
	}
	names := map[string]bool{}
	for constant, k := range declared {
		row := k.Info()
		if row.new == nil {
			t.Errorf("%s has no row: add a register call", constant)
			continue
		}
		o := row.new()
		_, _, hasSpan := Span(o)
		for problem, found := range map[string]bool{
			"a reserved number":              slices.Contains([]Kind{0, 34, 35}, k),
			"a constructor for another kind": o.Kind() != k,
			"no name or a duplicate name":    row.Name == "" || names[row.Name],
			"only one of Event and Class":    (row.Event == "") != (row.Class == 0),
			"a property of writes on a read": o.ReadOnly() && (row.Event != "" || Is(o, InPlace|Cleanup|WhenDiskFull|Urgent|Admin)),
			"a property of reads on a write": !o.ReadOnly() && Is(o, PointRead|ReplicaRead),
			"FanOut but no span method":      Is(o, FanOut) && !hasSpan,
			"a To field but no span method":  reflect.ValueOf(o).Elem().FieldByName("To").IsValid() && !hasSpan,
			"WhenFrozen but not Admin":       Is(o, WhenFrozen) && !Is(o, Admin),
		} {
			if found {
				t.Errorf("the row of %s has %s", constant, problem)
			}
		}
		names[row.Name] = true
	}
}

func TestReadOfOldRevisionIsStandalone(t *testing.T) {
	for _, o := range []Op{&Get{AtRev: 1}, &GetRaw{AtRev: 1}} {
		if !Is(o, Standalone) || Is(o, PointRead|ReplicaRead) {
			t.Errorf("%#v has the flags of a read of the current version", o)
		}
	}
	if current := []Op{&Get{}, &GetRaw{}}; !All(current, PointRead) || Is(current[0], Standalone) {
		t.Error("a read of the current version is not a point read")
	}
}

// A lease must neither run out nor stay forever because a disk is full.
func TestLeasesWorkOnAFullDisk(t *testing.T) {
	release := &Prepare{Ops: []Op{&LeaseDelete{}, &LeaseDetach{}, &LeaseRelease{}, &LeaseUnattached{}}}
	for _, o := range []Op{&LeaseRenew{}, &LeaseSeal{}, release, &Multi{Ops: []Op{&LockHeld{}, &Delete{}}}} {
		if !AddsNoData(o) {
			t.Errorf("%T is refused", o)
		}
	}
	if AddsNoData(&LeaseGrant{}) || AddsNoData(&LeaseAttach{}) {
		t.Error("a full disk accepts new leases or attachments")
	}
}
