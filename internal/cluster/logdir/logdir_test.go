package logdir

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

// directory imitates a data directory.
type directory struct {
	t          *testing.T
	path, node string
}

// newDirectory returns the directory of a member that has no stamps yet.
func newDirectory(t *testing.T, digit string) directory {
	d := directory{t, t.TempDir(), strings.Repeat(digit, 40)}
	d.setCluster("c")
	d.write("store/MANIFEST", "")
	d.write("log/mark", "")
	d.write("log/lost+found/file", "")
	return d
}

func (d directory) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d directory) setCluster(id string) {
	sum := crc32.Checksum(fmt.Appendf(nil, "1 %s %s false", d.node, id), crc32.MakeTable(crc32.Castagnoli))
	d.write("node.json", fmt.Sprintf(`{"format":1,"node":%q,"cluster":%q,"sum":%d}`, d.node, id, sum))
}

func (d directory) write(name, content string) {
	path := filepath.Join(d.path, name)
	d.must(os.MkdirAll(filepath.Dir(path), 0o700))
	d.must(os.WriteFile(path, []byte(content), 0o600))
}

func (d directory) remove(names ...string) {
	for _, name := range names {
		d.must(os.RemoveAll(filepath.Join(d.path, name)))
	}
}

// take replaces a subdirectory with that of another directory.
func (d directory) take(name string, from directory) {
	d.remove(name)
	d.must(os.CopyFS(filepath.Join(d.path, name), os.DirFS(filepath.Join(from.path, name))))
}

func (d directory) start() *Stamper {
	s := NewStamper(d.path, d.node, zerolog.Nop())
	s.Stamp()
	return s
}

func TestCheck(t *testing.T) {
	// In each case, clone is a copy from an earlier moment of the run of d.
	for _, c := range []struct {
		name, want string
		change     func(d, clone directory)
	}{
		{"unchanged", "", func(_, _ directory) {}},
		{"earlier release", "", func(d, _ directory) { d.remove("log/stamp", "store/LOG-STAMP") }},
		{"crash within the first stamp", "", func(d, _ directory) { d.remove("store/LOG-STAMP") }},
		{"crash within a later stamp", "", func(d, clone directory) { d.take("store", clone) }},
		{"both volumes are empty", "", func(d, _ directory) { d.remove("node.json", "store", "log/mark") }},
		{"the log cannot be stamped", "", func(d, _ directory) {
			d.write("log/stamp.tmp/obstacle", "")
			d.start()
		}},
		{"the store cannot be stamped in many runs", "", func(d, _ directory) {
			d.write("store/LOG-STAMP.tmp/obstacle", "")
			for range runsMax + 1 {
				d.start()
			}
		}},
		{"first start beside the stamp of a deleted log", "", func(d, _ directory) {
			d.node = strings.Repeat("b", 40)
			d.setCluster("")
			d.remove("log/mark")
			d.must(Prepare(d.path))
			d.write("log/mark", "")
		}},
		{"no mount", "log is missing", func(d, _ directory) { d.remove("log/mark", "log/stamp") }},
		{"no directory", "log is missing", func(d, _ directory) { d.remove("log", "store/LOG-STAMP") }},
		{"empty data volume", "holds a log, but", func(d, _ directory) { d.remove("node.json", "store") }},
		{"outdated log", "has stamp 1, and the store has 2", func(d, clone directory) { d.take("log", clone) }},
		{"log from before the upgrade", "lacks the file", func(d, _ directory) { d.remove("log/stamp") }},
		{"damaged stamp", "is damaged", func(d, _ directory) { d.write("log/stamp", `{"node":"a"}`) }},
		{"log of a clone", "another copy", func(d, clone directory) {
			clone.start().Stamp()
			d.take("log", clone)
		}},
		{"log of another node", "belongs to node bbbb", func(d, _ directory) {
			other := newDirectory(d.t, "b")
			other.start()
			d.take("log", other)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			d, clone := newDirectory(t, "a"), newDirectory(t, "a")
			s := d.start()
			clone.take(".", d)
			s.Stamp()
			c.change(d, clone)
			err := Check(d.path)
			if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("Check returns %v, want %q", err, c.want)
			}
		})
	}
}
