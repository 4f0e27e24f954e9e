package busypoll

import (
	"os"
	"runtime"
	"runtime/metrics"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// collectionMax bounds the processor time of a garbage collection: Go gives no more processors until one has ended.
const collectionMax = 100 * time.Millisecond

// linux polls by waiting for an eventfd that it has just made ready. Go looks at all descriptors then, which it does not for a goroutine that only
// yields, and never finds reason to sleep.
type linux struct {
	file  *os.File
	ready syscall.RawConn
	ring  func(fd uintptr) (done bool)
	rung  bool

	cycles  uint64  // of the garbage collector
	seconds float64 // that those took
	slow    bool    // the last ones took more than collectionMax each
}

func openMachine() (*linux, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("eventfd", err)
	}
	m := &linux{file: os.NewFile(uintptr(fd), "eventfd")}
	m.ready, _ = m.file.SyscallConn() // fails only for nil
	m.ring = m.ringOnce
	return m, nil
}

func (m *linux) close() { _ = m.file.Close() }

// fits goes by the collections since the last call that saw any. The heap's size would not do: that counts garbage, or Badger's arenas, and
// neither takes time.
func (m *linux) fits() bool {
	now := []metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/cpu/classes/gc/total:cpu-seconds"}}
	metrics.Read(now)
	cycles, seconds := now[0].Value.Uint64(), now[1].Value.Float64()
	if cycles > m.cycles {
		m.slow = (seconds-m.seconds)/float64(cycles-m.cycles) > collectionMax.Seconds()
		m.cycles, m.seconds = cycles, seconds
	}
	return !m.slow
}

func (*linux) narrow() { runtime.GOMAXPROCS(1) }

func (*linux) widen() { runtime.SetDefaultGOMAXPROCS() } // which follows the limits of a container again

func (m *linux) poll() {
	m.rung = false
	_ = m.ready.Read(m.ring) // if it can't wait, goroutines still run below
	runtime.Gosched()
}

// ringOnce adds to the eventfd, and is done when it is called again. That is never read: Go is told of each addition, and 64 bits do not overflow.
func (m *linux) ringOnce(fd uintptr) (done bool) {
	if m.rung {
		return true
	}
	m.rung = true
	one := uint64(1)
	_, _, errno := unix.RawSyscall(unix.SYS_WRITE, fd, uintptr(unsafe.Pointer(&one)), unsafe.Sizeof(one))
	return errno != 0
}

func (*linux) yield() { _, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }
