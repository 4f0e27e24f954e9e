package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"kahuna/tests/chaos/round"
	"kahuna/tests/framework"
)

// failed saves the histories, logs and data of a failed run and adds their location to err.
func (r *runner) failed(err error) error {
	if r.ctx.Err() != nil && !errors.As(err, new(round.Violation)) {
		return err
	}
	fmt.Print(r.cluster.Logs())
	dir := r.o.keep
	kept := os.MkdirAll(dir, 0o700)
	if r.round != nil {
		kept = r.round.Save(dir)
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
	return fmt.Errorf("%w\nkept in %s: the histories, and the nodes' logs and data (%v)", err, dir, kept)
}
