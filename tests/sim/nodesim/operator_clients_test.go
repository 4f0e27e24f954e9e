package nodesim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
	"kahuna/tests/framework/wire"
)

const (
	// outageMax is the bound of docs/guarantees.md for a leader that commits nothing. An election takes less.
	outageMax = 8 * time.Second
	// copyAllowance is what that page adds while the leader sends a snapshot.
	copyAllowance = 4 * time.Second
	// probeInterval is the time between two writes to a partition, and between two renewals.
	probeInterval = 500 * time.Millisecond
	// holdTTL is the TTL with which a lock or lease survives a failure, in milliseconds.
	holdTTL = "15000"
)

// routeClients does the work of a load balancer, which sends clients to the nodes that work.
func (o *operatorRun) routeClients() {
	usable := o.running(o.where(func(m *member) bool { return m.advertised == "" }))
	ready := slices.DeleteFunc(slices.Clone(usable), func(i int) bool { return o.Nodes[i].Ready() != nil })
	if len(ready) > 0 {
		usable = ready
	}
	o.usableMu.Lock()
	defer o.usableMu.Unlock()
	o.usable = usable
}

// dial connects to a random usable node.
func (o *operatorRun) dial() (net.Conn, error) {
	o.usableMu.Lock()
	usable := o.usable
	o.usableMu.Unlock()
	if len(usable) == 0 {
		return nil, errRefused
	}
	if in := o.instance(usable[rand.N(len(usable))]); in != nil {
		return in.clients.dial()
	}
	return nil, errRefused
}

// call sends one command on a new connection. An error reply is an error.
func (o *operatorRun) call(args ...string) (*wire.Reply, error) {
	c, err := o.dial()
	if err != nil {
		return nil, err
	}
	conn := wire.New(c, 10*time.Second)
	defer conn.Close()
	reply, err := conn.Do(args...)
	if err == nil && reply.Err() != "" {
		err = errors.New(reply.Err())
	}
	return reply, err
}

// must repeats a command until it succeeds.
func (o *operatorRun) must(args ...string) (reply *wire.Reply) {
	o.until(fmt.Sprintf("%.60q succeeds", strings.Join(args, " ")), func() (err error) {
		reply, err = o.call(args...)
		return err
	})
	return reply
}

// fill stores enough data that a copy takes seconds, in enough entries that it needs a snapshot.
func (o *operatorRun) fill() {
	random := rand.NewChaCha8([32]byte{})
	for _, tag := range o.tags() {
		for k := range 300 {
			value := make([]byte, 400)
			_, _ = random.Read(value) // It always fills the buffer.
			o.must("SET", fmt.Sprint(tag, "data", k), string(value))
		}
	}
}

// tags returns a hash tag for each partition.
func (o *operatorRun) tags() []string {
	tags, router := make([]string, o.partitions), o.anyone().node.Router()
	for k := 0; slices.Contains(tags, ""); k++ {
		tag := fmt.Sprint("{", k, "}")
		tags[router.Partition(op.Key([]byte(tag)))-1] = tag
	}
	return tags
}

// service writes to each partition, and keeps a lock in each and a lease with a key. No request waits for an earlier one.
type service struct {
	o       *operatorRun
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func (o *operatorRun) startService() *service {
	s := &service{o: o}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	run, tags := fmt.Sprint(o.load.Now()), o.tags()
	tokens := make([]int64, len(tags))
	for k, tag := range tags {
		tokens[k] = o.must("LOCK", tag+run, "service", holdTTL).Int
	}
	lease := fmt.Sprint(o.must("LEASE", "GRANT", holdTTL).Int)
	o.must("KSET", "leased"+run, "v", "LEASE", lease)
	for k, tag := range tags {
		s.repeat(func(r *wire.Reply) bool { return r.Text == "OK" }, "SET", tag+"probe", "v")
		s.repeat(func(r *wire.Reply) bool { return r.Int == tokens[k] }, "LOCKEXTEND", tag+run, "service", holdTTL)
	}
	s.repeat(func(r *wire.Reply) bool { return r.Int == 1 }, "LEASE", "RENEW", lease)
	s.repeat(func(r *wire.Reply) bool { return r.Text == "v" }, "GET", "leased"+run)
	return s
}

// repeat sends a command once per probeInterval. The test fails if a reply is not right, or if none arrives for outageMax.
func (s *service) repeat(right func(*wire.Reply) bool, command ...string) {
	var mu sync.Mutex
	served, failure := time.Now(), error(nil)
	send := func() {
		reply, err := s.o.call(command...)
		mu.Lock()
		defer mu.Unlock()
		failure = err
		if err != nil {
			return
		}
		served = time.Now()
		if !right(reply) && s.ctx.Err() == nil {
			s.o.t.Errorf("%v: a lock or lease was lost: %q returned %s", s.o.load.Now(), command, reply)
		}
	}
	s.running.Go(func() {
		for clock.Pause(s.ctx, probeInterval) {
			s.running.Go(send)
			mu.Lock()
			outage, cause := time.Since(served), failure
			mu.Unlock()
			bound := outageMax + 2*probeInterval // The probes see the start and the end of an outage late.
			if s.o.hungDuringCopy.Load() {
				bound += copyAllowance
			}
			if outage > bound {
				s.o.t.Errorf("%v: the cluster has not served %q for %v: %v", s.o.load.Now(), command, outage, cause)
				return
			}
		}
	})
}

func (s *service) stop() {
	s.cancel()
	s.running.Wait()
}
