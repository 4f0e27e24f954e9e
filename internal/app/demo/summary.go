package demo

import (
	"fmt"
	"io"
	"strings"
)

// printSummary prints how to connect to the cluster.
func (c *cluster) printSummary(w io.Writer) {
	var b strings.Builder
	fmt.Fprintf(&b, "A cluster of %d nodes is ready. Every node accepts every command:\n\n", len(c.nodes))
	for _, n := range c.nodes {
		fmt.Fprintf(&b, "    redis-cli -p %d    # node %d, process %d\n", n.ports[0], n.number, n.pid)
	}
	first := c.nodes[0].ports
	fmt.Fprintf(&b, "\nFor cluster-aware clients:  redis-cli -c -p %d\n", first[1])
	if c.o.Sentinel {
		var addrs []string
		for _, n := range c.nodes {
			addrs = append(addrs, n.sentinel)
		}
		fmt.Fprintf(&b, "For Sentinel clients:       %s, with the master name kahuna\n", strings.Join(addrs, ","))
	}
	fmt.Fprintf(&b, "From a shell:               kahuna kv set color green --addr %s\n", strings.Join(c.addresses(), ","))
	fmt.Fprintf(&b, "Any command:                kahuna cli --addr %s NODE LIST\n", strings.Join(c.addresses(), ","))
	fmt.Fprintf(&b, "Status:                     kahuna status --addr %s\n", strings.Join(c.addresses(), ","))
	fmt.Fprintf(&b, "Console:                    http://%s/ui/\n", c.nodes[len(c.nodes)-1].ports.address(3))
	fmt.Fprintf(&b, "Metrics:                    curl http://%s/metrics\n", c.nodes[0].ports.address(3))
	if len(c.nodes) > 1 {
		fmt.Fprintf(&b, "Lose a node:                kill -9 %d    # the others keep serving; it restarts after %v\n", c.nodes[0].pid, restartAfter)
	}
	stays := "removed on exit"
	if c.o.Dir != "" {
		stays = "kept on exit"
	}
	fmt.Fprintf(&b, "\nData and logs: %s (%s). Press Ctrl-C to stop.\n", c.dir, stays)
	io.WriteString(w, b.String())
}

func (c *cluster) addresses() (all []string) {
	for _, n := range c.nodes {
		all = append(all, n.ports.address(0))
	}
	return all
}
