package demo

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
)

// nodePorts are a node's client, cluster, peer and admin ports.
type nodePorts [portsOfNode]int

func (p nodePorts) address(i int) string { return loopback(p[i]) }

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// portsName is the file that records the ports, so that a resumed cluster keeps its addresses.
const portsName = "ports.json"

// ports returns the recorded ports, or else the requested ones, or else free ones.
func (c *cluster) ports() ([]nodePorts, error) {
	path := filepath.Join(c.dir, portsName)
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return c.newPorts(path)
	}
	if err != nil {
		return nil, err
	}
	var kept []nodePorts
	if err := json.Unmarshal(b, &kept); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrOptions, path, err)
	}
	if len(kept) == 0 {
		return nil, fmt.Errorf("%w: %s lists no node; choose another --dir", ErrOptions, path)
	}
	if c.o.Nodes != 0 && len(kept) != c.o.Nodes || c.o.Port != 0 && kept[0][0] != c.o.Port {
		return nil, fmt.Errorf("%w: %s has a cluster of %d nodes starting at port %d: pass the same values, or choose another --dir", ErrOptions, c.dir, len(kept), kept[0][0])
	}
	return kept, probe(kept)
}

// newPorts chooses the ports of a new cluster and records them at path.
func (c *cluster) newPorts(path string) ([]nodePorts, error) {
	all := make([]nodePorts, cmp.Or(c.o.Nodes, NodesDefault))
	count := portsOfNode * len(all)
	if last := c.o.Port + count - 1; c.o.Port < 0 || last > 65535 {
		return nil, fmt.Errorf("%w: %d nodes need the ports %d to %d", ErrOptions, len(all), c.o.Port, last)
	}
	if c.o.Port != 0 {
		for i := range count {
			all[i/portsOfNode][i%portsOfNode] = c.o.Port + i
		}
	} else {
		all[0] = freeOrNone(c.o.Preferred)
	}
	if err := probe(all); err != nil {
		return nil, err
	}
	b, err := json.Marshal(all)
	if err != nil {
		return nil, err
	}
	return all, os.WriteFile(path, b, 0o600)
}

// freeOrNone returns the ports of a node's addresses, or zeros if any of them is in use.
func freeOrNone(addrs []string) (ports nodePorts) {
	for i, addr := range addrs {
		_, port, _ := net.SplitHostPort(addr)
		ports[i], _ = strconv.Atoi(port)
	}
	if len(addrs) == 0 || probe([]nodePorts{ports}) != nil {
		return nodePorts{}
	}
	return ports
}

// probe replaces each port 0 with one that is free at this moment. It returns an error if another
// port is in use, because a cluster on it would be mistaken for this one.
func probe(all []nodePorts) error {
	for i := range all {
		for k, port := range all[i] {
			l, err := net.Listen("tcp", all[i].address(k))
			if err != nil && port != 0 {
				return fmt.Errorf("%w: port %d is in use by another program: stop that one, or choose another --port or --dir", ErrOptions, port)
			}
			if err != nil {
				return err
			}
			defer l.Close() // Until then, the kernel does not choose the port again.
			all[i][k] = l.Addr().(*net.TCPAddr).Port
		}
	}
	return nil
}

// usualSentinelPort is the default of Redis's libraries.
const usualSentinelPort = 26379

// chooseSentinelPorts gives the nodes the ports that follow those of Options.Port, or else the usual ones, or else free ones.
func (c *cluster) chooseSentinelPorts() error {
	for i, n := range c.nodes {
		port := 0
		if c.o.Port != 0 {
			port = c.o.Port + portsOfNode*len(c.nodes) + i
		} else if c.o.Preferred != nil {
			port = usualSentinelPort + i
		}
		for ; n.sentinel == ""; port = 0 {
			l, err := net.Listen("tcp", loopback(port))
			if err != nil && (c.o.Port != 0 || port == 0) {
				return fmt.Errorf("%w: cannot use the Sentinel port %d; choose another --port: %w", ErrOptions, port, err)
			}
			if err != nil {
				continue
			}
			defer l.Close() // Until then, the kernel does not choose the port again.
			addr := l.Addr().(*net.TCPAddr)
			if !slices.ContainsFunc(c.nodes, func(n *node) bool { return slices.Contains(n.ports[:], addr.Port) }) {
				n.sentinel = addr.String()
			}
		}
	}
	return nil
}
