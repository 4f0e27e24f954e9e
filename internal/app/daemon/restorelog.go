package daemon

import (
	"errors"
	"os"
	"path/filepath"

	"kahuna/internal/cluster/logdir"
)

// stageLog lets the temporary data directory temp keep its log below the existing log directory of dataDir. That may be
// a mount point, which a rename can neither replace nor enter. It returns the temporary log directory, or "" if dataDir
// has no log directory.
func stageLog(temp, dataDir string) (staged string, err error) {
	dir, err := filepath.Abs(logdir.Path(dataDir))
	if err != nil {
		return "", err
	}
	if _, err := os.Lstat(dir); errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	staged, err = os.MkdirTemp(dir, "restoring-*")
	if err != nil {
		return "", err
	}
	return staged, os.Symlink(staged, logdir.Path(temp))
}

// publishLog moves the log from the result of stageLog to its final place.
func publishLog(temp, staged string) error {
	if staged == "" {
		return nil
	}
	if err := os.Remove(logdir.Path(temp)); err != nil {
		return err
	}
	return moveIntoPlace(staged, filepath.Dir(staged))
}
