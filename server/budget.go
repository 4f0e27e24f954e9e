package server

import "sync/atomic"

// budget bounds the total size of all input buffers.
type budget struct {
	max  int64
	used atomic.Int64
}

// take reserves n bytes, or releases -n bytes if n is negative. It reserves nothing and returns
// false if the total would exceed the bound.
func (b *budget) take(n int) bool {
	if b == nil {
		return true
	}
	if b.used.Add(int64(n)) > b.max && n > 0 {
		b.used.Add(int64(-n))
		return false
	}
	return true
}
