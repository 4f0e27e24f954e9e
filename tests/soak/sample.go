package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"kahuna/tests/framework"
)

// class is a group of commands whose latencies are comparable.
type class int

const (
	classWrite class = iota
	classRead
	classScan
	classLarge
	// The remaining classes are periodic jobs.
	classCheck
	classBackup
	classLeader
	classSplit
	classes
)

var classNames = [classes]string{"write", "read", "scan", "large", "check", "backup", "leader", "split"}

// commands describes the commands that ended during one interval.
type commands struct {
	latencies [classes][]time.Duration
	// failed counts the commands that met a transient error or lost their connection.
	failed int
	// wrong describes the replies that no correct cluster gives.
	wrong []string
}

// sample describes one interval of the run.
type sample struct {
	at time.Duration // the end of the interval
	// memory is the peak anonymous memory of each node, and disk its used disk space, in bytes.
	memory, disk [nodes]int64
	// mappings is the number of each node's memory mappings, and history the size of its history files in bytes.
	mappings, history [nodes]int64
	commands
}

// measureNodes updates the memory and disk use. It fails if a node has exited.
func (s *sample) measureNodes(c *framework.Cluster) error {
	for i := range nodes {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.PID(i)))
		_, rest, found := strings.Cut(string(status), "RssAnon:")
		if err != nil || !found {
			return fmt.Errorf("node %d has exited", i)
		}
		var kib int64
		if _, err := fmt.Sscan(rest, &kib); err != nil {
			return fmt.Errorf("cannot read the memory of node %d: %w", i, err)
		}
		var fs syscall.Statfs_t
		if err := syscall.Statfs(c.DataDir(i), &fs); err != nil {
			return fmt.Errorf("cannot read the disk use of node %d: %w", i, err)
		}
		s.memory[i], s.disk[i] = max(s.memory[i], kib<<10), int64(fs.Blocks-fs.Bfree)*int64(fs.Bsize)
	}
	return nil
}

// measureFiles sets the mappings and the size of the history files.
func (s *sample) measureFiles(c *framework.Cluster) error {
	for i := range nodes {
		maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", c.PID(i)))
		if err != nil {
			return fmt.Errorf("cannot read the mappings of node %d: %w", i, err)
		}
		s.mappings[i] = int64(bytes.Count(maps, []byte("\n")))
		files, err := os.ReadDir(filepath.Join(c.DataDir(i), "store"))
		if err != nil {
			return fmt.Errorf("cannot list the store of node %d: %w", i, err)
		}
		for _, file := range files {
			// Info fails if the node has deleted the file meanwhile.
			if info, err := file.Info(); err == nil && filepath.Ext(file.Name()) == ".hist" {
				s.history[i] += info.Size()
			}
		}
	}
	return nil
}

func (s *sample) String() string {
	mib := func(bytes [nodes]int64) [nodes]int64 {
		for i := range bytes {
			bytes[i] >>= 20
		}
		return bytes
	}
	line := fmt.Sprintf("%6.0f s  memory %v MiB  disk %v MiB  history %v MiB  mappings %v  failed %d",
		s.at.Seconds(), mib(s.memory), mib(s.disk), mib(s.history), s.mappings, s.failed)
	for c, all := range s.latencies[:classCheck] {
		line += fmt.Sprintf("  %s %d at %.1f ms", classNames[c], len(all), quantile(all, 0.5).Seconds()*1000)
	}
	return line
}

// quantile returns the value below which the fraction q of all lies, or 0 if all is empty.
func quantile[T int64 | time.Duration](all []T, q float64) T {
	if len(all) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(all))[int(q*float64(len(all)-1))]
}
