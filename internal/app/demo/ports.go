package demo

import (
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

func (p nodePorts) address(i int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(p[i])) }

// portsName is the file that records the ports, so that a resumed cluster keeps its addresses.
const portsName = "ports.json"

// ports returns the recorded ports, or else the requested ones, or else free ones.
func (c *cluster) ports() ([]nodePorts, error) {
	path := filepath.Join(c.dir, portsName)
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		all, err := c.newPorts()
		if err != nil {
			return nil, err
		}
		if err := unused(all); err != nil {
			return nil, err
		}
		if b, err = json.Marshal(all); err != nil {
			return nil, err
		}
		return all, os.WriteFile(path, b, 0o600)
	}
	if err != nil {
		return nil, err
	}
	var kept []nodePorts
	if err := json.Unmarshal(b, &kept); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrOptions, path, err)
	}
	if c.o.Nodes != 0 && len(kept) != c.o.Nodes || c.o.Port != 0 && kept[0][0] != c.o.Port {
		return nil, fmt.Errorf("%w: %s has a cluster of %d nodes starting at port %d: pass the same values, or choose another --dir", ErrOptions, c.dir, len(kept), kept[0][0])
	}
	return kept, unused(kept)
}

func (c *cluster) newPorts() (all []nodePorts, err error) {
	if c.o.Nodes == 0 {
		c.o.Nodes = NodesDefault
	}
	if c.o.Port == 0 {
		return freePorts(c.o.Nodes)
	}
	if last := c.o.Port + portsOfNode*c.o.Nodes - 1; c.o.Port < 1 || last > 65535 {
		return nil, fmt.Errorf("%w: %d nodes need the ports %d to %d", ErrOptions, c.o.Nodes, c.o.Port, last)
	}
	for i := range c.o.Nodes {
		var p nodePorts
		for k := range p {
			p[k] = c.o.Port + portsOfNode*i + k
		}
		all = append(all, p)
	}
	return all, nil
}

// unused returns an error if a port is in use. Another cluster on it would be mistaken for this
// one.
func unused(all []nodePorts) error {
	for _, p := range all {
		for i := range p {
			l, err := net.Listen("tcp", p.address(i))
			if err != nil {
				return fmt.Errorf("%w: port %d is in use by another program: stop that one, or choose another --port or --dir", ErrOptions, p[i])
			}
			l.Close()
		}
	}
	return nil
}

// freePorts returns ports that are free at this moment.
func freePorts(nodes int) (all []nodePorts, err error) {
	var held []net.Listener
	defer func() {
		for _, l := range slices.Backward(held) {
			l.Close()
		}
	}()
	for range nodes {
		var p nodePorts
		for k := range p {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return nil, err
			}
			held = append(held, l)
			p[k] = l.Addr().(*net.TCPAddr).Port
		}
		all = append(all, p)
	}
	return all, nil
}
