// Package netns connects processes through network namespaces. Each node has a namespace and an
// address on a bridge that the host also joins. Packets between nodes are dropped at the receiver,
// so the sender cannot notice. Traffic between the host and a node is never affected. The package
// needs root, ip and nft.
package netns

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// ErrNone means that the machine or the user cannot create the network.
var ErrNone = errors.New("no network namespaces")

// Net is a network. It is not safe for concurrent use.
type Net struct {
	prefix   string // prefix of all namespace and interface names
	subnet   string // first three octets, with a trailing dot
	nodes    int
	dropped  []int // packets dropped by replaced rules, by node
	slow     []*slowLink
	distance time.Duration // see SetDistance
}

const namePrefix = "kh" // followed by the process id

// New creates a network of n nodes. The error wraps ErrNone if a prerequisite is missing.
func New(n int) (*Net, error) {
	if os.Getuid() != 0 {
		return nil, fmt.Errorf("%w: not root", ErrNone)
	}
	for _, tool := range []string{"ip", "nft"} {
		if _, err := exec.LookPath(tool); err != nil {
			return nil, fmt.Errorf("%w: %w; install iproute2 and nftables", ErrNone, err)
		}
	}
	removeOrphans()
	pid := os.Getpid()
	net := &Net{prefix: fmt.Sprintf("%s%d", namePrefix, pid), subnet: fmt.Sprintf("10.%d.%d.", 64+pid/256%64, pid%256), nodes: n, dropped: make([]int, n), slow: make([]*slowLink, n)}
	if err := net.make(); err != nil {
		net.Close()
		return nil, fmt.Errorf("%w: %w", ErrNone, err)
	}
	return net, nil
}

// make creates the bridge in its own namespace and attaches the nodes and the host.
func (n *Net) make() error {
	bridge := n.prefix + "sw"
	steps := [][]string{
		{"netns", "add", bridge}, {"-n", bridge, "link", "add", "br0", "type", "bridge"}, {"-n", bridge, "link", "set", "br0", "up"},
		{"link", "add", n.prefix, "type", "veth", "peer", "name", "host", "netns", bridge}, {"-n", bridge, "link", "set", "host", "master", "br0", "up"},
		{"addr", "add", n.subnet + "254/24", "dev", n.prefix}, {"link", "set", n.prefix, "up"},
	}
	for i := range n.nodes {
		space, port := n.Space(i), fmt.Sprint("v", i)
		steps = append(steps, []string{"netns", "add", space}, []string{"-n", space, "link", "set", "lo", "up"},
			[]string{"-n", bridge, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", space},
			[]string{"-n", bridge, "link", "set", port, "master", "br0", "up"},
			[]string{"-n", space, "addr", "add", n.IP(i) + "/24", "dev", "eth0"}, []string{"-n", space, "link", "set", "eth0", "up"})
	}
	for _, args := range steps {
		if err := run(nil, "ip", args...); err != nil {
			return err
		}
	}
	return nil
}

// Space returns the name of node i's namespace.
func (n *Net) Space(i int) string { return fmt.Sprintf("%sn%d", n.prefix, i) }

// IP returns node i's address.
func (n *Net) IP(i int) string { return n.subnet + strconv.Itoa(i+1) }

// Command returns a command that runs in node i's namespace. The program replaces ip, so it has the
// command's process id.
func (n *Net) Command(i int, name string, args ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", n.Space(i), name}, args...)...)
}

// Link is one direction of the link between two nodes.
type Link struct{ From, To int }

// Cut drops all packets on the given links and percent of the packets on all other links between
// nodes. It replaces the previous rules.
func (n *Net) Cut(links []Link, percent int) error {
	for to := range n.nodes {
		if err := n.rules(to, links, percent); err != nil {
			return err
		}
	}
	return nil
}

// Heal undoes Cut.
func (n *Net) Heal() error { return n.Cut(nil, 0) }

func (n *Net) rules(to int, links []Link, percent int) error {
	n.dropped[to] += n.counted(to)
	var b strings.Builder
	b.WriteString("table inet chaos {}\ndelete table inet chaos\ntable inet chaos {\nchain in {\ntype filter hook input priority 0;\n")
	for _, w := range links {
		if w.To == to {
			fmt.Fprintf(&b, "ip saddr %s counter drop\n", n.IP(w.From))
		}
	}
	if percent > 0 {
		fmt.Fprintf(&b, "ip saddr { %s1-%s%d } numgen random mod 100 < %d counter drop\n", n.subnet, n.subnet, n.nodes, percent)
	}
	b.WriteString("}\n}\n")
	return run([]byte(b.String()), "ip", "netns", "exec", n.Space(to), "nft", "-f", "-")
}

var packets = regexp.MustCompile(`counter packets (\d+)`)

// counted returns how many packets node i's current rules have dropped.
func (n *Net) counted(i int) (sum int) {
	out, err := exec.Command("ip", "netns", "exec", n.Space(i), "nft", "list", "ruleset").Output()
	if err != nil {
		return 0
	}
	for _, m := range packets.FindAllSubmatch(out, -1) {
		k, _ := strconv.Atoi(string(m[1]))
		sum += k
	}
	return sum
}

// Dropped returns how many packets were dropped since New.
func (n *Net) Dropped() (sum int) {
	for i := range n.nodes {
		sum += n.dropped[i] + n.counted(i)
	}
	return sum
}

// Throttle limits node i's outgoing bandwidth.
func (n *Net) Throttle(i, kbit int) error {
	err := run(nil, "ip", "netns", "exec", n.Space(i), "tc", "qdisc", "replace", "dev", "eth0", "root", "tbf", "rate", fmt.Sprint(kbit, "kbit"), "burst", "4kb", "latency", "300ms")
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNone, err)
	}
	return nil
}

// Unshape undoes Slow and Throttle.
func (n *Net) Unshape(i int) {
	if n.distance > 0 && n.slow[i] != nil {
		n.slow[i].least.Store(int64(n.distance))
	} else {
		n.removeDelay(i)
	}
	// fails if there was none
	_ = run(nil, "ip", "netns", "exec", n.Space(i), "tc", "qdisc", "del", "dev", "eth0", "root")
}

// Close removes the network, which must not be in use.
func (n *Net) Close() {
	for i := range n.nodes {
		n.removeDelay(i)
	}
	clearAll(n.prefix)
}

func clearAll(prefix string) {
	_ = run(nil, "ip", "link", "del", prefix) // fails if there was none
	out, _ := exec.Command("ip", "netns", "list").Output()
	for line := range strings.Lines(string(out)) {
		if name := strings.Fields(line); len(name) > 0 && (name[0] == prefix+"sw" || strings.HasPrefix(name[0], prefix+"n")) {
			killIn(name[0])
			_ = run(nil, "ip", "netns", "del", name[0])
		}
	}
}

// killIn kills the processes that a killed test left in a namespace.
func killIn(space string) {
	out, _ := exec.Command("ip", "netns", "pids", space).Output()
	for id := range strings.FieldsSeq(string(out)) {
		if pid, err := strconv.Atoi(id); err == nil {
			_ = syscall.Kill(pid, syscall.SIGKILL) // fails if it has exited
		}
	}
}

var leftName = regexp.MustCompile(`(?m)^(` + namePrefix + `(\d+))sw\b`)

// removeOrphans removes the networks of test processes that were killed.
func removeOrphans() {
	out, _ := exec.Command("ip", "netns", "list").Output()
	for _, m := range leftName.FindAllSubmatch(out, -1) {
		if pid, err := strconv.Atoi(string(m[2])); err == nil && errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
			clearAll(string(m[1]))
		}
	}
}

func run(stdin []byte, name string, args ...string) error {
	cmd := exec.Command(name, args...)
	cmd.Stdin = bytes.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}
