package rpc

import "time"

// RoundTrip returns the duration of the shortest recent call to a node, or 0 if there was none.
func (e *Endpoint) RoundTrip(node string) time.Duration {
	l, ok := e.links.Load(node)
	if !ok {
		return 0
	}
	return l.(*link).roundTrip.Get()
}

// nearResponse is the response time below which a node is near.
const nearResponse = time.Millisecond

// Near reports whether waiting for a node's response is cheap, if the node needs at least the time work for it. A caller
// should then batch its requests behind the one in flight instead of overlapping them.
func (e *Endpoint) Near(node string, work time.Duration) bool {
	return e.RoundTrip(node)+work < nearResponse
}
