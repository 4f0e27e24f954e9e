package transport

import (
	"bufio"
	"bytes"
	"net"
	"testing"

	"kahuna/internal/base/socket"
)

// Frames that senders write themselves stay whole and in order when the socket fills up.
func TestDirectWritesKeepFramesInOrder(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	out, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	in, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	out.(*net.TCPConn).SetWriteBuffer(64 << 10)
	limits, direct := Limits{}.withDefaults(), socket.Wrap(out).(*socket.Conn)
	w := newWriter(secured{conn: direct, direct: direct}, limits)
	body := func(id uint64) []byte { return bytes.Repeat([]byte{byte(id)}, 30_001) }
	// Until run starts, only direct writes reach the socket.
	const frames = 100
	for id := range uint64(frames) {
		if err := w.send(kindData, id, nil, body(id), true); err != nil {
			t.Fatal(err)
		}
	}
	if written := frames*(overheadBytes+len(body(0))) - len(w.buf); written == 0 || len(w.buf) == 0 {
		t.Fatalf("%d bytes were written directly and %d are queued", written, len(w.buf))
	}
	ended := make(chan error)
	go func() { ended <- w.run() }()
	defer func() {
		w.fail(ErrConnectionLost)
		<-ended
	}()
	r := frameReader{src: bufio.NewReader(in), max: limits.FrameBytesMax}
	for id := range uint64(frames) {
		if f, err := r.next(nil); err != nil || f.id != id || !bytes.Equal(f.payload, body(id)) {
			t.Fatalf("frame %d has ID %d and %d bytes: %v", id, f.id, len(f.payload), err)
		}
	}
}
