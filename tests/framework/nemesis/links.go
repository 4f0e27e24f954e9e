package nemesis

import (
	"slices"

	"kahuna/tests/framework/netns"
)

// Cut makes the given links drop all packets, and heals the others.
func (n *Nemesis) Cut(links []netns.Link) error {
	n.cut = links
	return n.Net.Cut(links, 0)
}

// Between returns both directions of the links between two sets of nodes.
func Between(a, b []int) (links []netns.Link) {
	for _, i := range a {
		for _, k := range b {
			links = append(links, netns.Link{From: i, To: k}, netns.Link{From: k, To: i})
		}
	}
	return links
}

// Ring returns the links to cut so that each node reaches only enough neighbours for a majority.
func Ring(nodes []int) (links []netns.Link) {
	size := len(nodes)
	reach := max(1, size/4)
	for a := range size {
		for b := range a {
			if apart := min(a-b, size-a+b); apart > reach || size == 3 && a-b == 2 {
				links = append(links, Between([]int{nodes[a]}, []int{nodes[b]})...)
			}
		}
	}
	return links
}

// Bridge returns the links to cut so that only the middle node connects the nodes before it with those after it.
func Bridge(nodes []int) []netns.Link {
	half := (len(nodes) - 1) / 2
	return Between(nodes[:half], nodes[half+1:])
}

// Star returns the links to cut so that every other node reaches only the first.
func Star(nodes []int) (links []netns.Link) {
	for k := 2; k < len(nodes); k++ {
		links = append(links, Between(nodes[1:k], nodes[k:k+1])...)
	}
	return links
}

// linked reports whether two nodes can exchange packets in both directions.
func linked(a, b int, cut []netns.Link) bool {
	return !slices.Contains(cut, netns.Link{From: a, To: b}) && !slices.Contains(cut, netns.Link{From: b, To: a})
}

// withinTwoHops reports whether any two of the nodes are linked with each other or with a third of them.
func withinTwoHops(nodes []int, cut []netns.Link) bool {
	for _, a := range nodes {
		for _, b := range nodes {
			if !slices.ContainsFunc(nodes, func(via int) bool { return linked(a, via, cut) && linked(via, b, cut) }) {
				return false
			}
		}
	}
	return true
}
