package bundle

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/round"
)

// link joins a sender to a receiver. A request is the duration of its handling, a space and its response.
type link struct {
	*Sender
	receiver *Receiver
	// fault, unless it is nil, may fail a message before it arrives.
	fault func(message []byte) error

	mu       sync.Mutex
	messages [][]byte
	handled  []string
	ended    []string // the requests whose context has ended during the handling
}

func onLink(t *testing.T, test func(t *testing.T, l *link)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		l := new(link)
		l.Sender, l.receiver = NewSender(ctx, l.call), NewReceiver(ctx, Handler{Handle: l.handle})
		defer l.receiver.Wait()
		defer l.Wait()
		defer cancel()
		test(t, l)
	})
}

func (l *link) call(ctx context.Context, _ string, message []byte) ([]byte, error) {
	l.mu.Lock()
	l.messages = append(l.messages, bytes.Clone(message))
	l.mu.Unlock()
	if l.fault != nil {
		if err := l.fault(message); err != nil {
			return nil, err
		}
	}
	return l.receiver.Receive(ctx, message)
}

func (l *link) handle(ctx context.Context, request []byte) []byte {
	takes, response, _ := strings.Cut(string(request), " ")
	d, _ := time.ParseDuration(takes)
	list := &l.handled
	select {
	case <-time.After(d):
	case <-ctx.Done():
		list = &l.ended
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	*list = append(*list, string(request))
	return []byte(strings.ReplaceAll(response, "large", strings.Repeat("x", BytesMax/2+1)))
}

type outcome struct {
	response string
	err      error
	took     time.Duration
}

const partTimeout = time.Minute

// send uses a reservation for each request, in order.
func send(t *testing.T, reservations []*Reservation, requests ...string) []outcome {
	outcomes := make([]outcome, len(requests))
	var callers sync.WaitGroup
	for i, request := range requests {
		callers.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), partTimeout)
			defer cancel()
			began := time.Now()
			response, err := reservations[i].Call(ctx, "node", []byte(request))
			outcomes[i] = outcome{string(response), err, time.Since(began)}
		})
		synctest.Wait()
	}
	callers.Wait()
	return outcomes
}

func TestPartsWithinTheLagShareOneMessage(t *testing.T) {
	onLink(t, func(t *testing.T, l *link) {
		slowest := time.Second + round.Lag - 1
		got := send(t, l.Reserve("node", 3), "1s a", slowest.String()+" b", "1s ")
		if want := []outcome{{"a", nil, slowest}, {"b", nil, slowest}, {"", nil, slowest}}; !slices.Equal(got, want) || len(l.messages) != 1 {
			t.Errorf("got %v in %d messages, want %v in one", got, len(l.messages), want)
		}
	})
}

func TestResponseIsPartial(t *testing.T) {
	onLink(t, func(t *testing.T, l *link) {
		got := send(t, l.Reserve("node", 3), "3s a", "0s b", "2s c")
		if want := []outcome{{"a", nil, 3 * time.Second}, {"b", nil, round.Lag}, {"c", nil, 2 * time.Second}}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		if len(l.handled) != 3 {
			t.Errorf("handled %q", l.handled)
		}
	})
}

func TestBundleLeavesWithoutAMissingPart(t *testing.T) {
	for released, want := range map[bool]time.Duration{true: 0, false: round.Gathering} {
		onLink(t, func(t *testing.T, l *link) {
			reservations := l.Reserve("node", 3)
			if released {
				reservations[2].Release()
				reservations[2].Release()
			}
			if got := send(t, reservations, "0s a", "0s b"); !slices.Equal(got, []outcome{{"a", nil, want}, {"b", nil, want}}) {
				t.Errorf("released %t: got %v, want responses after %v", released, got, want)
			}
			if got := send(t, reservations[2:], "0s c"); got[0].err != ErrAlone || len(l.messages) != 1 {
				t.Errorf("a late part got %v, after %d messages", got, len(l.messages))
			}
		})
	}
}

func TestUnsuitablePartsGoAlone(t *testing.T) {
	large := "0s " + strings.Repeat("x", BytesMax/2)
	for name, c := range map[string]struct {
		to       string
		requests []string
		alone    []bool
	}{
		"the only part":     {"node", []string{"0s a"}, []bool{true}},
		"the remaining one": {"node", []string{large + large, "0s a"}, []bool{true, true}},
		"a full bundle":     {"node", []string{large, large, "0s a"}, []bool{false, true, false}},
		"another node":      {"other", []string{"0s a", "0s b"}, []bool{true, true}},
	} {
		onLink(t, func(t *testing.T, l *link) {
			shared := 0
			for i, o := range send(t, l.Reserve(c.to, len(c.requests)), c.requests...) {
				if (o.err == ErrAlone) != c.alone[i] {
					t.Errorf("%s: part %d got %v", name, i, o.err)
				}
				if o.err == nil {
					shared++
				}
			}
			if len(l.handled) != shared {
				t.Errorf("%s: %d parts were handled, want %d", name, len(l.handled), shared)
			}
		})
	}
}

func TestLargeResponsesAreCollected(t *testing.T) {
	onLink(t, func(t *testing.T, l *link) {
		got := send(t, l.Reserve("node", 3), "0s large", "0s large", "0s c")
		if got[0] != got[1] || len(got[0].response) <= BytesMax/2 || got[2].response != "c" || len(l.messages) != 2 {
			t.Errorf("responses of %d and %d bytes and %q in %d messages", len(got[0].response), len(got[1].response), got[2].response, len(l.messages))
		}
	})
}

// A part that the node has received must not be reported as unsent, whatever fails afterwards.
func TestOnlyAnUnsentPartGoesAlone(t *testing.T) {
	errRefused, errLost := fmt.Errorf("refused: %w", ErrAlone), errors.New("lost")
	for _, c := range []struct {
		message byte
		fault   error
		alone   bool
	}{{messageBundle, errRefused, true}, {messageBundle, errLost, false}, {messageCollect, errRefused, false}} {
		onLink(t, func(t *testing.T, l *link) {
			l.fault = func(message []byte) error {
				if message[0] == c.message {
					return c.fault
				}
				return nil
			}
			err := send(t, l.Reserve("node", 2), "1s a", "0s b")[0].err
			if err == nil || errors.Is(err, ErrAlone) != c.alone {
				t.Errorf("message %d failed with %q, and the part with %q", c.message, c.fault, err)
			}
		})
	}
}

func TestKeptPartEndsAtItsDeadline(t *testing.T) {
	onLink(t, func(t *testing.T, l *link) {
		l.fault = func(message []byte) error {
			if message[0] == messageCollect {
				return errors.New("lost")
			}
			return nil
		}
		send(t, l.Reserve("node", 3), "1h a", "0s b", "59s c")
		time.Sleep(partTimeout)
		synctest.Wait()
		if !slices.Equal(l.ended, []string{"1h a"}) {
			t.Errorf("the parts %q have ended early", l.ended)
		}
		for _, collect := range l.messages[1:] {
			if _, err := l.receiver.Receive(t.Context(), collect); !errors.Is(err, errUnknownToken) {
				t.Errorf("a late collect message got %v", err)
			}
		}
	})
}

// The caller of one part gives up. That ends its handler, but not the other parts.
func TestPartsAreCancelledSeparately(t *testing.T) {
	onLink(t, func(t *testing.T, l *link) {
		reservations := l.Reserve("node", 3)
		ctx, cancel := context.WithTimeout(t.Context(), partTimeout)
		time.AfterFunc(time.Second, cancel)
		go func() { _, _ = reservations[2].Call(ctx, "node", []byte("3s c")) }()
		got := send(t, reservations, "0s a", "2s b")
		if got[1] != (outcome{"b", nil, 2 * time.Second}) || !slices.Equal(l.ended, []string{"3s c"}) {
			t.Errorf("got %v, and %q have ended early", got, l.ended)
		}
	})
}

func TestMalformedMessagesAreRefused(t *testing.T) {
	onLink(t, func(t *testing.T, l *link) {
		for _, message := range []string{"", "\x00", "\x00\x01", "\x00\x01\x01a\x01\x05b", "\x01", "\x01short", "\x00" + strings.Repeat("\x01\x00", BytesMax/2)} {
			if _, err := l.receiver.Receive(t.Context(), []byte(message)); err == nil || len(l.handled)+len(l.ended) > 0 {
				t.Errorf("%.20q: got %v, and handled %q", message, err, l.handled)
			}
		}
	})
}
