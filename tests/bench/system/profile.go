package system

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// Profile records each Kahuna node for d and returns when the files are written. The server
// profiles for whole seconds, so d is rounded down, but to no less than one second.
//
// PREFIX-NODE.cpu.pprof is the CPU profile. The allocations are the difference between the heap
// profiles PREFIX-NODE.before.pprof and PREFIX-NODE.after.pprof. Each of them forces a garbage
// collection, because a heap profile counts allocations only up to the last one.
func (i *Instance) Profile(ctx context.Context, prefix string, d time.Duration) error {
	if err := os.MkdirAll(filepath.Dir(prefix), 0o755); err != nil {
		return err
	}
	d = max(time.Second, d.Truncate(time.Second))
	errs := make([]error, len(i.Listen))
	var nodes sync.WaitGroup
	for n, addrs := range i.Listen {
		save := func(kind, query string) error {
			body, err := httpGetWithin(ctx, "http://"+addrs[i.System.metrics]+"/debug/pprof/"+query, d+callTimeout)
			if err != nil {
				return err
			}
			return os.WriteFile(fmt.Sprintf("%s-%s.%s.pprof", prefix, nodeName(n), kind), []byte(body), 0o644)
		}
		nodes.Go(func() {
			errs[n] = errors.Join(save("before", "heap?gc=1"), save("cpu", fmt.Sprint("profile?seconds=", int(d.Seconds()))),
				save("after", "heap?gc=1"))
		})
	}
	nodes.Wait()
	return errors.Join(errs...)
}
