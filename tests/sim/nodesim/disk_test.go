package nodesim

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// syncTime is the longest sync of a healthy disk.
const syncTime = time.Millisecond

// disk holds the log of one instance. Its syncs take virtual time, and a power cut undoes the writes whose
// sync has not returned.
type disk struct {
	mu          sync.Mutex
	rng         *rand.Rand
	least, more time.Duration     // a sync takes least and a random part of more
	synced      map[string][]byte // the durable content of each segment, by file name
	syncing     map[string]bool
	hung        atomic.Bool // no sync returns while it is set
}

func newDisk(seed uint64) *disk {
	return &disk{rng: rand.New(rand.NewPCG(seed, 4)), more: syncTime, synced: map[string][]byte{}, syncing: map[string]bool{}}
}

func (d *disk) setSyncTime(least, more time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.least, d.more = least, more
}

// sync is wal.Options.Sync.
func (d *disk) sync(f *os.File) error {
	name := strings.TrimSuffix(filepath.Base(f.Name()), ".tmp") // A new segment has this suffix.
	d.mu.Lock()
	took := d.least + time.Duration(d.rng.Int64N(int64(d.more)))
	d.syncing[name] = true
	d.mu.Unlock()
	time.Sleep(took)
	for d.hung.Load() {
		time.Sleep(100 * time.Millisecond)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.syncing, name)
	if filepath.Ext(name) != ".wal" {
		return nil
	}
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if int64(len(d.synced[name])) != info.Size() {
		d.synced[name] = make([]byte, info.Size())
	}
	_, err = f.ReadAt(d.synced[name], 0)
	return err
}

// loseUnsynced undoes the unsynced writes in a copy of the log's directory, and returns their number.
func (d *disk) loseUnsynced(dir string) (lost int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name := range d.syncing {
		path := filepath.Join(dir, name)
		if _, err := os.Stat(path); d.synced[name] == nil || errors.Is(err, fs.ErrNotExist) {
			continue // The file is no segment, or still has its temporary name.
		}
		if err := os.WriteFile(path, d.synced[name], 0o600); err != nil {
			return lost, err
		}
		lost++
	}
	return lost, nil
}
