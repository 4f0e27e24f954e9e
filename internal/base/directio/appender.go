package directio

import (
	"errors"
	"os"
	"runtime"
	"syscall"

	"kahuna/internal/busypoll"
)

// appendBytesMax is the most that an Appender takes at once. Beside more, what the cache costs for each write does not count.
const appendBytesMax = 256 << 10

// Appender writes durably, with one system call, to files that were filled with zeros before, as those of a log. The zero value is ready. It is for one
// goroutine at a time.
//
// It writes whole blocks: what is in front of the new bytes in the first one is written again as it is, and zeros behind them in the last. The cache
// does the same.
type Appender struct {
	of     *os.File // the file of the last call
	direct *os.File // the same, opened for direct and durable writes; nil: it can't be
	size   int64    // of its whole blocks
	end    int64    // buf begins with the bytes in front of this offset in its block
	buf    []byte
	async  async
}

// Append writes b at off, from where on f must have only zeros, and returns when b is durable. After errors.ErrUnsupported the caller is to write and
// sync b himself. After any other error a part of b may be written.
func (a *Appender) Append(f *os.File, b []byte, off int64) error {
	if f != a.of {
		a.open(f)
	}
	if a.direct == nil || len(b) > appendBytesMax || off+int64(len(b)) > a.size {
		return errors.ErrUnsupported
	}
	head := int(off % blockBytes)
	from := off - int64(head)
	if off != a.end {
		if _, err := f.ReadAt(a.buf[:head], from); err != nil {
			return err
		}
	}
	n := head + copy(a.buf[head:], b)
	whole := a.buf[:roundUp(n)]
	clear(whole[n:])
	err := a.write(whole, from)
	if errors.Is(err, syscall.EINVAL) { // as of a disk with larger blocks
		a.closeFile()
		return errors.ErrUnsupported
	}
	copy(a.buf, a.buf[n-n%blockBytes:n])
	a.end = from + int64(n)
	if !a.async.missing() {
		busypoll.Wrote()
	}
	return err
}

func (a *Appender) open(f *os.File) {
	a.closeFile()
	a.of, a.end = f, 0
	if a.buf == nil {
		a.buf = Buffer(blockBytes + appendBytesMax)
	}
	if info, err := f.Stat(); err == nil {
		a.size = info.Size() - info.Size()%blockBytes
		a.direct, _ = openDurable(f.Name())
	}
}

// write waits in the system call, which is fastest, unless that would keep the only processor from all other goroutines.
func (a *Appender) write(b []byte, off int64) error {
	if runtime.GOMAXPROCS(0) == 1 && a.async.submit(a.direct, b, off) {
		n, err := a.async.await()
		if err != nil || n == len(b) {
			return err
		}
	}
	_, err := a.direct.WriteAt(b, off)
	return err
}

func (a *Appender) closeFile() {
	if a.direct != nil {
		_ = a.direct.Close() // all that was written is durable
		a.direct = nil
	}
}

// Close gives back what the Appender has of the system. The files that it was given stay open.
func (a *Appender) Close() {
	a.closeFile()
	a.async.close()
}
