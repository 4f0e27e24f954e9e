package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"kahuna/internal/app/exit"
	"kahuna/internal/app/kvfile"
)

var errIncomplete = errors.New(`the export lacks keys, as "missing" in its last line says; see the messages of kahuna kv export`)

// importNaming checks the flags of an import, and returns what they require of the file's names.
func importNaming(c *session) (n kvfile.Naming, err error) {
	n.Within = c.String("replace")
	renames := false
	n.From, n.To, renames = strings.Cut(c.String("rename"), "=")
	switch {
	case c.IsSet("replace") && n.Within == "":
		err = errors.New("the prefix of --replace is empty; name the tree to replace, such as config/")
	case c.IsSet("rename") && !renames:
		err = fmt.Errorf("--rename wants FROM=TO, not %q", c.String("rename"))
	case c.IsSet("replace") && c.Bool("if-missing"):
		err = errors.New("--replace and --if-missing cannot be used together")
	case c.Bool("strict") && !c.Bool("if-missing"):
		err = errors.New("--strict needs --if-missing")
	case c.args[0] == "-" && c.String("base") == "-":
		err = errors.New("only one of the two files can be standard input")
	default:
		return n, nil
	}
	return n, usage(err)
}

// loadFiles reads and checks the file of an import, and that of --base, which is nil without the flag.
func loadFiles(c *session) (file, base *kvfile.File, err error) {
	naming, err := importNaming(c)
	if err != nil {
		return nil, nil, err
	}
	file, err = loadFile(c, c.args[0], naming, func(f *kvfile.File) error {
		switch replaces := c.IsSet("replace"); {
		case !f.Native && f.Keys+f.Leased.Count == 0:
			return errors.New("the export has no keys; check its prefix, the token of consul, and --prefix of etcdctl")
		case replaces && f.Keys == f.Sequences:
			return errors.New("the file has no keys, so --replace would delete the whole tree; for that, use kahuna kv del --prefix")
		case replaces && f.Incomplete:
			return fmt.Errorf("--replace would delete keys: %w", errIncomplete)
		}
		return nil
	})
	if err != nil || !c.IsSet("base") {
		return file, nil, err
	}
	naming.Within = ""
	base, err = loadFile(c, c.String("base"), naming, func(*kvfile.File) error { return nil })
	if err != nil {
		file.Close()
	}
	return file, base, err
}

func loadFile(c *session, path string, naming kvfile.Naming, check func(*kvfile.File) error) (*kvfile.File, error) {
	var in io.Reader = os.Stdin
	name := "standard input"
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, usage(err)
		}
		defer f.Close()
		in, name = f, path
		// An export that feeds a pipe may be using the same line.
		progress := newProgressLine(c.log)
		progress.show("checking the file")
		defer progress.clear()
	}
	file, err := kvfile.Load(in, naming)
	if _, local := errors.AsType[*kvfile.StorageError](err); local {
		return nil, fmt.Errorf("%w\nnothing was changed", err)
	}
	if err == nil {
		err = check(file)
		if err == nil {
			return file, nil
		}
		file.Close()
	}
	return nil, exit.With(exit.Refused, fmt.Errorf("%s: %w\nnothing was changed", name, err))
}
