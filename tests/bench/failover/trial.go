package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
	"kahuna/tests/bench/resp"
	"kahuna/tests/bench/system"
)

// trialTimeout limits a trial, from the moment at which its nodes serve.
const trialTimeout = 2 * time.Minute

// scenario is one row of the report.
type scenario struct {
	fault               string
	partitions, clients int
}

// trial starts a cluster and measures one failover.
func (s scenario) trial(ctx context.Context, o options) (took time.Duration, err error) {
	if err := os.Setenv("KAHUNA_PARTITIONS", fmt.Sprint(s.partitions)); err != nil { // for the servers
		return 0, err
	}
	kahuna := system.NewKahuna(o.program)
	kahuna.Nodes = 3
	inst, err := system.Start(ctx, kahuna, o.dir)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, inst.Stop()) }()
	var load sync.WaitGroup
	defer load.Wait()
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	victim, err := s.awaitVictim(ctx, inst.Addrs)
	if err != nil {
		return 0, err
	}
	keys, survivors := keyPerPartition(s.partitions), slices.Delete(slices.Clone(inst.Addrs), victim, victim+1)
	for i := range s.clients {
		load.Go(func() {
			_ = withConn(ctx, survivors[i%2], func(c *resp.Conn) (err error) { // It ends with ctx.
				for err == nil {
					err = write(c, keys[rand.N(len(keys)):][:1])
				}
				return err
			})
		})
	}
	pid := inst.PIDs()[victim]
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }()
	err = withConn(ctx, survivors[rand.N(2)], func(c *resp.Conn) error {
		if err := write(c, keys); err != nil {
			return err
		}
		clock.Pause(ctx, time.Second+rand.N(time.Second)) // The fault has no fixed phase to the heartbeats.
		began := time.Now()
		err := errors.Join(syscall.Kill(pid, signals[s.fault]), write(c, keys))
		took = time.Since(began)
		return err
	})
	return took, err
}

// awaitVictim waits until all replicas are in place, and returns the index of the node to fail.
func (s scenario) awaitVictim(ctx context.Context, addrs []string) (int, error) {
	group := "0"
	if s.partitions == 1 {
		group = "1"
	}
	for {
		victim, placed := -1, 0
		for i, addr := range addrs {
			var reply resp.Reply
			if err := withConn(ctx, addr, func(c *resp.Conn) error { return c.Call(&reply, "INFO", "cluster") }); err != nil {
				return 0, err
			}
			for _, line := range strings.Fields(string(reply.Bytes)) {
				if led, ok := strings.CutPrefix(line, "leads:"); ok && slices.Contains(strings.Split(led, ","), group) {
					victim = i
				} else if line == "placement:complete" {
					placed++
				}
			}
		}
		if victim >= 0 && placed == len(addrs) {
			return victim, nil
		}
		if !clock.Pause(ctx, 200*time.Millisecond) {
			return 0, fmt.Errorf("waiting for placement:complete and a leader of group %s: %w", group, ctx.Err())
		}
	}
}

// keyPerPartition returns a key in each partition of a new cluster, which divides the slots evenly.
func keyPerPartition(partitions int) (keys [][]byte) {
	for i := 0; len(keys) < partitions; i++ {
		key := fmt.Append(nil, "failover:", i)
		if slot := int(op.Slot(key)); slot >= len(keys)*op.Slots/partitions && slot < (len(keys)+1)*op.Slots/partitions {
			keys = append(keys, key)
		}
	}
	return keys
}

// withConn runs f on a connection that closes when ctx ends.
func withConn(ctx context.Context, addr string, f func(*resp.Conn) error) error {
	c, err := resp.Dial(addr)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	return f(c)
}

// write sets the keys in one pipeline, and repeats the writes that fail until all are acknowledged.
func write(c *resp.Conn, keys [][]byte) error {
	for len(keys) > 0 {
		for _, key := range keys {
			c.Append([]byte("SET"), key, key)
		}
		if err := c.Flush(); err != nil {
			return err
		}
		var failed [][]byte
		for _, key := range keys {
			var reply resp.Reply
			if err := c.Read(&reply); err != nil {
				return err
			}
			if !reply.IsOK() {
				failed = append(failed, key)
			}
		}
		keys = failed
	}
	return nil
}
