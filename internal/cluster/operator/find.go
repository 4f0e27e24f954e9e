package operator

import (
	"fmt"
	"strings"

	"kahuna/internal/cluster/placement"
)

// Find returns the node with the given ID, name, or unique prefix of either. The name of a node
// that has left matches that node until another node takes the name. It never matches as a prefix
// of another name, so a repeated NODE LEAVE cannot remove a different node.
func (o *Overview) Find(what string) (*placement.Node, error) {
	if n := o.State.Node(what); n != nil {
		return n, nil
	}
	whole := func(n *placement.Node) bool { return n.Name == what && n.Status != placement.Left }
	last := o.lastLeft(what)
	left := func(n *placement.Node) bool { return n == last }
	begins := func(n *placement.Node) bool {
		return strings.HasPrefix(n.ID, what) || strings.HasPrefix(n.Name, what) && n.Status != placement.Left
	}
	for _, fits := range []func(*placement.Node) bool{whole, left, begins} {
		var found []*placement.Node
		for i := range o.State.Nodes {
			if fits(&o.State.Nodes[i]) {
				found = append(found, &o.State.Nodes[i])
			}
		}
		switch {
		case len(found) == 1:
			return found[0], nil
		case len(found) > 1:
			return nil, refused("%d nodes match, including %s; give the ID of one", len(found), o.listNodes(found))
		}
	}
	return nil, refused("there is no such node; NODE LIST shows the nodes")
}

// lastLeft returns the node of that name that left last, or nil.
func (o *Overview) lastLeft(name string) (last *placement.Node) {
	for i := range o.State.Nodes {
		n := &o.State.Nodes[i]
		if n.Name == name && n.Status == placement.Left && (last == nil || n.Departed > last.Departed) {
			last = n
		}
	}
	return last
}

// FindStrictly is Find for a request that drains or removes the node. It also refuses a prefix that is more likely the
// name or number of a node that does not exist: a lone digit, or one that ends inside a number of a name, as db-2
// does in db-20.
func (o *Overview) FindStrictly(what string) (*placement.Node, error) {
	n, err := o.Find(what)
	if err != nil || what == n.ID || what == n.Name {
		return n, err
	}
	loneDigit := len(what) == 1 && isDigit(what[0])
	beginsName := what != "" && strings.HasPrefix(n.Name, what)
	cutsNumber := beginsName && isDigit(what[len(what)-1]) && isDigit(n.Name[len(what)])
	if loneDigit || cutsNumber {
		return nil, refused("no node is named %q, which only begins the name or ID of %s; give the whole name or ID",
			what, o.listNodes([]*placement.Node{n}))
	}
	return n, nil
}

func isDigit(b byte) bool { return '0' <= b && b <= '9' }

// listedNodesMax is the number of nodes that an error names.
const listedNodesMax = 10

// listNodes describes nodes for an error.
func (o *Overview) listNodes(nodes []*placement.Node) string {
	var all []string
	for _, n := range nodes[:min(len(nodes), listedNodesMax)] {
		state := "down"
		if o.Live(n.ID) {
			state = "up"
		}
		all = append(all, fmt.Sprintf("%q (ID %s, at %s, %s, %s)", n.Name, n.ID, n.ClientAddr, n.Status, state))
	}
	return strings.Join(all, ", ")
}
