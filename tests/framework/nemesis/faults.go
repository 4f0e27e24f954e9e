package nemesis

import (
	"errors"
	"fmt"
	"strconv"
	"syscall"
	"time"

	"kahuna/tests/framework/netns"
)

// Basic are the faults that need only processes and a network.
var Basic = []Fault{
	{Name: "isolate a leader", Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		return []int{l}, false, n.Cut(Between([]int{l}, n.Others(l)))
	}},
	{Name: "pause a leader", Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		return []int{l}, false, n.Signal(l, syscall.SIGSTOP)
	}},
	{Name: "kill a leader", Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		n.Kill(l)
		return []int{l}, false, nil
	}},
	{Name: "kill all nodes", Begin: func(n *Nemesis) ([]int, bool, error) { n.Kill(n.Members()...); return nil, true, nil }},
	{Name: "partition into halves", Begin: func(n *Nemesis) ([]int, bool, error) {
		nodes := n.shuffled()
		few, many := nodes[:(len(nodes)-1)/2], nodes[(len(nodes)-1)/2:]
		return few, false, n.Cut(Between(few, many))
	}},
	{Name: "majorities ring partition", Begin: func(n *Nemesis) ([]int, bool, error) { return nil, false, n.Cut(Ring(n.shuffled())) }},
	{Name: "bridge partition", Begin: func(n *Nemesis) ([]int, bool, error) { return nil, false, n.Cut(Bridge(n.shuffled())) }},
	{Name: "star partition", Begin: func(n *Nemesis) ([]int, bool, error) { return nil, false, n.Cut(Star(n.shuffled())) }},
	{Name: "one-way partition", Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		others := n.Others(l)
		return nil, false, n.Cut([]netns.Link{{From: l, To: others[n.Rng.IntN(len(others))]}})
	}},
	{Name: "drop a leader's inbound packets", Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		var links []netns.Link
		for _, o := range n.Others(l) {
			links = append(links, netns.Link{From: o, To: l})
		}
		return []int{l}, false, n.Cut(links)
	}},
	{Name: "flapping link", Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		for range 3 {
			if err := n.Cut(Between([]int{l}, n.Others(l))); err != nil {
				return nil, true, err
			}
			n.Pause(300, 1500)
			if err := n.Cut(nil); err != nil {
				return nil, true, err
			}
			n.Pause(100, 600)
		}
		return []int{l}, false, nil
	}},
	{Name: "packet loss", Begin: func(n *Nemesis) ([]int, bool, error) {
		// Every link is impaired, and TCP's retransmission timer can stall any of them for many seconds.
		return nil, true, n.Net.Cut(n.cut, 10+n.Rng.IntN(20))
	}},
	{Name: "low bandwidth", Unsupported: lacksQueues, Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		return []int{l}, false, n.Net.Throttle(l, 256)
	}},
	{Name: "slow link", Unsupported: lacksSlow, Begin: func(n *Nemesis) ([]int, bool, error) { return nil, false, n.Net.Slow(n.leader(), 100) }},
	{Name: "slow network", Unsupported: lacksSlow, Begin: func(n *Nemesis) ([]int, bool, error) {
		var errs []error
		for _, i := range n.Members() {
			errs = append(errs, n.Net.Slow(i, 1+n.Rng.IntN(60)))
		}
		return nil, false, errors.Join(errs...)
	}},
	{Name: "kill a node", Begin: func(n *Nemesis) ([]int, bool, error) { i := n.any(); n.Kill(i); return []int{i}, false, nil }},
	{Name: "kill a majority", Begin: func(n *Nemesis) ([]int, bool, error) { n.Kill(n.some(n.majority())...); return nil, true, nil }},
	{Name: "pause a majority", Begin: func(n *Nemesis) ([]int, bool, error) { return nil, true, n.suspend(n.some(n.majority())) }},
	{Name: "pause all nodes", Begin: func(n *Nemesis) ([]int, bool, error) { return nil, true, n.suspend(n.Members()) }},
	{Name: "pause a leader repeatedly", Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		for range 10 {
			if err := n.suspend([]int{l}); err != nil {
				return nil, true, err
			}
			n.Pause(50, 300)
			if err := n.Signal(l, syscall.SIGCONT); err != nil {
				return nil, true, err
			}
			n.Pause(20, 100)
		}
		return []int{l}, false, nil
	}},
	{Name: "restart a leader", Begin: func(n *Nemesis) ([]int, bool, error) { l := n.leader(); return []int{l}, false, n.Stop(l) }},
	{Name: "restart all nodes", Begin: func(n *Nemesis) ([]int, bool, error) {
		var errs []error
		for _, i := range n.shuffled() {
			errs = append(errs, n.Stop(i))
		}
		return nil, true, errors.Join(errs...)
	}},
	{Name: "crash loop", Begin: func(n *Nemesis) ([]int, bool, error) {
		i := n.any()
		for range 4 {
			n.Kill(i)
			n.Pause(10, 400)
			if err := n.Start(i); err != nil {
				return nil, true, err
			}
			n.Pause(10, 1000)
		}
		return []int{i}, false, nil
	}},
	{Name: "isolate a leader and kill a follower", Begin: func(n *Nemesis) ([]int, bool, error) {
		l := n.leader()
		err := n.Cut(Between([]int{l}, n.Others(l)))
		n.Pause(300, 700)
		n.Kill(n.Others(l)[0])
		return nil, true, err
	}},
}

func (n *Nemesis) suspend(nodes []int) (err error) {
	for _, i := range nodes {
		err = errors.Join(err, n.Signal(i, syscall.SIGSTOP))
	}
	return err
}

// lacksQueues and lacksSlow probe the kernel for traffic shaping and TUN devices.
func lacksQueues(n *Nemesis) string { return lacks(n, n.Net.Throttle(0, 10_000)) }
func lacksSlow(n *Nemesis) string   { return lacks(n, n.Net.Slow(0, 1)) }

func lacks(n *Nemesis, err error) string {
	n.Net.Unshape(0)
	if errors.Is(err, netns.ErrNone) {
		return "the kernel lacks traffic shaping or TUN devices"
	}
	return ""
}

// Clocks are the wall clock faults.
var Clocks = []Fault{
	{Name: "clock jump on a leader", Clocks: OneClock, Unsupported: lacksClocks, Begin: func(n *Nemesis) ([]int, bool, error) {
		return nil, false, n.jump(n.leader(), n.off(2*time.Hour))
	}},
	{Name: "clock jump on all nodes", Clocks: AnyClocks, Unsupported: lacksClocks, Begin: func(n *Nemesis) ([]int, bool, error) {
		var errs []error
		for _, i := range n.Members() {
			errs = append(errs, n.jump(i, n.off(time.Hour)))
		}
		return nil, false, errors.Join(errs...)
	}},
	{Name: "clock drift", Clocks: AnyClocks, Unsupported: lacksClocks, Begin: func(n *Nemesis) ([]int, bool, error) {
		var errs []error
		for _, i := range n.Members() {
			errs = append(errs, n.SetClock(i, n.off(time.Second), n.Rng.IntN(1800)-900))
		}
		return nil, false, errors.Join(errs...)
	}},
	{Name: "clock strobe", Clocks: AnyClocks, Unsupported: lacksClocks, Begin: func(n *Nemesis) ([]int, bool, error) {
		for range 20 {
			if err := n.jump(n.any(), n.off(5*time.Second)); err != nil {
				return nil, true, err
			}
			n.Pause(30, 200)
		}
		return nil, false, nil
	}},
}

func lacksClocks(n *Nemesis) string {
	if !n.HasClocks() {
		return "the binary was not built by package skew"
	}
	return ""
}

// off returns a random duration between -most and most.
func (n *Nemesis) off(most time.Duration) time.Duration {
	return time.Duration(n.Rng.Int64N(2*int64(most))) - most
}

// jump sets node i's wall clock. If the node can reply, jump waits until TIME confirms the change.
func (n *Nemesis) jump(i int, off time.Duration) error {
	if err := n.SetClock(i, off, 0); err != nil {
		return err
	}
	if !n.Running(i) || n.Paused(i) {
		return nil
	}
	return n.Await(RecoverMax, func() error {
		r, err := n.Do(i, 2*time.Second, "TIME")
		if err != nil {
			return err
		}
		seconds, err := strconv.ParseInt(r.Parts[0].Text, 10, 64)
		if err != nil {
			return err
		}
		if now := time.Until(time.Unix(seconds, 0)); (now - off).Abs() > 2*time.Second {
			return fmt.Errorf("node %d has a clock offset of %v, want %v", i, now, off)
		}
		n.Observer.Count("clocks set", 1)
		return nil
	})
}
