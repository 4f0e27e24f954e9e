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

// node is one process, again and again.
type node struct {
	number  int // from 1
	dir     string
	ports   nodePorts
	running *exec.Cmd // nil: it is not
	ended   chan struct{}
	pid     int
	logged  int64     // bytes of the log that are of processes before
	end     string    // how it ended last
	restart time.Time // when it is to be started again
	left    bool      // the cluster: its data is of no use any more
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
	defer log.Close() // the process has its own
	if n.logged, err = log.Seek(0, io.SeekEnd); err != nil {
		return err
	}
	args := []string{"server", "--data-dir", n.dir, "--node-name", fmt.Sprint("node", n.number), "--listen", n.ports.address(0),
		"--cluster-listen", n.ports.address(1), "--peer-listen", n.ports.address(2), "--admin-listen", n.ports.address(3)}
	for _, other := range c.nodes {
		if other != n && (n != c.nodes[0] || n.pid != 0) { // the first one starts the cluster, once
			args = append(args, "--join", other.ports.address(2))
		}
	}
	cmd := exec.Command(c.o.Binary, append(args, c.o.Settings...)...)
	cmd.Env, cmd.Stderr, cmd.SysProcAttr = c.o.Environ, log, ownGroup()
	if err := cmd.Start(); err != nil {
		return err
	}
	n.running, n.pid, n.ended = cmd, cmd.Process.Pid, make(chan struct{})
	go c.wait(n, cmd, n.ended)
	return nil
}

// wait notes the end of a process. close joins it.
func (c *cluster) wait(n *node, cmd *exec.Cmd, ended chan struct{}) {
	cmd.Wait() // the state tells
	n.end = cmd.ProcessState.String()
	n.left = strings.Contains(n.words(), placement.ErrRemoved.Error())
	close(ended)
	select {
	case c.died <- n:
	case <-c.leaving:
	}
}

// terminate asks the process to end.
func (n *node) terminate() {
	if n.running != nil {
		n.running.Process.Signal(syscall.SIGTERM) // an error: it has gone already
	}
}

// join waits until the process has gone. When patience is over, all processes are killed.
func (n *node) join(patience <-chan time.Time, all []*node) {
	if n.running == nil {
		return
	}
	select {
	case <-n.ended:
		return
	case <-patience:
	}
	for _, other := range all {
		if other.running != nil {
			other.running.Process.Kill() // an error: it has gone already
		}
	}
	<-n.ended
}

// askPatience is how long one question to a node may take.
const askPatience = 2 * time.Second

// ready asks a node whether it serves.
func (n *node) ready(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, askPatience)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.ports.address(3)+"/readyz", nil)
	if err != nil {
		return false
	}
	answer, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(r)
	if err != nil {
		return false
	}
	answer.Body.Close()
	return answer.StatusCode == http.StatusOK
}

// placed asks a node whether it knows that so many nodes are there, or more that a user has added, and of nothing that is yet to be done to
// place replicas. Those that a user has added need not run.
func (n *node) placed(ctx context.Context, nodes int) bool {
	ctx, cancel := context.WithTimeout(ctx, askPatience)
	defer cancel()
	cl := client.New(client.Options{Addrs: []string{n.ports.address(0)}})
	defer cl.Close()
	info, err := cl.Do(ctx, "INFO", "cluster")
	if refusal := (*client.ServerError)(nil); errors.As(err, &refusal) {
		return true // it wants a password: who set one knows how to look
	}
	_, figures, _ := strings.Cut(info.Text, "\nnodes:")
	members, _, _ := strings.Cut(figures, "\r\n")
	there, _ := strconv.Atoi(members)
	_, placed, _ := strings.Cut(figures, "\nplacement:")
	return err == nil && there >= nodes && (strings.HasPrefix(placed, "complete\r\n") || strings.HasPrefix(placed, placement.ErrAway.Error()))
}

// words is what the node's last process has logged.
func (n *node) words() string {
	b, err := os.ReadFile(n.log())
	if err != nil {
		return ""
	}
	return string(b[min(n.logged, int64(len(b))):])
}

// lastWords is how the node's last process ended, and the last line that it has logged.
func (n *node) lastWords() string {
	lines := strings.Split(strings.TrimSpace(n.words()), "\n")
	return fmt.Sprintf("%s (%s: %.300s)", n.end, filepath.Base(n.log()), lines[len(lines)-1])
}
