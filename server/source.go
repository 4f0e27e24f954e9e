package server

import (
	"net"
	"sync"
	"syscall"

	"kahuna/internal/base/socket"
)

// source reads from a connection. An idle socket holds no buffer: source takes a pooled one for
// each read attempt and keeps it only if data arrived.
type source struct {
	nc   net.Conn
	raw  syscall.RawConn // nil unless the connection is a plain socket
	try  func(fd uintptr) (done bool)
	page *page
	n    int
	err  error
}

// page is a pooled input buffer of the minimum size.
type page [inputBytesMin]byte

var pages = sync.Pool{New: func() any { return new(page) }}

// Read reads into an existing buffer.
func (s *source) Read(b []byte) (int, error) { return s.nc.Read(b) }

// readPage waits for data and reads it into a pooled page. It returns nil if nothing was read.
func (s *source) readPage() (p *page, n int, err error) {
	s.page, s.n, s.err = nil, 0, nil
	if err = s.raw.Read(s.try); err == nil {
		err = s.err
	}
	p, s.page = s.page, nil
	return p, s.n, err
}

// attempt makes one non-blocking read. It returns false if no data is available yet.
func (s *source) attempt(fd uintptr) (done bool) {
	p := pages.Get().(*page)
	n, err := socket.Read(fd, p[:])
	if err == nil {
		s.page, s.n = p, n
		return true
	}
	pages.Put(p)
	if err == syscall.EAGAIN {
		return false
	}
	s.err = err
	return true
}
