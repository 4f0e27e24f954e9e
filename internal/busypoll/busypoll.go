// Package busypoll keeps the process awake, and on one processor (GOMAXPROCS=1), while small writes to the log follow each other closely and leave
// it mostly idle: a lock that is passed on, a client that waits for each reply.
//
// Such a write waits several times for a tenth of a millisecond: for the disk, for another node, for the client. A processor that has gone to sleep
// meanwhile takes a good part of that to wake, and Go wakes a further thread for each goroutine that the write passes through. No answer depends on
// this package. What it gains and costs is in docs/adr/0021-busy-polling.md.
package busypoll

import (
	"context"
	"os"
	"runtime"
	"time"
)

// process is the only poller outside of tests: there is one GOMAXPROCS.
var process = newPoller()

// Run polls whenever that pays, until ctx ends. It returns at once with an error where the system can't poll, and without one where there is one
// processor only, where the environment fixes GOMAXPROCS, and where it runs already.
func Run(ctx context.Context) error {
	if os.Getenv("GOMAXPROCS") != "" || runtime.GOMAXPROCS(0) == 1 {
		return nil
	}
	m, err := openMachine()
	if err != nil {
		return err
	}
	defer m.close()
	process.run(ctx, m)
	return nil
}

// Wrote tells of a write to the log by a writer that does not keep the processor while it waits for the disk.
func Wrote() { process.wrote() }

// Applied tells of operations that a state machine has got from the log.
func Applied(ops int) { process.ops.Add(int64(ops)) }

// Suspend gives the process all processors, and has it poll no more until Resume. It is for work that keeps a processor for a millisecond or longer,
// which everything else would wait for. While the process polls, it may wait for the end of a garbage collection.
func Suspend() { process.suspend() }

// Resume ends one Suspend.
func Resume() { process.resume() }

// Total is for how long the process has polled.
func Total() time.Duration { return time.Duration(process.total.Load()) }
