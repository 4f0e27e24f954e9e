package client

import (
	"errors"
	"fmt"
	"iter"
	"testing"
	"testing/synctest"
	"time"
)

// changeAt is the changes of a page with one commit.
func changeAt(timestamp int) string { return fmt.Sprintf("*1\r\n*3\r\n:%d\r\n+k\r\n:1", timestamp) }

// puller is a watch whose consumer waits only when the test asks for a commit.
type puller struct {
	f    *feedServers
	next func() (Commit, error, bool)
	stop func()
	got  chan any // a timestamp or an error
}

func (f *feedServers) puller(prefix string) *puller {
	p := &puller{f: f, got: make(chan any, 1)}
	p.next, p.stop = iter.Pull2(f.pool.Watch(f.t.Context(), prefix, 10))
	p.pull()
	return p
}

func (p *puller) pull() {
	go func() {
		commit, err, _ := p.next()
		if err != nil {
			p.got <- err
			return
		}
		p.got <- int(commit.Timestamp)
	}()
	synctest.Wait()
}

func (p *puller) want(timestamp int) {
	p.f.t.Helper()
	if got := <-p.got; got != timestamp {
		p.f.t.Fatalf("the watch has yielded %v, want the commit at %d", got, timestamp)
	}
}

// withKeptWatch runs a test on the watch x, whose consumer has the commit at 20. With beside, the watch y waits too, and
// the test gets the blocked READ.
func withKeptWatch(t *testing.T, beside bool, test func(f *feedServers, x *puller, read feedCall)) {
	withFeedServers(t, func(f *feedServers) {
		x := f.puller("x")
		defer func() {
			f.pool.Close()
			synctest.Wait()
			x.stop()
		}()
		f.want("a KWATCH OPEN KEEP").reply("+OK")
		f.want("a KWATCH ADD 1 x SINCE 10").reply(":10")
		read := f.want("a KWATCH READ slice")
		if beside {
			f.watch(f.t.Context(), "y", 10)
			read = f.interrupt("a KWATCH ADD 2 y SINCE 10", ":10")
		}
		read.event(1, 20, changeAt(20), noError)
		x.want(20)
		if beside {
			read = f.want("a KWATCH READ slice")
		}
		test(f, x, read)
	})
}

func TestDeliveryIsOneRequest(t *testing.T) {
	withKeptWatch(t, false, func(f *feedServers, x *puller, _ feedCall) {
		for at := 21; at < 30; at++ {
			time.Sleep(consumerTime - time.Millisecond)
			x.pull()
			read := f.want("a KWATCH READ slice")
			time.Sleep(time.Second)
			read.event(1, at, changeAt(at), noError)
			x.want(at)
		}
	})
}

func TestStalledConsumerUsesUpItsCredit(t *testing.T) {
	withKeptWatch(t, true, func(f *feedServers, x *puller, read feedCall) {
		read.event(1, 21, changeAt(21), noError)
		f.want("a KWATCH READ slice").event(1, 22, changeAt(22), noError)
		f.want("a KWATCH CANCEL 1").reply(":1")
		f.want("a KWATCH READ slice").event(1, 23, changeAt(23), noError) // A late page does not count.
		f.want("a KWATCH READ slice")
		for _, at := range []int{21, 22} {
			x.pull()
			x.want(at)
		}
		x.pull()
		f.want("a KWATCH ADD 3 x SINCE 22")
	})
}

func TestBusyConsumerLeavesTheConnectionToThePool(t *testing.T) {
	withKeptWatch(t, false, func(f *feedServers, x *puller, _ feedCall) {
		began := time.Now()
		f.want("a KWATCH CANCEL 1").reply(":1")
		if _, err := f.pool.Do(f.t.Context(), "PING"); err != nil || time.Since(began) != consumerTime || f.dials.Load() != 1 {
			f.t.Errorf("a call ended after %v with %v on %d connections", time.Since(began), err, f.dials.Load())
		}
		x.pull()
		f.want("a KWATCH ADD 2 x SINCE 20")
	})
}

func TestNextBatchCancelsTheWatchOfAnAbsentConsumer(t *testing.T) {
	for _, absence := range []func(*puller){func(x *puller) { x.stop() }, func(*puller) { time.Sleep(time.Second) }} {
		withKeptWatch(t, true, func(f *feedServers, x *puller, read feedCall) {
			absence(x)
			synctest.Wait()
			if len(f.calls) > 0 {
				f.t.Errorf("%q has interrupted the READ", (<-f.calls).line)
			}
			read.reply("*0")
			f.want("a KWATCH CANCEL 1")
		})
	}
}

func TestPrivateConnectionReturnsWithItsWatch(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		go func() {
			for range f.pool.Watch(seconds(f.t, 1), "x", 10) {
				break
			}
		}()
		f.want("a KWATCH OPEN KEEP").reply("+OK")
		f.want("a KWATCH ADD 1 x SINCE 10").reply(":10")
		f.want("a KWATCH READ slice").event(1, 20, changeAt(20), noError)
		began := time.Now()
		f.want("a KWATCH CANCEL 1").reply(":1")
		if _, err := f.pool.Do(f.t.Context(), "PING"); err != nil || time.Since(began) != 0 || f.dials.Load() != 1 {
			f.t.Errorf("a call ended after %v with %v on %d connections", time.Since(began), err, f.dials.Load())
		}
	})
}

func TestPagesPrecedeTheEndOfARegistration(t *testing.T) {
	withKeptWatch(t, true, func(f *feedServers, x *puller, read feedCall) {
		read.event(1, 21, changeAt(21), noError)
		f.want("a KWATCH READ slice").event(1, 21, noChange, "+ERR the history was collected")
		x.pull()
		x.want(21)
		x.pull()
		if err, _ := (<-x.got).(error); !errors.Is(err, ErrCollected) {
			f.t.Errorf("the watch ended with %v", err)
		}
	})
	withKeptWatch(t, true, func(f *feedServers, x *puller, read feedCall) {
		read.event(1, 21, changeAt(21), noError)
		f.want("a KWATCH READ slice").conn.Close()
		f.want("b KWATCH OPEN KEEP").reply("+OK")
		f.want("b KWATCH ADD 2 y SINCE 10").reply(":10")
		f.want("b KWATCH READ slice")
		x.pull()
		x.want(21)
		x.pull()
		f.want("b KWATCH ADD 3 x SINCE 21")
	})
}
