package framework

import (
	"fmt"
	"strings"
	"time"

	"kahuna/tests/framework/wire"
)

// Do sends one command to node i. It returns an error reply as an error.
func (c *Cluster) Do(i int, timeout time.Duration, args ...string) (*wire.Reply, error) {
	conn, err := wire.Dial(c.Addr(i, ClientPort), 2*time.Second)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	r, err := conn.WithTimeout(timeout).Do(args...)
	if err == nil && r.Err() != "" {
		err = fmt.Errorf("node %d: %s: %s", i, strings.Join(args, " "), r.Err())
	}
	return r, err
}

// Info returns the fields of one section of node i's INFO.
func (c *Cluster) Info(i int, section string) (map[string]string, error) {
	r, err := c.Do(i, 2*time.Second, "INFO", section)
	if err != nil {
		return nil, err
	}
	fields := map[string]string{}
	for line := range strings.Lines(r.Text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[name] = value
		}
	}
	return fields, nil
}

// Placed returns nil if all replicas are placed and have leaders, and else what is missing.
func (c *Cluster) Placed() error {
	members := c.Members()
	for _, i := range members {
		info, err := c.Info(i, "cluster")
		switch {
		case err != nil:
			return err
		case info["nodes"] != fmt.Sprint(len(members)) || info["placement"] != "complete":
			return fmt.Errorf("node %d: %s nodes, %s", i, info["nodes"], info["placement"])
		}
	}
	return nil
}

// Stopping returns ClusterConfig.Stopping.
func (c *Cluster) Stopping() <-chan struct{} { return c.cfg.Stopping }

// Await polls missing until it returns nil. It fails after limit, or as soon as a node exits
// unexpectedly.
func (c *Cluster) Await(limit time.Duration, missing func() error) error {
	over, again := time.NewTimer(limit), time.NewTicker(50*time.Millisecond)
	defer over.Stop()
	defer again.Stop()
	for {
		err := missing()
		if died := c.checkExits(); died != nil || err == nil {
			return died
		}
		select {
		case <-c.cfg.Stopping:
			return ErrStopping
		case <-over.C:
			return fmt.Errorf("timed out after %v: %w", limit, err)
		case <-again.C:
		}
	}
}

// Leaders returns the node that reports leading each partition, by partition id, and updates
// LeaderChanges.
func (c *Cluster) Leaders() map[string]int {
	now := map[string]int{}
	for _, i := range c.Members() {
		if !c.Running(i) || c.Paused(i) {
			continue
		}
		info, err := c.Info(i, "cluster")
		if err != nil || info["leads"] == "" {
			continue
		}
		for id := range strings.SplitSeq(info["leads"], ",") {
			now[id] = i
		}
	}
	for id, i := range now {
		if before, known := c.leaders[id]; known && before != i {
			c.LeaderChanges++
		}
		c.leaders[id] = i
	}
	return now
}
