package membership

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"

	"kahuna/internal/base/fs/fsync"
	"kahuna/internal/op"
)

// Identity holds the ID of a node and of its cluster. It is created with the data directory, and is
// safe for concurrent use.
type Identity struct {
	path string
	node string
	mu   sync.Mutex
	file identityFile
}

// identityFile is the stored form of an Identity.
type identityFile struct {
	// Format is the number of the cluster version to which the directory is pinned. Every build
	// checks it before it opens anything else.
	Format  int    `json:"format"`
	Node    string `json:"node"`              // 40 hexadecimal digits
	Cluster string `json:"cluster,omitempty"` // empty until the node belongs to a cluster
	// Joining is set once the node has asked to join. It may be a member without knowing it.
	Joining bool `json:"joining,omitempty"`
	// Candidates are the nodes that this one has voted for as creators of a cluster, and Creating is
	// set once it has won that vote. Both are cleared when the cluster exists; see bootstrapper.
	Candidates []peer `json:"candidates,omitempty"`
	Creating   bool   `json:"creating,omitempty"`
	// Founder is set if the node creates its cluster by itself, and not from the data of another one.
	Founder bool `json:"founder,omitempty"`
	// PeerKey is described in peerkey.go. Protected is set if the last known default user did not give every client all rights.
	PeerKey   string `json:"peer_key,omitempty"`
	Protected bool   `json:"protected,omitempty"`
	// Sum is the CRC-32C of the fields up to Creating, which are those that release 1.9.0 knows. With a corrupt ID the node
	// would not be a member of its own groups.
	Sum uint32 `json:"sum"`
}

func (id *identityFile) sum() uint32 {
	b := fmt.Appendf(nil, "%d %s %s %t", id.Format, id.Node, id.Cluster, id.Joining)
	if id.Creating || len(id.Candidates) > 0 {
		b = fmt.Appendf(b, " %t %v", id.Creating, id.Candidates)
	}
	return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))
}

// Node returns the node's ID.
func (id *Identity) Node() string { return id.node }

// Cluster returns the ID of the node's cluster, or "" if the node belongs to none yet.
func (id *Identity) Cluster() string { return id.stored().Cluster }

// stored returns the content of the file.
func (id *Identity) stored() identityFile {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.file
}

// setCluster durably records the node's cluster. It fails if the node belongs to another one.
func (id *Identity) setCluster(cluster string) error {
	id.mu.Lock()
	defer id.mu.Unlock()
	switch {
	case id.file.Cluster == cluster && !id.file.Creating:
		return nil
	case id.file.Cluster == cluster || id.file.Cluster == "":
		return id.change(func(f *identityFile) { f.Cluster, f.Joining, f.Creating, f.Candidates = cluster, false, false, nil })
	}
	return fmt.Errorf("%s: this node belongs to cluster %s and cannot join cluster %s; use an empty data directory to join it",
		id.path, id.file.Cluster, cluster)
}

// beginJoining durably records that the node is about to ask to join a cluster. From then on the
// node never creates a cluster on its own, because it may already be a member of that one.
func (id *Identity) beginJoining() error {
	id.mu.Lock()
	defer id.mu.Unlock()
	if id.file.Joining || id.file.Cluster != "" {
		return nil
	}
	return id.change(func(f *identityFile) { f.Joining = true })
}

// mayBootstrap reports whether the node may create a cluster.
func (id *Identity) mayBootstrap() bool {
	file := id.stored()
	return file.Cluster == "" && !file.Joining
}

// addCandidate durably records a vote. It fails if the node has joined a cluster meanwhile.
func (id *Identity) addCandidate(candidate peer) error {
	id.mu.Lock()
	defer id.mu.Unlock()
	if id.file.Cluster != "" {
		return errors.New("that node already belongs to a cluster")
	}
	if slices.Contains(id.file.Candidates, candidate) {
		return nil
	}
	return id.change(func(f *identityFile) { f.Candidates = append(slices.Clip(f.Candidates), candidate) })
}

// beginCreating durably records that the node creates the cluster with this ID.
func (id *Identity) beginCreating(cluster string) error {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.change(func(f *identityFile) { f.Cluster, f.Creating = cluster, true })
}

// IsFounder reports whether the node has created its cluster by itself on an empty directory, or is about to.
func (id *Identity) IsFounder() bool { return id.stored().Founder }

// SetFounder durably records whether a node without a cluster will become a founder. It has no effect on a member.
func (id *Identity) SetFounder(alone bool) error {
	return id.update(func(f *identityFile) {
		if f.Cluster == "" {
			f.Founder = alone && !f.Joining
		}
	})
}

// PeerKey returns the key of the cluster's members, or "" if the node does not have it.
func (id *Identity) PeerKey() string { return id.stored().PeerKey }

// Protected returns the value of the last SetProtected.
func (id *Identity) Protected() bool { return id.stored().Protected }

// SetProtected durably records whether peers must prove a key. A restarted node needs that before it knows its users.
func (id *Identity) SetProtected(protected bool) error {
	return id.update(func(f *identityFile) { f.Protected = protected })
}

// update is change for a caller that does not hold id.mu.
func (id *Identity) update(fn func(f *identityFile)) error {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.change(fn)
}

// change applies fn and writes the result if it differs. The caller holds id.mu.
func (id *Identity) change(fn func(f *identityFile)) error {
	next := id.file
	fn(&next)
	if reflect.DeepEqual(next, id.file) {
		return nil
	}
	if err := next.write(id.path); err != nil {
		return err
	}
	id.file = next
	return nil
}

// Pin durably records that the data directory may hold data of cluster version v. Builds that do
// not support v then refuse to open it.
func (id *Identity) Pin(v op.ClusterVersion) error {
	id.mu.Lock()
	defer id.mu.Unlock()
	if id.file.Format >= v.Number() {
		return nil
	}
	return id.change(func(f *identityFile) { f.Format = v.Number() })
}

// Pinned returns the cluster version to which the data directory is pinned.
func (id *Identity) Pinned() op.ClusterVersion {
	return op.ClusterVersion(id.stored().Format - op.V1.Number())
}

// IdentityFile is the name of the file in the data directory that stores the Identity.
const IdentityFile = "node.json"

// OpenIdentity reads the identity of a data directory, or creates one if the directory is new.
func OpenIdentity(dir string, random func() string) (*Identity, error) {
	path := filepath.Join(dir, IdentityFile)
	id, err := ReadIdentity(dir)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(filepath.Join(dir, "store")); err == nil {
			return nil, fmt.Errorf("%s is missing, but the data directory has data; restore the file or use an empty data directory", path)
		}
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
		file := identityFile{Format: op.V1.Number(), Node: random()}
		return &Identity{path: path, node: file.Node, file: file}, file.write(path)
	}
	return id, err
}

// ReadIdentity reads the identity of a data directory. The error wraps fs.ErrNotExist if the directory has none.
func ReadIdentity(dir string) (*Identity, error) {
	path := filepath.Join(dir, IdentityFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var file identityFile
	if err := json.Unmarshal(b, &file); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w", path, err)
	}
	return &Identity{path: path, node: file.Node, file: file}, file.check(path)
}

func (id *identityFile) check(path string) error {
	if id.Format > op.Newest.Number() {
		return fmt.Errorf("%s has format %d: the node belongs to a cluster at version %[2]d, but this build supports only version %s; upgrade Kahuna",
			path, id.Format, op.Newest)
	}
	if digits, err := hex.DecodeString(id.Node); id.Format < 1 || err != nil || len(digits) != 20 {
		return fmt.Errorf("%s is damaged: format %d, node ID %q (expected 40 hexadecimal digits)", path, id.Format, id.Node)
	}
	if id.Sum != id.sum() {
		return fmt.Errorf("%s is damaged: checksum %d, expected %d", path, id.Sum, id.sum())
	}
	return nil
}

// write replaces the file atomically.
func (id *identityFile) write(path string) error {
	id.Sum = id.sum()
	b, err := json.Marshal(id)
	if err != nil {
		return err
	}
	return fsync.WriteFile(path, append(b, '\n'))
}
