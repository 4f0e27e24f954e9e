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

// profileKinds maps the suffix of a file to the server's name of the profile.
var profileKinds = map[string]string{"cpu": "profile", "allocs": "allocs"}

// Profile records a CPU and an allocation profile of each Kahuna node, in the files
// PREFIX-NODE.cpu.pprof and PREFIX-NODE.allocs.pprof. It returns when they are written. The server
// profiles for whole seconds, so d is rounded down, but to no less than one second.
func (i *Instance) Profile(ctx context.Context, prefix string, d time.Duration) error {
	if err := os.MkdirAll(filepath.Dir(prefix), 0o755); err != nil {
		return err
	}
	d = max(time.Second, d.Truncate(time.Second))
	errs := make(chan error, len(i.Listen)*len(profileKinds))
	var requests sync.WaitGroup
	for n, addrs := range i.Listen {
		for suffix, kind := range profileKinds {
			requests.Go(func() {
				url := fmt.Sprintf("http://%s/debug/pprof/%s?seconds=%.0f", addrs[i.System.metrics], kind, d.Seconds())
				body, err := httpGetWithin(ctx, url, d+callTimeout)
				if err == nil {
					err = os.WriteFile(fmt.Sprintf("%s-%s.%s.pprof", prefix, nodeName(n), suffix), []byte(body), 0o644)
				}
				errs <- err
			})
		}
	}
	requests.Wait()
	close(errs)
	var all error
	for err := range errs {
		all = errors.Join(all, err)
	}
	return all
}
