// Package trap stops a node in a chosen phase of a commit across partitions, and counts shared commits. It
// adds hooks to txn/commit and txn/coord through a build overlay, so the product's source is untouched.
//
// A trap is a file in a directory that all nodes of a cluster see. A coordinator that reaches the phase renames
// the file and stops its process with SIGSTOP. Only one rename can succeed, so a trap stops one node.
package trap

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
)

// Variable is the environment variable that holds Dir.Node.
const Variable = "KAHUNA_TEST_TRAPS"

// Phase is a moment of a commit.
type Phase string

// The phases, in order. Only a shared commit has a response to other nodes.
const (
	BeforeCommitPoint Phase = "before the commit point" // of a parallel commit, all parts but one are applied
	AfterCommitPoint  Phase = "after the commit point"
	DuringResolution  Phase = "during resolution" // half of the intents are resolved
	BeforeResponse    Phase = "before the response to a sender"
)

// Dir is the directory of a cluster's traps.
type Dir string

// Node returns the value of Variable for a node.
func (d Dir) Node(name string) string { return filepath.Join(string(d), name+".trapped") }

func (d Dir) file(p Phase, shared bool) string {
	return filepath.Join(string(d), fmt.Sprintf("trap %s %t", p, shared))
}

// Set sets a trap. With shared, it catches only a commit that runs a message of another node.
func (d Dir) Set(p Phase, shared bool) error { return os.WriteFile(d.file(p, shared), nil, 0o600) }

// IsSet reports whether a trap is set and has caught no node.
func (d Dir) IsSet(p Phase, shared bool) bool {
	_, err := os.Stat(d.file(p, shared))
	return err == nil
}

// Remove removes a trap, and returns the index of the node that it has caught, or -1.
func (d Dir) Remove(p Phase, shared bool, nodes []string) (int, error) {
	if err := os.Remove(d.file(p, shared)); !errors.Is(err, fs.ErrNotExist) {
		return -1, err
	}
	for i, name := range nodes {
		if err := os.Remove(d.Node(name)); !errors.Is(err, fs.ErrNotExist) {
			return i, err
		}
	}
	return -1, fmt.Errorf("the trap %q is gone, but it has caught none of %v", p, nodes)
}

// sharedFile grows by a byte for each shared commit. Unlike a node's counters, it survives a kill.
const sharedFile = "shared commits"

// SharedCommits returns the number of commits that ran several jobs, of which at least one came from another node.
func (d Dir) SharedCommits() int {
	info, err := os.Stat(filepath.Join(string(d), sharedFile))
	if err != nil {
		return 0
	}
	return int(info.Size())
}

// hooks are the statements that the overlay puts at the start of methods below txn.
var hooks = []struct{ file, method, statement string }{
	{"commit/attempt.go", "(a *attempt) decide", "trapDecide(a, ops)"},
	{"commit/attempt.go", "(a *attempt) end", "trapEnd(a, err)"},
	{"commit/attempt.go", "(a *attempt) finish", "trapFinish(a, at)"},
	{"coord/sharing.go", "(s *sharing) runMessage", "commit.TrapNoteMessage(t.start, len(m.members), m.receipt.key != nil)"},
}

// response matches the statement by which a node responds to a message that it has committed.
var response = regexp.MustCompile(`return op\.Result\{Done: true, Value: m\.encodeReplies\(\)\}`)

// inCommit is added to package commit.
const inCommit = `package commit

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"kahuna/internal/op"
)

var trapNode = os.Getenv("` + Variable + `")

// trapJobs has a trapShare for each attempt of a shared commit, by its ID.
var trapJobs sync.Map

type trapShare struct {
	jobs    int
	shipped bool
}

func trapShareOf(id op.TxnID) trapShare {
	v, _ := trapJobs.Load(id)
	share, _ := v.(trapShare)
	return share
}

func TrapNoteMessage(id op.TxnID, jobs int, shipped bool) {
	share := trapShareOf(id)
	trapJobs.Store(id, trapShare{share.jobs + jobs, share.shipped || shipped})
}

// trapCaught reports whether this node has taken a trap of the phase.
func trapCaught(phase string, shared bool) bool {
	file := filepath.Join(filepath.Dir(trapNode), fmt.Sprintf("trap %s %t", phase, shared))
	return trapNode != "" && os.Rename(file, trapNode) == nil || shared && trapCaught(phase, false)
}

func trapStop() {
	syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	select {}
}

func trapDecide(m *attempt, ops []op.Op) {
	if !trapCaught("` + string(BeforeCommitPoint) + `", trapShareOf(m.id).shipped) {
		return
	}
	if len(ops) > 1 {
		lost := rand.N(len(ops))
		m.prepare(slices.Delete(ops, lost, lost+1))
	}
	trapStop()
}

func trapEnd(m *attempt, err error) {
	share := trapShareOf(m.id)
	if err == nil && share.shipped && share.jobs > 1 && trapNode != "" {
		f, err := os.OpenFile(filepath.Join(filepath.Dir(trapNode), "` + sharedFile + `"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
		if err == nil {
			f.WriteString(".")
			f.Close()
		}
	}
	if err == nil && trapCaught("` + string(AfterCommitPoint) + `", share.shipped) {
		trapStop()
	}
}

func trapFinish(m *attempt, at op.Timestamp) {
	shipped := trapShareOf(m.id).shipped
	trapJobs.Delete(m.id)
	if at != aborted && len(m.names) > 1 && trapCaught("` + string(DuringResolution) + `", shipped) {
		m.resolveNames(m.d.running.Context(), m.names[:len(m.names)/2], at)
		trapStop()
	}
}

func TrapRespond() {
	if trapCaught("` + string(BeforeResponse) + `", true) {
		trapStop()
	}
}
`

// Overlay returns the contents of the files that add the hooks to the module at root, by their absolute paths.
func Overlay(root string) (map[string]string, error) {
	dir, err := filepath.Abs(filepath.Join(root, "txn"))
	if err != nil {
		return nil, err
	}
	files := map[string]string{filepath.Join(dir, "commit", "zz_traps.go"): inCommit}
	patch := func(file string, anchor *regexp.Regexp, replacement string) error {
		path := filepath.Join(dir, file)
		if files[path] == "" {
			source, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			files[path] = string(source)
		}
		if n := len(anchor.FindAllString(files[path], -1)); n != 1 {
			return fmt.Errorf("%s has %d matches of %s, want 1: update the hooks in package trap", path, n, anchor)
		}
		files[path] = anchor.ReplaceAllString(files[path], replacement)
		return nil
	}
	// The hooks add no lines, so the line numbers in a stack trace match the source.
	for _, h := range hooks {
		signature := regexp.MustCompile(`(?m)^func ` + regexp.QuoteMeta(h.method) + `\(.*\{$`)
		if err := patch(h.file, signature, "$0 "+h.statement); err != nil {
			return nil, err
		}
	}
	return files, patch("coord/sharing.go", response, "commit.TrapRespond(); $0")
}
