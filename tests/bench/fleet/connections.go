package fleet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	filesPerInstance = 6   // four connections, and two more during a fault
	filesSpare       = 500 // for the other clients and files of this process
)

// CheckFileLimit returns an error if this process may open too few files for a fleet of the given size.
func CheckFileLimit(size int) error {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return fmt.Errorf("read the limit on open files: %w", err)
	}
	return checkFiles(size, uint64(limit.Cur))
}

func checkFiles(size int, limit uint64) error {
	need := uint64(size*filesPerInstance + filesSpare)
	if need > limit {
		return fmt.Errorf("%d instances need %d open files, but the limit is %d; raise ulimit -n or lower --instances", size, need, limit)
	}
	return nil
}

// OpenFiles returns the number of files that this process has open, which includes the connections of all clients.
func OpenFiles() (int, error) {
	files, err := os.ReadDir("/proc/self/fd")
	return len(files), err
}

// Dialer counts the connections that it opens. Otherwise it equals the default dialer of package client.
type Dialer struct {
	opened    atomic.Int64
	exhausted atomic.Bool
}

// Dial opens a connection.
func (d *Dialer) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	dialer := net.Dialer{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 5 * time.Second, Count: 3}}
	conn, err := dialer.DialContext(ctx, network, addr)
	switch {
	case err == nil:
		d.opened.Add(1)
	case errors.Is(err, syscall.EMFILE):
		d.exhausted.Store(true)
	}
	return conn, err
}

// Opened returns the number of connections so far. Attempts that failed do not count.
func (d *Dialer) Opened() int64 { return d.opened.Load() }

// Err returns an error if the process has run out of files. A client hides that by trying again.
func (d *Dialer) Err() error {
	if d.exhausted.Load() {
		return errors.New("the clients reached the limit on open files, so the figures are invalid; raise ulimit -n or lower --instances")
	}
	return nil
}
