// Package listappend checks that transactions which append to and read lists are strictly
// serializable. Each element is appended once, so a list that was read reveals the order of earlier
// writes, and thereby the dependencies between transactions. A strictly serializable history has no
// cycle of dependency and real-time edges.
//
// Anomalies have Adya's names: G0 (write cycle), G1a (aborted read), G1b (intermediate read), G1c
// (cycle of writes and reads), G-single (cycle with one anti-dependency) and G2-item (with
// several). A cycle that needs a real-time edge, such as a lost append, has the suffix "-realtime".
//
// Source: Kingsbury and Alvaro, "Elle: inferring isolation anomalies from experimental
// observations", 2020.
package listappend

import (
	"fmt"
	"slices"
)

// Status is the outcome of a transaction as its client saw it.
type Status byte

const (
	Committed Status = iota
	Aborted
	Unknown // may or may not have committed
)

// Op appends Value to a list or, if Append is false, is a read that returned List.
type Op struct {
	Key    string
	Append bool
	Value  int
	List   []int
}

// Txn is one transaction. Start and End order transactions in real time. The End of an Unknown
// transaction is ignored.
type Txn struct {
	Ops        []Op
	Status     Status
	Start, End int64
	// Follows is 1 + the index of a committed transaction that precedes this one in a pipeline, or 0. That
	// orders the two as real time does.
	Follows int
}

// Anomaly is a violation of strict serializability.
type Anomaly struct{ Kind, Text string }

// Verdict holds the anomalies and the size of the dependency graph.
type Verdict struct {
	Anomalies  []Anomaly
	WW, WR, RW int // number of edges of each kind
}

// Kinds returns the distinct kinds of the anomalies, sorted.
func (v *Verdict) Kinds() (kinds []string) {
	for _, a := range v.Anomalies {
		kinds = append(kinds, a.Kind)
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

type element struct {
	key   string
	value int
}

type checker struct {
	txns    []Txn
	writers map[element]int
	seen    map[int]bool     // transactions with an append that was read
	longest map[string][]int // longest read of each list: its version order
	verdict Verdict
	out     [][]edge
}

func (c *checker) found(kind, format string, args ...any) {
	c.verdict.Anomalies = append(c.verdict.Anomalies, Anomaly{kind, fmt.Sprintf(format, args...)})
}

// Check checks a history.
func Check(txns []Txn) Verdict {
	c := &checker{txns: txns, writers: map[element]int{}, seen: map[int]bool{}, longest: map[string][]int{}}
	c.index()
	c.eachRead(func(i int, o *Op) { c.read(i, o) })
	for i := range txns {
		if txns[i].Status == Committed {
			c.internal(i)
		}
	}
	c.eachRead(func(i int, o *Op) { c.order(i, o) })
	c.eachRead(func(i int, o *Op) { c.prefix(i, o) })
	c.build()
	c.cycles()
	return c.verdict
}

func (c *checker) index() {
	for i := range c.txns {
		for _, o := range c.txns[i].Ops {
			if !o.Append {
				continue
			}
			e := element{o.Key, o.Value}
			if other, ok := c.writers[e]; ok {
				c.found("invalid", "%v is appended by %d and by %d: the history is invalid", e, other, i)
			}
			c.writers[e] = i
		}
	}
}

func (c *checker) eachRead(f func(i int, o *Op)) {
	for i := range c.txns {
		if c.txns[i].Status != Committed {
			continue
		}
		for k := range c.txns[i].Ops {
			if o := &c.txns[i].Ops[k]; !o.Append {
				f(i, o)
			}
		}
	}
}

// read checks one read in isolation.
func (c *checker) read(i int, o *Op) {
	there := map[int]bool{}
	for k, v := range o.List {
		w, ok := c.writers[element{o.Key, v}]
		switch {
		case !ok:
			c.found("garbage", "%d read %d in %s, which was never appended", i, v, o.Key)
			continue
		case there[v]:
			c.found("duplicate", "%d read %d twice in %s", i, v, o.Key)
		case c.txns[w].Status == Aborted:
			c.found("G1a", "%d read %d in %s of %d, which was aborted", i, v, o.Key, w)
		}
		there[v], c.seen[w] = true, true
		next, more := c.after(w, o.Key, v)
		if w != i && more && (k+1 == len(o.List) || o.List[k+1] != next) {
			c.found("G1b", "%d read %s in the middle of %d: %d and not %d", i, o.Key, w, v, next)
		}
	}
}

// after returns the value that transaction w appended to a list after the given one.
func (c *checker) after(w int, key string, value int) (next int, more bool) {
	met := false
	for _, o := range c.txns[w].Ops {
		if o.Append && o.Key == key {
			if met {
				return o.Value, true
			}
			met = o.Value == value
		}
	}
	return 0, false
}

// internal checks that a transaction's reads agree with each other and with its own appends.
func (c *checker) internal(i int) {
	known, own := map[string][]int{}, map[string][]int{}
	for _, o := range c.txns[i].Ops {
		if o.Append {
			own[o.Key] = append(own[o.Key], o.Value)
			continue
		}
		list, read := known[o.Key]
		mine := own[o.Key]
		ends := len(o.List) >= len(mine) && slices.Equal(o.List[len(o.List)-len(mine):], mine)
		if !ends || read && !slices.Equal(o.List[:len(o.List)-len(mine)], list) {
			c.found("internal", "%d read %v in %s, after %v and its own %v", i, o.List, o.Key, list, mine)
			continue
		}
		known[o.Key] = o.List[:len(o.List)-len(mine)]
	}
}

func (c *checker) order(_ int, o *Op) {
	if len(o.List) > len(c.longest[o.Key]) {
		c.longest[o.Key] = o.List
	}
}

func (c *checker) prefix(i int, o *Op) {
	if all := c.longest[o.Key]; !slices.Equal(o.List, all[:len(o.List)]) {
		c.found("incompatible-order", "%d read %v in %s, and others %v", i, o.List, o.Key, all)
	}
}
