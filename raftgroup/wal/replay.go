package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// replay reads all segments in order and rebuilds the state. It changes no file.
type replay struct {
	log     *Log
	started bool   // a frame was found
	last    uint64 // sequence of the last frame
	current int    // index of the segment with the last frame
	torn    *tornWrite
}

// tornWrite is a bad frame after which nothing valid has been found so far.
type tornWrite struct {
	seg    *segment
	off    int64
	end    int64 // offset after the last non-zero byte
	reason string
}

func (r *replay) run() error {
	var buf []byte
	for i, seg := range r.log.segs {
		if int64(cap(buf)) < seg.size.Load() {
			buf = make([]byte, seg.size.Load())
		}
		buf = buf[:seg.size.Load()]
		if _, err := io.ReadFull(io.NewSectionReader(seg.f, 0, seg.size.Load()), buf); err != nil {
			return fmt.Errorf("reading log segment %d: %w", seg.number, err)
		}
		if err := r.segment(seg, buf); err != nil {
			return err
		}
		if seg.off > segmentHeaderBytes {
			r.current = i
		}
	}
	return nil
}

// segment replays the frames of one segment. After a torn write the segment must be empty.
func (r *replay) segment(seg *segment, b []byte) error {
	if r.torn != nil {
		return r.checkEmpty(seg, b)
	}
	for {
		rest := b[seg.off:]
		if len(bytes.TrimLeft(rest[:min(len(rest), frameHeaderBytes)], "\x00")) == 0 && nonZeroLen(rest) == 0 {
			return nil
		}
		n, err := r.frame(seg, rest)
		var corrupt *CorruptError
		if errors.Is(err, ErrNewerFormat) || errors.As(err, &corrupt) {
			return err
		}
		if err != nil {
			return r.classifyBadFrame(seg, rest, n, err)
		}
		seg.off += n
	}
}

// frame replays the frame at the start of b and returns its length, or 0 if its header is bad. An
// error other than *CorruptError or ErrNewerFormat may mean a torn write.
func (r *replay) frame(seg *segment, b []byte) (int64, error) {
	h, err := decodeFrame(b, seg.seed)
	if err != nil {
		return 0, err
	}
	if h.seq <= h.prev || r.started && h.prev != r.last {
		return 0, r.corrupt(seg, fmt.Sprintf("batch %d claims to follow batch %d, but follows batch %d", h.seq, h.prev, r.last))
	}
	n := int64(frameHeaderBytes) + int64(h.body)
	base := seg.off + frameHeaderBytes
	err = decodeBody(h, b[frameHeaderBytes:], func(off int, rec record) error {
		if err := r.log.group(rec.group).replay(rec, seg, base+int64(off)); err != nil {
			return &CorruptError{Segment: seg.number, Offset: base + int64(off), Reason: err.Error()}
		}
		return nil
	})
	if err != nil {
		return n, err
	}
	r.started, r.last = true, h.seq
	return n, nil
}

func (r *replay) corrupt(seg *segment, reason string) error {
	return &CorruptError{Segment: seg.number, Offset: seg.off, Reason: reason}
}

// classifyBadFrame returns *CorruptError if a later frame header or other bytes follow the bad
// frame, or if it was written completely. Otherwise it records a torn write.
func (r *replay) classifyBadFrame(seg *segment, b []byte, frameBytes int64, cause error) error {
	if at := r.laterFrame(seg, b[1:]); at >= 0 {
		return r.corrupt(seg, fmt.Sprintf("%v, followed by a later batch at byte %d", cause, seg.off+1+at))
	}
	n := nonZeroLen(b)
	if frameBytes > 0 && n > frameBytes {
		return r.corrupt(seg, fmt.Sprintf("%v, with trailing bytes", cause))
	}
	if allSectorsWritten(b[:min(int64(len(b)), max(frameBytes, frameHeaderBytes))], seg.off) {
		return r.corrupt(seg, fmt.Sprintf("%v, in a batch that was written completely", cause))
	}
	r.torn = &tornWrite{seg: seg, off: seg.off, end: seg.off + n, reason: cause.Error()}
	return nil
}

// allSectorsWritten reports whether every sector of b, which starts at file offset off, has a
// non-zero byte.
func allSectorsWritten(b []byte, off int64) bool {
	for len(b) > 0 {
		n := min(int64(len(b)), sectorBytes-off%sectorBytes)
		if nonZeroLen(b[:n]) == 0 {
			return false
		}
		b, off = b[n:], off+n
	}
	return true
}

// checkEmpty verifies that a segment after a torn write is empty.
func (r *replay) checkEmpty(seg *segment, b []byte) error {
	if nonZeroLen(b[segmentHeaderBytes:]) == 0 {
		return nil
	}
	return &CorruptError{Segment: r.torn.seg.number, Offset: r.torn.off,
		Reason: fmt.Sprintf("%s, and the later segment %d is not empty", r.torn.reason, seg.number)}
}

// laterFrame returns the offset in b of the next frame header with a sequence above r.last, or -1.
func (r *replay) laterFrame(seg *segment, b []byte) int64 {
	for from := 0; ; {
		i := bytes.Index(b[from:], frameMagic[:])
		if i < 0 {
			return -1
		}
		from += i
		if h, err := decodeFrame(b[from:], seg.seed); (err == nil || errors.Is(err, ErrNewerFormat)) && h.seq > r.last {
			return int64(from)
		}
		from++
	}
}

// nonZeroLen returns the length of b without trailing zeros.
func nonZeroLen(b []byte) int64 {
	const chunk = 4096
	var zeros [chunk]byte
	for len(b) >= chunk && bytes.Equal(b[len(b)-chunk:], zeros[:]) {
		b = b[:len(b)-chunk]
	}
	for len(b) > 0 && b[len(b)-1] == 0 {
		b = b[:len(b)-1]
	}
	return int64(len(b))
}

// check verifies the replayed log against the watermark and against invariant 4.
func (r *replay) check() error {
	m := r.log.watermark.current
	switch {
	case r.last < m.seq:
		return &LostTailError{Last: r.last, Watermark: m.seq}
	case m.clean && r.torn != nil:
		return r.corrupt(r.torn.seg, r.torn.reason+", in a log that was closed cleanly")
	case m.clean && r.last != m.seq:
		return &CorruptError{Reason: fmt.Sprintf("the log was closed cleanly at batch %d, but continues to batch %d", m.seq, r.last)}
	}
	for _, g := range r.log.sortedGroups() {
		if at, ok := g.entries.hole(); ok {
			first, last := g.bounds()
			return &CorruptError{Segment: r.log.segs[0].number,
				Reason: fmt.Sprintf("group %d: entry %d of %d..%d is missing", g.id, at, first, last)}
		}
	}
	return nil
}

// zeroTornWrite overwrites a torn write with zeros.
func (r *replay) zeroTornWrite() error {
	t := r.torn
	if t == nil {
		return nil
	}
	if err := writeSynced(t.seg.f, make([]byte, t.end-t.off), t.off, r.log.o.Sync); err != nil {
		return err
	}
	r.log.o.Logger.Warn().Uint64("segment", t.seg.number).Int64("offset", t.off).Int64("bytes", t.end-t.off).
		Str("reason", t.reason).Msg("discarded an incomplete, unacknowledged batch at the end of the write-ahead log")
	return nil
}

// replay applies a record that is stored in seg at off.
func (g *Group) replay(rec record, seg *segment, off int64) (err error) {
	o := op{kind: rec.kind}
	var e raft.Log
	switch rec.kind {
	case kindEntry, kindCopy:
		err = decodeEntry(rec.payload, &e)
		o.index = e.Index
	case kindDeletePrefix, kindDeleteSuffix:
		o.index, err = decodeBound(rec.payload)
	case kindSet:
		o.key, o.val, err = decodeSet(bytes.Clone(rec.payload))
	}
	if err != nil {
		return err
	}
	return g.apply(&o, []ref{{size: uint32(rec.size()), term: e.Term}}, seg, off)
}
