package framework

import (
	"bytes"
	"os"
	"os/exec"
	"sync"
	"time"

	"kahuna/tests/framework/inject"
)

// IsImpairable returns ClusterConfig.Impairable.
func (c *Cluster) IsImpairable() bool { return c.cfg.Impairable }

// DelaySyncs makes each sync of node i take longer by delay, also after a restart.
func (c *Cluster) DelaySyncs(i int, delay time.Duration) { c.nodes[i].syncDelay.Store(int64(delay)) }

// BlockLog makes the next write to node i's log block until UnblockLog.
func (c *Cluster) BlockLog(i int) { c.nodes[i].log.block() }

// UnblockLog undoes BlockLog. It does nothing if the log is not blocked.
func (c *Cluster) UnblockLog(i int) {
	if log := c.nodes[i].log; log != nil {
		log.unblock()
	}
}

// makeImpairable changes cmd so that its syncs wait for n.syncDelay and its output passes through n.log.
func (n *node) makeImpairable(cmd *exec.Cmd, logPath string) (err error) {
	if n.log == nil {
		n.log, err = newLogPipe(logPath)
		if err != nil {
			return err
		}
	}
	delayed, err := inject.DelaySyncs(cmd.Path, func() time.Duration { return time.Duration(n.syncDelay.Load()) })
	if err != nil {
		return err
	}
	cmd.Path, cmd.Env = delayed.Binary, append(cmd.Environ(), delayed.Env...)
	cmd.Stdout, cmd.Stderr = n.log.in, n.log.in
	return nil
}

// logPipe is a pipe whose content is appended to a file, except while it is blocked.
type logPipe struct {
	in      *os.File
	blocked bool
	reader  sync.Mutex // held while the pipe is blocked
}

// pipeBytes is the capacity of a pipe on Linux.
const pipeBytes = 64 << 10

func newLogPipe(path string) (*logPipe, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	out, in, err := os.Pipe()
	if err != nil {
		file.Close()
		return nil, err
	}
	p := &logPipe{in: in}
	go func() {
		defer file.Close()
		defer out.Close()
		for b := make([]byte, 4096); ; {
			n, err := out.Read(b)
			if err != nil {
				return
			}
			p.reader.Lock()
			file.Write(bytes.ReplaceAll(b[:n], []byte{0}, nil)) // A test does not depend on its log.
			p.reader.Unlock()
		}
	}()
	return p, nil
}

// block stops the reader, and fills the pipe with zero bytes, which the reader drops later.
func (p *logPipe) block() {
	p.blocked = true
	p.reader.Lock()
	go p.in.Write(make([]byte, 2*pipeBytes))
}

func (p *logPipe) unblock() {
	if p.blocked {
		p.blocked = false
		p.reader.Unlock()
	}
}

func (p *logPipe) close() {
	p.unblock()
	p.in.Close()
}
