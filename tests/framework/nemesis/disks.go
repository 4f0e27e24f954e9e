package nemesis

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/logfile"
)

// Reserve is the disk-reserve-bytes setting that the disk faults assume.
const Reserve = 64 << 20

// Disks are the faults that need a framework.Disk for each node.
var Disks = []Fault{
	{Name: "slow syncs", Unsupported: lacksImpairments, Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		n.DelaySyncs(l, time.Duration(200+n.Rng.IntN(2300))*time.Millisecond)
		return []int{l}, false, nil
	}},
	{Name: "stalling disk", Unsupported: lacksDisks, Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		for range 8 {
			if err := n.FreezeDisk(l); err != nil {
				return nil, true, err
			}
			n.Pause(100, 300)
			if err := n.ThawDisk(l); err != nil {
				return nil, true, err
			}
			n.Pause(10, 50)
		}
		return []int{l}, false, nil
	}},
	{Name: "hung disk", Unsupported: lacksDisks, Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		return []int{l}, false, n.FreezeDisk(l)
	}},
	{Name: "disk below its reserve", Unsupported: lacksDisks, Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		return []int{l}, false, n.FillDisk(l, Reserve/2)
	}},
	{Name: "disk completely full", Unsupported: lacksDisks, Begin: func(n *Nemesis) ([]int, bool, error) {
		i := n.any()
		n.AllowExit(i, true)
		return []int{i}, false, n.FillDisk(i, 0)
	}},
	{Name: "disk I/O errors", Exclusive: true, Unsupported: lacksDisks, Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		return []int{l}, false, n.BreakDisk(l)
	}},
	{Name: "power cut of a leader", Unsupported: lacksDisks, Begin: func(n *Nemesis) ([]int, bool, error) { l := n.leader(); return []int{l}, false, n.PowerCut(l) }},
	{Name: "power cut of a majority", Unsupported: lacksDisks, Begin: func(n *Nemesis) ([]int, bool, error) {
		return nil, true, n.PowerCut(n.some(n.majority())...)
	}},
	{Name: "power cut of all nodes", Unsupported: lacksDisks, Begin: func(n *Nemesis) ([]int, bool, error) { return nil, true, n.PowerCut(n.Members()...) }},
}

func lacksDisks(n *Nemesis) string {
	if !n.HasDisks() {
		return "the nodes have no disks of their own"
	}
	return ""
}

func lacksImpairments(n *Nemesis) string {
	if !n.IsImpairable() {
		return "the nodes' syncs cannot be delayed"
	}
	return ""
}

// Corruptions are the faults that corrupt files.
var Corruptions = []Fault{
	{Name: "torn log write", Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		n.Kill(l)
		torn, err := logfile.TearTail(n.Rng, n.DataDir(l))
		if torn {
			n.Observer.Count("torn log writes", 1)
		}
		return []int{l}, false, err
	}},
	{Name: "bit flip and node replacement", Exclusive: true, Unsupported: func(n *Nemesis) string {
		if len(n.Members()) < 3 {
			return "there are too few nodes to replace one"
		}
		return ""
	}, Begin: func(n *Nemesis) ([]int, bool, error) {
		i := n.any()
		return []int{i}, false, n.replaceDamaged(i)
	}},
}

// replaceDamaged flips a bit in node i's files, restarts the node, and then replaces it with an
// empty one.
func (n *Nemesis) replaceDamaged(i int) error {
	id, err := n.id(i)
	if err != nil {
		return err
	}
	n.Kill(i)
	what, err := n.flip(i)
	if err != nil {
		return err
	}
	n.AllowExit(i, true)
	if err := n.Start(i); err != nil {
		return err
	}
	if n.endsWithin(i, 8*time.Second) {
		n.Observer.Count("bit flips detected", 1)
	} else {
		n.Observer.Count("bit flips without effect", 1)
		n.Kill(i)
	}
	if err := n.Wipe(i); err != nil {
		return err
	}
	if err := n.replace(i, id); err != nil {
		return fmt.Errorf("after a flip of %s: %w", what, err)
	}
	return nil
}

// flip flips a bit in a random file of stopped node i and describes the position.
func (n *Nemesis) flip(i int) (string, error) {
	var files []string
	err := filepath.WalkDir(n.DataDir(i), func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		if info, err := d.Info(); err != nil || info.Size() == 0 {
			return err
		}
		files = append(files, path)
		return nil
	})
	if err != nil {
		return "", err
	}
	path := files[n.Rng.IntN(len(files))]
	at, bit, err := logfile.FlipBit(n.Rng, path)
	return fmt.Sprintf("%s byte %d bit %d", filepath.Base(path), at, bit), err
}

// endsWithin reports whether node i exits within limit.
func (n *Nemesis) endsWithin(i int, limit time.Duration) bool {
	return n.Await(limit, func() error {
		if n.Running(i) {
			return fmt.Errorf("node %d is still running", i)
		}
		return nil
	}) == nil
}

// id returns the node id of running node i.
func (n *Nemesis) id(i int) (id string, err error) {
	err = n.Await(RecoverMax, func() error {
		info, err := n.Info(i, "server")
		id = info["node_id"]
		if err == nil && id == "" {
			err = fmt.Errorf("%s reports no node_id", framework.Name(i))
		}
		return err
	})
	return id, err
}
