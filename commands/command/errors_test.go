package command

import (
	"context"
	"errors"
	"fmt"
	"go/ast"

	goparser "go/parser"
	"go/token"
	"os"
	"strconv"
	"strings"
	"testing"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/txn/coord"
)

// Every status declared in package op, except OK, has exactly one error mapping.
func TestStatusTable(t *testing.T) {
	file, err := goparser.ParseFile(token.NewFileSet(), "../../internal/op/result.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	ast.Inspect(file, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || fmt.Sprint(spec.Type) != "Status" || len(spec.Values) != 1 {
			return true
		}
		number, err := strconv.Atoi(spec.Values[0].(*ast.BasicLit).Value)
		if err != nil {
			t.Fatal(err)
		}
		found++
		_, isText := StatusText[op.Status(number)]
		_, isCause := statusCause[op.Status(number)]
		if number != 0 && isText == isCause {
			t.Errorf("op.%s must have one row in the error table", spec.Names[0].Name)
		}
		return true
	})
	if found < 20 {
		t.Errorf("found only %d statuses", found)
	}
}

func TestErrorPrefixes(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{router.ErrTryAgain, "TRYAGAIN"}, {router.ErrClusterDown, "CLUSTERDOWN"}, {router.ErrUncertain, "UNCERTAIN"},
		{router.ErrTooLarge, "ERR"}, {router.ErrFuture, "ERR"}, {gc.ErrCollected, "ERR"}, {gc.ErrTooManyHolds, "ERR"}, {coord.ErrConflict, "CONFLICT"},
		{errors.New("nobody\r\nthought of it"), "UNCERTAIN"}, {context.Canceled, "UNCERTAIN"}, {resp.Error("ERR x"), "ERR"},
		{fmt.Errorf("%w after %w", router.ErrUncertain, router.ErrTryAgain), "UNCERTAIN"},
	} {
		for _, err := range []error{c.err, fmt.Errorf("what happened: %w", c.err)} {
			text := ErrorText(err)
			if prefix, _, _ := strings.Cut(text, " "); prefix != c.want || strings.ContainsAny(text, "\r\n") {
				t.Errorf("%v: %q, want prefix %s", err, text, c.want)
			}
		}
	}
}

// Error replies contain no package names.
func TestErrorsOmitPackageNames(t *testing.T) {
	err := fmt.Errorf("%w: the range did not answer within 5s: %w", router.ErrClusterDown, errors.New("partition: this node does not lead the partition: raftgroup: unreachable"))
	if got, want := ErrorText(err), "CLUSTERDOWN the range did not answer within 5s: this node does not lead the partition: unreachable"+
		"; nothing was changed, retry later or on another node"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if got := ErrorText(errors.New("cluster: partition: odd")); got != "UNCERTAIN odd" {
		t.Errorf("%q", got)
	}
}

func TestReferenceListsErrorPrefixes(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/errors.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range errorPrefix {
		if prefix := strings.Fields(row.prefix)[0]; !strings.Contains(string(page), "| `"+prefix) {
			t.Errorf("the prefix %s is missing", prefix)
		}
	}
}

func TestUncertainNeverSaysThatNothingWasChanged(t *testing.T) {
	uncertain := fmt.Errorf("%w: the write may or may not take effect", router.ErrUncertain)
	for _, err := range []error{
		errors.Join(uncertain, router.ErrDeferred),
		fmt.Errorf("%w: the second step failed: %v", router.ErrUncertain, router.ErrDeferred),
		fmt.Errorf("an unrecognized error: %v", memory.ErrExhausted),
	} {
		if got := ErrorText(err); !strings.HasPrefix(got, "UNCERTAIN ") || strings.Contains(got, "nothing was changed") {
			t.Errorf("the reply is %q", got)
		}
	}
}

func TestRefusedCopyNamesTheSetting(t *testing.T) {
	err := new(Limits).StatusError(op.ReadLimit, &op.Dump{Key: []byte("tags"), MaxBytes: 65536})
	const want = "ERR collection 'tags' is too large to copy or rename (limit 65536 bytes); raise transaction-bytes-max"
	if err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
