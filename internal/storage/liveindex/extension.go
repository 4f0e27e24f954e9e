package liveindex

import "bytes"

// Extension raises a frontier while keys are being set. Its caller reads the start of [Lo, Hi) from a snapshot
// that it has taken after BeginExtension.
type Extension struct {
	Lo, Hi []byte
	part   *part
}

// extensible returns an incomplete part for which there is room, or nil. The margins below the limit keep a frontier from
// moving back and forth. A small part may grow in a full index, because it takes the memory from a larger one.
func (x *Index) extensible() *part {
	for _, p := range x.parts {
		hasRoom := x.bytes < x.bytesMax/4*3 || p.bytes < x.bytesMax/len(x.parts)/2
		if hasRoom && !bytes.Equal(p.frontier, p.end) {
			return p
		}
	}
	return nil
}

// Extensible reports whether BeginExtension would return an Extension.
func (x *Index) Extensible() bool { return x.extensible() != nil }

// BeginExtension returns nil if the index is complete or full. Only one Extension may be in progress.
func (x *Index) BeginExtension() *Extension {
	p := x.extensible()
	if p == nil {
		return nil
	}
	p.written = map[string]bool{}
	return &Extension{Lo: p.frontier, Hi: p.end, part: p}
}

// EndExtension takes the keys in [e.Lo, next) that were live in the snapshot. It reports whether the frontier has risen.
func (x *Index) EndExtension(e *Extension, live [][]byte, next []byte) bool {
	p := e.part
	written := p.written
	p.written = nil
	if !bytes.Equal(p.frontier, e.Lo) { // The index has dropped keys below e.Lo.
		return false
	}
	p.frontier = next
	x.noteChange(p, 0)
	for _, key := range live {
		x.Set(key, true)
	}
	for key, live := range written {
		x.Set([]byte(key), live)
	}
	return bytes.Compare(p.frontier, e.Lo) > 0
}
