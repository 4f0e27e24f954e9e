package memory

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

const mib = 1 << 20

func testPool() *Pool {
	return NewPool(PoolConfig{Bytes: 8 * mib, AccountBytes: 32 * mib, Timeout: time.Second})
}

func TestExhaustedPoolDelaysThenRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := testPool()
		first, second, third := p.NewAccount(), p.NewAccount(), p.NewAccount()
		if !first.Try(Input, 6*mib) || !second.Try(Input, 20*mib) {
			t.Fatal("the pool and the overdraft must be available")
		}
		if err := third.Wait(t.Context(), Input, 4*mib); !errors.Is(err, ErrExhausted) {
			t.Fatalf("a large account got %v, want ErrExhausted", err)
		}
		if err := third.Wait(t.Context(), Input, 33*mib); !errors.Is(err, ErrTooLarge) {
			t.Fatalf("an oversized account got %v, want ErrTooLarge", err)
		}
		if !third.Try(Input, 100<<10) {
			t.Fatal("a small account must fit while large ones do not")
		}
		go func() {
			time.Sleep(time.Second / 2)
			first.Close()
		}()
		if err := third.Wait(t.Context(), Input, 4*mib); err != nil {
			t.Fatalf("after a release: %v", err)
		}
		second.Close()
		third.Close()
		if s := p.Stats(); s != (PoolStats{Waits: 2, Refusals: 2}) {
			t.Fatalf("statistics: %+v", s)
		}
	})
}

func TestWaitLastsWhileTheQueueAdvances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := testPool()
		const held = 300 * time.Millisecond
		var served, refused atomic.Int64
		for range 30 { // Each needs the overdraft, so they run one at a time.
			go func() {
				a := p.NewAccount()
				defer a.Close()
				if a.Wait(t.Context(), Input, 12*mib) != nil {
					refused.Add(1)
					return
				}
				served.Add(1)
				time.Sleep(held)
			}()
		}
		time.Sleep(timeoutsPerWait*time.Second + held)
		if want := int64(timeoutsPerWait*time.Second/held) + 1; served.Load() != want || refused.Load() != 30-want {
			t.Errorf("%d accounts were served and %d refused, want %d and %d", served.Load(), refused.Load(), want, 30-want)
		}
	})
}

func TestAccountThatGrowsGoesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := testPool()
		growing, overdrawn, fresh := p.NewAccount(), p.NewAccount(), p.NewAccount()
		if !growing.Try(Input, 4*mib) || !overdrawn.Try(Input, 20*mib) {
			t.Fatal("the pool and the overdraft must be available")
		}
		done := make(chan error)
		go func() { done <- fresh.Wait(t.Context(), Input, 12*mib) }()
		synctest.Wait()
		time.AfterFunc(time.Millisecond, overdrawn.Close)
		if err := growing.Wait(t.Context(), Input, 12*mib); err != nil {
			t.Errorf("the account that grows: %v", err)
		}
		growing.Close()
		if err := <-done; err != nil {
			t.Errorf("the new account: %v", err)
		}
	})
}

func TestAccountsThatGrowDoNotDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := testPool()
		for range 50 {
			go func() {
				a := p.NewAccount()
				defer a.Close()
				for size := mib; size <= 16*mib; size *= 2 {
					if err := a.Wait(t.Context(), Reply, size); err != nil {
						t.Error(err)
						return
					}
					if used := p.Stats().UsedBytes; used > 24*mib {
						t.Errorf("%d bytes are in use", used)
					}
					time.Sleep(time.Millisecond)
				}
			}()
		}
		time.Sleep(time.Minute)
		if used := p.Stats().UsedBytes; used != 0 {
			t.Fatalf("%d bytes were not released", used)
		}
	})
}

func TestDefaultBudget(t *testing.T) {
	const v1, v2, own = "sys/fs/cgroup/memory/", "sys/fs/cgroup/", "proc/self/cgroup"
	for name, c := range map[string]struct {
		files map[string]string
		want  int64
	}{
		"no cgroup":    {nil, 2048 * mib},
		"v2 unlimited": {map[string]string{own: "0::/\n", v2 + "memory.max": "max\n"}, 2048 * mib},
		"v2 parent":    {map[string]string{own: "0::/a/b\n", v2 + "a/b/memory.max": "max\n", v2 + "a/memory.max": "524288000\n"}, 400 * mib},
		"v1 container": {map[string]string{own: "4:memory:/pod/x\n", v1 + "memory.limit_in_bytes": "524288000\n"}, 400 * mib},
		"v1 unlimited": {map[string]string{own: "4:memory:/\n", v1 + "memory.limit_in_bytes": "9223372036854771712\n"}, 2048 * mib},
	} {
		root := fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal:  8388608 kB\n")}}
		for file, text := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := DefaultBudget(root); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestPlan(t *testing.T) {
	if s := plan(256*mib, heap{live: 60 * mib}); s.pressure || s.limit >= 256*mib {
		t.Errorf("small heap: %+v", s)
	}
	if s := plan(256*mib, heap{live: 250 * mib}); !s.pressure || s.limit <= 250*mib {
		t.Errorf("a full heap must cause pressure and keep room to allocate: %+v", s)
	}
	if s := plan(8192*mib, heap{live: 384 * mib, scanned: 4 * mib}); s.percent != 25 {
		t.Errorf("buffers without pointers must not double the heap: %+v", s)
	}
}
