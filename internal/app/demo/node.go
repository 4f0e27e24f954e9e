package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kahuna/client"
	"kahuna/internal/cluster/placement"
)

// node is one cluster member across restarts.
type node struct {
	number   int // starting at 1
	dir      string
	ports    nodePorts
	sentinel string // the address of the Sentinel port, or ""
	pid      int
	logged   int64  // size of the log when the current process started
	end      string // how the last process ended
	left     bool   // the node left the cluster, so its data is obsolete
}

func (n *node) log() string { return n.dir + ".log" }

// launch starts a node's process.
func (c *cluster) launch(n *node) error {
	if n.left {
		if err := os.RemoveAll(n.dir); err != nil {
			return err
		}
	}
	log, err := os.OpenFile(n.log(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() // the child has its own descriptor
	n.logged, err = log.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	args := []string{"server", "--data-dir", n.dir, "--node-name", fmt.Sprint("node", n.number), "--listen", n.ports.address(0),
		"--cluster-listen", n.ports.address(1), "--peer-listen", n.ports.address(2), "--admin-listen", n.ports.address(3)}
	for _, other := range c.nodes {
		if other != n && (n != c.nodes[0] || n.pid != 0) { // the first node's first start creates the cluster
			args = append(args, "--join", other.ports.address(2))
		}
	}
	if n.sentinel != "" {
		args = append(args, "--sentinel-listen", n.sentinel)
	}
	if c.o.Load {
		args = append(args, "--partitions", strconv.Itoa(loadPartitions))
	}
	cmd := exec.CommandContext(c.processes.Context(), c.o.Binary, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopTimeout
	cmd.Env, cmd.Stderr, cmd.SysProcAttr = c.o.Environ, log, ownGroup()
	if err := cmd.Start(); err != nil {
		return err
	}
	n.pid = cmd.Process.Pid
	c.processes.Go(func() {
		cmd.Wait() // ProcessState has the result
		n.end = cmd.ProcessState.String()
		n.left = strings.Contains(n.output(), placement.ErrRemoved.Error())
		c.died <- n
	})
	return nil
}

// requestTimeout bounds one request to a node.
const requestTimeout = 2 * time.Second

// ready reports whether the node's /readyz returns 200.
func (n *node) ready() bool {
	direct := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: requestTimeout}
	answer, err := direct.Get("http://" + n.ports.address(3) + "/readyz")
	if err != nil {
		return false
	}
	answer.Body.Close()
	return answer.StatusCode == http.StatusOK
}

// placed reports whether the node knows at least that many members and has no placement work
// pending. Members that the user added may be down.
func (n *node) placed(ctx context.Context, nodes int) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	cl := client.New(client.Options{Addrs: []string{n.ports.address(0)}})
	defer cl.Close()
	info, err := cl.Do(ctx, "INFO", "cluster")
	if refusal := (*client.ServerError)(nil); errors.As(err, &refusal) {
		return true // the user has set a password, so the demo cannot check
	}
	_, fields, _ := strings.Cut(info.Text, "\nnodes:")
	members, _, _ := strings.Cut(fields, "\r\n")
	there, _ := strconv.Atoi(members)
	_, placed, _ := strings.Cut(fields, "\nplacement:")
	return err == nil && there >= nodes && (strings.HasPrefix(placed, "complete\r\n") || strings.HasPrefix(placed, placement.ErrUnreachable.Error()))
}

// output returns the log of the node's last process.
func (n *node) output() string {
	b, err := os.ReadFile(n.log())
	if err != nil {
		return ""
	}
	return string(b[min(n.logged, int64(len(b))):])
}

// exitSummary describes how the last process ended, with its last log line.
func (n *node) exitSummary() string {
	lines := strings.Split(strings.TrimSpace(n.output()), "\n")
	return fmt.Sprintf("%s (%s: %.300s)", n.end, filepath.Base(n.log()), lines[len(lines)-1])
}
