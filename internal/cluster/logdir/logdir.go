// Package logdir checks that the log in a data directory belongs to the store beside it. The log may have its own
// volume, so it can be missing, outdated or another node's while the rest of the directory is intact. A node that
// started on such a log would have forgotten votes and entries.
//
// A stamp holds the node's ID and a rising number. The node writes each stamp to the log's directory and then to the
// store. Wherever a crash occurs, the log's stamp is therefore at least as new as the store's. Stamps name no path or
// device, so both parts can be moved and copied. Releases before 1.8.0 ignore them, which leaves them valid.
package logdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"kahuna/internal/base/fs/fsync"
	"kahuna/internal/cluster/membership"
	"kahuna/raftgroup/wal"
)

// Name is the name of the log's directory in a data directory.
const Name = "log"

// ErrMissing means that a member of a cluster has no log.
var ErrMissing = errors.New("the Raft log is missing")

const advice = "mount this node's log volume there; if its log is lost, empty the data directory and replace the node (docs/operations/log-volume.md)"

// Path returns the directory of the log.
func Path(dataDir string) string { return filepath.Join(dataDir, Name) }

// Check returns an error if a node must not start on the log in dataDir. It changes nothing, and can run beside the
// node. It leaves a damaged identity, store or log to the code that opens them.
func Check(dataDir string) error {
	dir := Path(dataDir)
	hasLog, err := wal.Exists(dir)
	if err != nil {
		return fmt.Errorf("cannot open the log: %w", err)
	}
	identity, err := membership.ReadIdentity(dataDir)
	switch {
	case errors.Is(err, fs.ErrNotExist) && hasLog && !hasStore(dataDir):
		return fmt.Errorf("%s holds a log, but %s has no %s and no store; mount the data volume that belongs to the log, "+
			"or empty the log's directory to start a new node", dir, dataDir, membership.IdentityFile)
	case err != nil:
		return nil
	case hasLog:
		return checkStamps(dataDir, identity)
	case identity.Cluster() != "": // A node creates its log before it creates or joins a cluster.
		return fmt.Errorf("%w from %s; %s", ErrMissing, dir, advice)
	}
	return nil
}

// Prepare runs Check before a node opens its log. If the log has yet to be created, it removes the stamps of a deleted one.
func Prepare(dataDir string) error {
	if err := Check(dataDir); err != nil {
		return err
	}
	if hasLog, err := wal.Exists(Path(dataDir)); hasLog || err != nil {
		return err
	}
	for _, path := range []string{storeStampPath(dataDir), logStampPath(dataDir)} {
		err := os.Remove(path)
		if err == nil {
			err = fsync.Sync(filepath.Dir(path))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func hasStore(dataDir string) bool {
	_, err := os.Stat(filepath.Dir(storeStampPath(dataDir)))
	return err == nil
}

func checkStamps(dataDir string, identity *membership.Identity) error {
	store, log, err := readStamps(dataDir)
	if err != nil {
		return err
	}
	var problem string
	switch want := store.newest(); {
	case log.Node != "" && log.Node != identity.Node():
		problem = fmt.Sprintf("belongs to node %s, but this is node %s", log.Node, identity.Node())
	case store.Node == "" || identity.Cluster() == "":
		return nil
	case log.Node == "":
		problem = fmt.Sprintf("lacks the file %q, so it is an outdated copy or another node's", logStampName)
	case log.newest().Number < want.Number:
		problem = fmt.Sprintf("is an outdated copy: it has stamp %d, and the store has %d", log.newest().Number, want.Number)
	case !log.mayFollow(want):
		problem = "was written by another copy of this node"
	default:
		return nil
	}
	return fmt.Errorf("the log in %s %s; %s", Path(dataDir), problem, advice)
}
