package busypoll

import (
	"context"
	"os"
	"runtime"
	"testing"
	"time"
)

// A goroutine that only yields would leave descriptors to the runtime's monitor, which looks every 10 ms: many thousand turns.
func TestAPollRunsWhoWaitsForADescriptor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	m, err := openMachine()
	if err != nil {
		t.Fatal(err)
	}
	defer m.close()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	const rounds = 50
	turns := 0
	for range rounds {
		read := make(chan error, 1)
		go func() { _, err := r.Read(make([]byte, 1)); read <- err }()
		m.poll() // it waits now
		if _, err := w.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		for ; len(read) == 0; turns++ {
			m.poll()
		}
	}
	if turns > 10*rounds {
		t.Errorf("%d turns for %d reads", turns, rounds)
	}
}

func TestSlowCollectionsDoNotFit(t *testing.T) {
	var m linux
	m.fits()
	m.seconds -= 1000 // as if the next ones took that much longer
	runtime.GC()
	for call := range 2 {
		if m.fits() {
			t.Errorf("it fits at call %d after a slow collection", call)
		}
	}
	m.seconds += 1000
	if runtime.GC(); !m.fits() {
		t.Error("it does not fit after a quick one")
	}
}

func TestRunGivesAllProcessorsBack(t *testing.T) {
	t.Setenv("GOMAXPROCS", "")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	runtime.SetDefaultGOMAXPROCS()
	all := runtime.GOMAXPROCS(0)
	if all == 1 {
		t.Skip("there is one processor")
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	ended := make(chan error)
	go func() { ended <- Run(ctx) }()
	for runtime.GOMAXPROCS(0) > 1 && ctx.Err() == nil {
		Wrote()
		runtime.Gosched()
	}
	never := ctx.Err()
	cancel()
	if err := <-ended; err != nil || never != nil || runtime.GOMAXPROCS(0) != all {
		t.Errorf("ended with %v, waited until %v, and left %d processors of %d", err, never, runtime.GOMAXPROCS(0), all)
	}
}
