package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"kahuna/tests/framework"
)

// keepDir creates and returns the directory for the artifacts of a failed run, or "" on an error.
func (r *runner) keepDir() string {
	if err := os.MkdirAll(r.o.keep, 0o700); err != nil {
		r.logf("%v", err)
		return ""
	}
	return r.o.keep
}

// failed saves the histories, logs and data of a failed run and adds their location to err.
func (r *runner) failed(err error) error {
	if r.ctx.Err() != nil && !errors.As(err, new(*violation)) {
		return err
	}
	dir := r.keepDir()
	var kept error
	if r.round != nil {
		rd := r.round
		kept = errors.Join(rd.load.Save(filepath.Join(dir, "history.txt")),
			save(filepath.Join(dir, "appends.txt"), rd.appends.Txns()),
			save(filepath.Join(dir, "bank.txt"), rd.bank.Reads()))
		for i, f := range rd.feeds {
			kept = errors.Join(kept, save(filepath.Join(dir, fmt.Sprintf("feed%d.txt", i)), f.Pages()))
		}
	}
	members := r.cluster.Members()
	r.cluster.Kill(members...)
	for i := range r.cluster.Size() {
		if log, err := os.ReadFile(r.cluster.LogFile(i)); err == nil {
			kept = errors.Join(kept, os.WriteFile(filepath.Join(dir, framework.Name(i)+".log"), log, 0o600))
		}
	}
	for _, i := range members {
		to := filepath.Join(dir, framework.Name(i))
		kept = errors.Join(kept, os.RemoveAll(to), os.CopyFS(to, os.DirFS(r.cluster.DataDir(i))))
	}
	r.report("chaos: failed; these counts exclude the last round")
	return fmt.Errorf("%w\nkept in %s: history.txt, appends.txt, bank.txt, feed*.txt, the nodes' logs and data (%v)", err, dir, kept)
}

// save writes one numbered line per item.
func save[T any](path string, items []T) error {
	var b []byte
	for i, item := range items {
		b = fmt.Appendf(b, "%d %+v\n", i, item)
	}
	return os.WriteFile(path, b, 0o600)
}
