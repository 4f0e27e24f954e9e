package directio

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// eachWay runs a test with writes that wait in the system call, with asynchronous ones, and where the system refuses those.
func eachWay(t *testing.T, test func(*testing.T, *Appender)) {
	for _, way := range []struct {
		name       string
		processors int
		async      async
	}{{"blocking", 2, async{}}, {"asynchronous", 1, async{}}, {"refused", 1, async{tried: true}}} {
		t.Run(way.name, func(t *testing.T) {
			defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(way.processors))
			a := &Appender{async: way.async}
			defer a.Close()
			err := a.Append(zeros(t, blockBytes), []byte{1}, 0)
			if errors.Is(err, errors.ErrUnsupported) || a.async.missing() != way.async.missing() {
				t.Skip("this system can't write so")
			}
			test(t, a)
		})
	}
}

func zeros(t *testing.T, size int) *os.File {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err == nil {
		t.Cleanup(func() { f.Close() })
		_, err = f.Write(make([]byte, size))
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// appendOrWrite does what a caller of Append has to.
func appendOrWrite(t *testing.T, a *Appender, f *os.File, b []byte, off int) {
	err := a.Append(f, b, int64(off))
	if errors.Is(err, errors.ErrUnsupported) {
		_, err = f.WriteAt(b, int64(off))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func random(seed byte, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

func TestAppendLeavesWhatPlainWritesDo(t *testing.T) {
	sizes := []int{1, 300, blockBytes - 301, blockBytes, 7, appendBytesMax, 5, appendBytesMax + 1, 9, 2 * blockBytes, blockBytes, 100}
	eachWay(t, func(t *testing.T, a *Appender) {
		for seed := range byte(2) {
			want := make([]byte, 2*appendBytesMax+5*blockBytes+200) // the last block is not whole
			f, off := zeros(t, len(want)), 0
			for i, n := range sizes {
				b := random(100*seed+byte(i), n)
				appendOrWrite(t, a, f, b, off)
				off += copy(want[off:], b)
				if got, err := os.ReadFile(f.Name()); err != nil || !bytes.Equal(got, want) {
					t.Fatalf("file %d differs after write %d, of %d bytes: %v", seed, i, n, err)
				}
			}
		}
	})
}

// A read that brings a block into the cache while it is written must not leave the old one there.
func TestReadersSeeWhatWasAppended(t *testing.T) {
	const piece = 200
	eachWay(t, func(t *testing.T, a *Appender) {
		want := random(0, 200*piece)
		f := zeros(t, roundUp(len(want)))
		var end atomic.Int64
		var reading sync.WaitGroup
		defer reading.Wait()
		defer end.Store(-1)
		reading.Go(func() {
			got := make([]byte, len(want))
			for n := end.Load(); n >= 0; n = end.Load() {
				if _, err := f.ReadAt(got, 0); err != nil || !bytes.Equal(got[:n], want[:n]) {
					t.Errorf("the first %d bytes are not those written: %v", n, err)
					return
				}
				runtime.Gosched()
			}
		})
		for off := 0; off < len(want); off += piece {
			appendOrWrite(t, a, f, want[off:off+piece], off)
			end.Add(piece)
		}
	})
}

// No test can cut the power of a disk's own cache.
func TestAppendAsksForDurability(t *testing.T) {
	eachWay(t, func(t *testing.T, a *Appender) {
		if flags, err := unix.FcntlInt(a.direct.Fd(), unix.F_GETFL, 0); err != nil || flags&unix.O_DSYNC == 0 {
			t.Errorf("flags %#x, %v", flags, err)
		}
	})
}

func TestAppendTellsOfAWriteThatIsCutShort(t *testing.T) {
	eachWay(t, func(t *testing.T, a *Appender) {
		const limit = 1 << 30 // far above what other files of the process have
		f := zeros(t, 0)
		var was unix.Rlimit
		if err := errors.Join(f.Truncate(2*limit), unix.Getrlimit(unix.RLIMIT_FSIZE, &was), unix.Setrlimit(unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: limit, Max: was.Max})); err != nil {
			t.Fatal(err)
		}
		defer unix.Setrlimit(unix.RLIMIT_FSIZE, &was)
		for _, off := range []int64{limit - 1, limit} { // a part is written, nothing is
			if err := a.Append(f, []byte("two"), off); !errors.Is(err, unix.EFBIG) {
				t.Errorf("at %d: %v", off, err)
			}
		}
	})
}

// What is in front of the new bytes is in the buffer too, which the next step changes: the write must be over by then.
func TestAWriteThatCannotBeWaitedFor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var a Appender
	defer a.Close()
	f, want := zeros(t, 2*appendBytesMax), random(1, 100)
	if err := a.Append(f, want, 0); err != nil || a.async.missing() {
		t.Skip("this system can't write so")
	}
	_ = a.async.ended.SetDeadline(time.Unix(1, 0))
	if err := a.Append(f, random(2, appendBytesMax), 100); !errors.Is(err, os.ErrDeadlineExceeded) || !a.async.missing() {
		t.Errorf("%v; the write may still be under way: %v", err, !a.async.missing())
	}
	a.Close()
	if got, err := os.ReadFile(f.Name()); err != nil || !bytes.HasPrefix(got, want) {
		t.Errorf("what was durable has changed: %v", err)
	}
}

func TestADiskThatRefusesDirectWrites(t *testing.T) {
	eachWay(t, func(t *testing.T, a *Appender) {
		a.buf = a.buf[1:] // refused for its address
		f := zeros(t, blockBytes)
		appendOrWrite(t, a, f, []byte("one"), 0)
		appendOrWrite(t, a, f, []byte("two"), 3)
		if got, err := os.ReadFile(f.Name()); err != nil || !bytes.HasPrefix(got, []byte("onetwo\x00")) {
			t.Errorf("%.8q, %v", got, err)
		}
	})
}
