package lockrun

import (
	"encoding/gob"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"kahuna/internal/app/lockrun/proctree"
)

// jobSpec is the holder's first message to the guardian.
type jobSpec struct {
	Path       string
	Args, Env  []string
	Terminal   bool
	Noun       string // see held.noun
	TTL, Grace time.Duration
	OnLost     OnLost
	Expiry     instant
	// Unheld is set for a job of Run. It has no next holder, so what outlives its command is stopped only after a loss.
	Unheld bool
}

type eventKind int

const (
	eventRenewed   eventKind = iota // the lock lasts until Expiry
	eventLost                       // the lock was lost, for Reason
	eventSignal                     // the holder has received Signal
	eventForwarded                  // the reply to reportExited: the holder has sent all signals that preceded the exit
)

// event is a later message from the holder to the guardian.
type event struct {
	Kind   eventKind
	Expiry instant
	Reason string
	Signal syscall.Signal
	// Delivered is set if the holder's whole process group has received Signal.
	Delivered bool
	// Noticed is the moment at which the holder learned of Signal.
	Noticed proctree.Moment
	// HungUp is set if the holder has lost its terminal.
	HungUp bool
	// Withheld is how long the holder has delayed Signal to withdraw a registration.
	Withheld time.Duration
}

type reportKind int

const (
	reportReady   reportKind = iota // the guardian waits for the jobSpec
	reportStarted                   // the command runs as PID
	reportMessage                   // Text is for the user
	reportExited                    // the command has exited, and other processes may remain
	reportDone                      // the holder can release the lock, and exit with the command's Status
	reportFailed                    // like reportDone, but the command did not start or was stopped
)

// report is a message from the guardian to the holder.
type report struct {
	Kind        reportKind
	PID, Status int
	Text        string
	// Signal is set in the last report if the guardian has received a terminating signal itself.
	Signal syscall.Signal
}

// socketPair returns two connected sockets, of which the next child inherits the second under its present
// number. exec.Cmd.ExtraFiles would replace descriptor 3, which the user may have opened for the command.
func socketPair() (ours, theirs *os.File, err error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, nil, err
	}
	return openSocket(fds[0]), os.NewFile(uintptr(fds[1]), "socket"), nil
}

// openSocket returns a file that no child inherits, and whose Close interrupts a Read.
func openSocket(fd int) *os.File {
	syscall.CloseOnExec(fd)
	syscall.SetNonblock(fd, true) // An invalid descriptor fails in the first Read.
	return os.NewFile(uintptr(fd), "socket")
}

// sender returns a function that sends a message, and is safe for concurrent use. It ignores errors,
// because receive detects the end of the other process.
func sender(w io.Writer) func(message any) {
	encoder := gob.NewEncoder(w)
	return func(message any) { encoder.Encode(message) }
}

// receive returns the messages from the other process. The channel is closed when that process has ended.
func receive[T any](decoder *gob.Decoder) <-chan T {
	messages := make(chan T)
	go func() {
		defer close(messages)
		for {
			var message T
			if decoder.Decode(&message) != nil {
				return
			}
			messages <- message
		}
	}()
	return messages
}

// instant is a time on the monotonic clock that all processes share. A delayed message therefore does not
// postpone an expiry. Both conversions read the two clocks in the order in which a pause makes the result earlier.
type instant time.Duration

// monotonic reads the shared clock. Tests in virtual time replace it.
var monotonic = func() instant {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		panic(fmt.Errorf("cannot read the monotonic clock: %w", err))
	}
	return instant(now.Nano())
}

func instantOf(t time.Time) instant { return monotonic() + instant(time.Until(t)) }

func (i instant) time() time.Time { return time.Now().Add(time.Duration(i - monotonic())) }
