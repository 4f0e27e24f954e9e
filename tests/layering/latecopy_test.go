package layering

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	// messageDeclaration matches a line that declares an RPC method or a kind of Raft message.
	messageDeclaration = regexp.MustCompile(`\b(rpc|longpoll)\.New(JSON)?Method\[.*\]\(rpc\.|^\tkind\w+ +byte = 0x`)
	// lateCopyReason matches the start of the statement that each of them needs.
	lateCopyReason = regexp.MustCompile(`^\s*// Late copy: \S`)
)

// checkMessages returns the number of declared messages between nodes, and the positions of those whose
// comment does not say why a late or repeated copy is harmless.
func checkMessages(root fs.FS) (declared int, unexplained []string, err error) {
	err = fs.WalkDir(root, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(root, name)
		if !strings.Contains(string(text), "Method[") && !strings.HasPrefix(name, "raftgroup/codec") {
			return err
		}
		explained := false
		for i, line := range strings.Split(string(text), "\n") {
			if strings.HasPrefix(strings.TrimSpace(line), "//") {
				explained = explained || lateCopyReason.MatchString(line)
				continue
			}
			if messageDeclaration.MatchString(line) {
				declared++
				if !explained {
					unexplained = append(unexplained, fmt.Sprintf("%s:%d", name, i+1))
				}
			}
			explained = false
		}
		return err
	})
	return declared, unexplained, err
}

func TestMessagesExplainLateCopies(t *testing.T) {
	declared, unexplained, err := checkMessages(os.DirFS("../.."))
	if err != nil || len(unexplained) > 0 {
		t.Errorf("these declarations need a comment that starts with \"Late copy:\"; see docs/internals/routing.md (%v):\n%s",
			err, strings.Join(unexplained, "\n"))
	}
	if declared < 50 {
		t.Errorf("found only %d declarations; adapt messageDeclaration to their form", declared)
	}
	_, unexplained, err = checkMessages(fstest.MapFS{
		"a.go": {Data: []byte(`// Late copy: it only
// reads.
a = rpc.NewMethod[A, []B](rpc.A)
b = rpc.NewJSONMethod[A, B](rpc.B).Once()
// Late copy:
c = longpoll.NewMethod[A, B](rpc.C)`)},
		"raftgroup/codec.go": {Data: []byte("\tkindNew byte = 0x08")},
	})
	if want := []string{"a.go:4", "a.go:6", "raftgroup/codec.go:1"}; err != nil || !slices.Equal(unexplained, want) {
		t.Errorf("negative control: got %q, %v; want %q", unexplained, err, want)
	}
}
