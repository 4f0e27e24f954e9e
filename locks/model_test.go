package locks

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/mvcc/viewtest"
)

// TestInvariants runs random operations on one lock. It predicts each result from the holders, and
// checks the package's invariants after every step.
func TestInvariants(t *testing.T) {
	grants := 0
	for seed := range uint64(40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			g := game{t: t, r: rand.New(rand.NewPCG(seed, 1)), v: viewtest.New()}
			for range 500 {
				g.step()
			}
			grants += g.grants
		})
	}
	if grants < 1000 {
		t.Errorf("only %d grants: the test does too little", grants)
	}
}

type game struct {
	t      *testing.T
	r      *rand.Rand
	v      *viewtest.View
	mode   uint32 // permits; 0: shared
	holds  []op.Hold
	top    op.Timestamp // the largest token ever granted
	past   []op.Timestamp
	grants int
}

var name = []byte("l")

func (g *game) step() {
	owner := []byte{'a' + byte(g.r.IntN(4))}
	i := slices.IndexFunc(g.holds, func(h op.Hold) bool { return bytes.Equal(h.Owner, owner) })
	if g.r.IntN(5) == 0 {
		g.v.Begin(g.v.Now().Add(g.r.Int64N(5)))
	}
	switch g.r.IntN(10) {
	case 0, 1, 2, 3, 4:
		g.acquire(owner, i)
	case 5, 6:
		token, i := g.token(i)
		g.ended(g.run(&op.LockRelease{Name: name, Owner: owner, Token: token}), i)
	case 7:
		g.extend(owner, i)
	case 8:
		g.expire(owner, i)
	case 9:
		g.breakLock(owner, i)
	}
	g.check()
}

func (g *game) run(o op.Op) op.Result { return viewtest.Exec(g.t, g.v, o, Run) }

// token returns 0, the token of hold i or another one. named is i unless the token excludes that hold.
func (g *game) token(i int) (token op.Timestamp, named int) {
	switch n := g.r.IntN(4); {
	case n == 0:
		return g.top + 1, -1
	case n == 1 && i >= 0:
		return g.holds[i].Token, i
	}
	return 0, i
}

// request returns a LockAcquire with a random combination of its options.
func (g *game) request(owner []byte, i int) (o *op.LockAcquire, mode uint32) {
	mode = uint32(g.r.IntN(4))
	if g.r.IntN(2) == 0 {
		mode = g.mode
	}
	o = &op.LockAcquire{Name: name, Owner: owner, TTLMilli: 1 + g.r.Int64N(100), Shared: mode == 0, Permits: mode}
	if mode <= 1 {
		o.Permits = uint32(g.r.IntN(2))
	}
	o.Token, _ = g.token(i)
	o.Replace = g.r.IntN(3) == 0
	if g.r.IntN(2) == 0 {
		o.Lease = op.LeaseID(1 + g.r.IntN(2))
		o.TTLMilli *= g.r.Int64N(2)
	}
	return o, mode
}

func (g *game) acquire(owner []byte, i int) {
	o, mode := g.request(owner, i)
	res := g.run(o)
	next := op.Hold{Owner: owner, Token: g.v.Now(), Granted: g.v.Now(), TTLMilli: o.TTLMilli, Lease: o.Lease}
	if i >= 0 && o.TTLMilli > 0 {
		old := &g.holds[i]
		next.TTLMilli = max(o.TTLMilli, old.TTLMilli)
		if o.Lease != 0 { // A request for an interim hold keeps the attachment, and adds no time limit.
			next.Lease, next.TTLMilli = old.Lease, next.TTLMilli*min(old.TTLMilli, 1)
		}
	}
	held := len(g.holds) > 0
	status, token := op.OK, op.Timestamp(0)
	switch {
	case held && max(mode, 1) != max(g.mode, 1):
		status = op.Mismatch
	case i >= 0 && (o.Replace || o.Token != 0) && o.Token != g.holds[i].Token:
		status = op.Exists
	case i >= 0 && mode == g.mode && !o.Replace:
		g.past = append(g.past, g.holds[i].Granted)
		next.Token = g.holds[i].Token
		g.holds[i], token = next, next.Token
	case i >= 0 && (mode == g.mode || len(g.holds) == 1):
		g.past = append(g.past, g.holds[i].Granted)
		g.holds = slices.Delete(g.holds, i, i+1)
		token = g.granted(next, mode)
	case i < 0 && (!held || mode == 0 && g.mode == 0 || mode > 0 && g.mode > 0 && len(g.holds) < int(g.mode)):
		token = g.granted(next, mode)
	}
	if res.Status != status || res.Done != (token > 0) || op.Timestamp(res.Int) != token || res.Found != (i >= 0 && status == op.OK) {
		g.t.Fatalf("%+v on %+v (mode %d): %+v, want status %d token %d", o, g.holds, g.mode, res, status, token)
	}
}

// granted records a new grant, whose token must be larger than all earlier ones.
func (g *game) granted(h op.Hold, mode uint32) op.Timestamp {
	if h.Token <= g.top {
		g.t.Fatalf("token %d after %d", h.Token, g.top)
	}
	g.top, g.mode = h.Token, mode
	g.holds = append(g.holds, h)
	g.grants++
	return h.Token
}

func (g *game) ended(res op.Result, i int) {
	if res.Done != (i >= 0) {
		g.t.Fatalf("a hold ended: %v, want %v", res.Done, i >= 0)
	}
	if i >= 0 {
		g.past = append(g.past, g.holds[i].Granted)
		g.holds = slices.Delete(g.holds, i, i+1)
	}
}

func (g *game) extend(owner []byte, i int) {
	ttl := 1 + g.r.Int64N(100)
	token, i := g.token(i)
	res := g.run(&op.LockExtend{Name: name, Owner: owner, TTLMilli: ttl, Token: token})
	if i < 0 {
		if res.Done {
			g.t.Fatalf("%s extended what it does not hold", owner)
		}
		return
	}
	h := &g.holds[i]
	g.past = append(g.past, h.Granted)
	h.Granted, h.TTLMilli, h.Lease = g.v.Now(), ttl, 0
	if !res.Done || op.Timestamp(res.Int) != h.Token {
		g.t.Fatalf("extended to %+v, token %d expected", res, h.Token)
	}
}

// expire expires earlier leases, which must have no effect, and then the current one.
func (g *game) expire(owner []byte, i int) {
	for _, granted := range g.past[max(0, len(g.past)-5):] {
		if res := g.run(&op.LockExpire{Name: name, Owner: owner, Granted: granted}); res.Done {
			g.t.Fatalf("the expiry of an old lease of %d ended one of %+v", granted, g.holds)
		}
	}
	if i >= 0 {
		g.ended(g.run(&op.LockExpire{Name: name, Owner: owner, Granted: g.holds[i].Granted}), i)
	}
}

func (g *game) breakLock(owner []byte, i int) {
	o := &op.LockBreak{Name: name, Owner: owner, AnyOwner: g.r.IntN(3) == 0}
	if !o.AnyOwner {
		o.Token, i = g.token(i)
	}
	want := int64(0)
	switch {
	case o.AnyOwner:
		want = int64(len(g.holds))
		g.holds = nil
	case i >= 0:
		want = 1
		g.holds = slices.Delete(g.holds, i, i+1)
	}
	if res := g.run(o); res.Int != want {
		g.t.Fatalf("%d put out, want %d", res.Int, want)
	}
}

// check compares the stored state with the model and checks the invariants.
func (g *game) check() {
	res := g.run(&op.LockInfo{Name: name})
	if !res.Found {
		if len(g.holds) > 0 {
			g.t.Fatalf("free, but %+v hold it", g.holds)
		}
		return
	}
	s := res.Lock
	if !slices.EqualFunc(s.Holds, g.holds, func(a, b op.Hold) bool {
		return bytes.Equal(a.Owner, b.Owner) && a.Token == b.Token && a.Granted == b.Granted && a.TTLMilli == b.TTLMilli && a.Lease == b.Lease
	}) {
		g.t.Fatalf("held by %+v, want %+v", s.Holds, g.holds)
	}
	if s.Shared != (s.Permits == 0) || !s.Shared && len(s.Holds) > int(s.Permits) {
		g.t.Fatalf("more holders than allowed: %+v", s)
	}
	for i, h := range s.Holds {
		if i > 0 && h.Token <= s.Holds[i-1].Token || slices.IndexFunc(s.Holds, func(o op.Hold) bool { return bytes.Equal(o.Owner, h.Owner) }) != i {
			g.t.Fatalf("holders out of order or twice: %+v", s.Holds)
		}
	}
}

// TestStateLimitV1 fills a shared lock. The next reader is rejected, and the holders are unaffected.
func TestStateLimitV1(t *testing.T) {
	v := viewtest.New()
	v.Rules = op.V1
	owner := func(i int) []byte { return append(bytes.Repeat([]byte("o"), 8<<10), byte(i)) }
	n := 0
	for ; ; n++ {
		v.Begin(v.Now() + 1)
		res, err := Acquire(v, &op.LockAcquire{Name: name, Owner: owner(n), TTLMilli: 1, Shared: true})
		if err != nil || n > 100 {
			t.Fatalf("%d readers: %v", n, err)
		}
		if res.Status == op.TooLarge {
			break
		}
	}
	if n < StateBytesMaxV1/(9<<10) {
		t.Errorf("room for %d readers only", n)
	}
	if res := viewtest.Exec(t, v, &op.LockAcquire{Name: name, Owner: owner(0), TTLMilli: 1 << 60, Shared: true}, Run); !res.Done {
		t.Errorf("a reader can't renew at the limit: %+v", res)
	}
	if res := viewtest.Exec(t, v, &op.LockBreak{Name: name, AnyOwner: true}, Run); res.Int != int64(n) {
		t.Errorf("%d of %d put out", res.Int, n)
	}
}

// An invalid state, or a grant from the future, is ErrDamaged.
func TestDamagedStateIsFatal(t *testing.T) {
	hold := func(token, granted op.Timestamp, ttl int64) op.Hold {
		return op.Hold{Owner: []byte("o"), Token: token, Granted: granted, TTLMilli: ttl}
	}
	for what, s := range map[string]op.LockState{
		"nobody":        {Permits: 1},
		"two of one":    {Permits: 1, Holds: []op.Hold{hold(1, 1, 1), hold(2, 2, 1)}},
		"shared of one": {Shared: true, Permits: 1, Holds: []op.Hold{hold(1, 1, 1)}},
		"no permits":    {Holds: []op.Hold{hold(1, 1, 1)}},
		"no token":      {Permits: 1, Holds: []op.Hold{hold(0, 1, 1)}},
		"lease before":  {Permits: 1, Holds: []op.Hold{hold(2, 1, 1)}},
		"tokens fall":   {Permits: 2, Holds: []op.Hold{hold(2, 2, 1), hold(1, 1, 1)}},
		"no ttl":        {Permits: 1, Holds: []op.Hold{hold(1, 1, 0)}},
	} {
		if _, err := Decode(mvcc.Record{Type: op.TypeString, Value: op.AppendLock(nil, &s)}); err == nil {
			t.Errorf("%s: %+v is taken", what, s)
		}
	}
	v := viewtest.New()
	s := op.LockState{Permits: 1, Holds: []op.Hold{hold(5, 5, 1)}}
	if _, err := v.Put(op.Lock(name), mvcc.Record{Type: op.TypeString, Value: op.AppendLock(nil, &s)}); err != nil {
		t.Fatal(err)
	}
	v.Begin(4)
	if _, _, err := Run(v, &op.LockInfo{Name: name}); err == nil {
		t.Error("a grant from the future is taken")
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(op.AppendLock(nil, &op.LockState{Permits: 1, Holds: []op.Hold{{Owner: []byte("o"), Token: 1, Granted: 2, TTLMilli: 3}}}))
	f.Add(op.AppendLock(nil, &op.LockState{Shared: true, Holds: []op.Hold{{Owner: []byte("o"), Token: 1, Granted: 2, TTLMilli: 3}}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := Decode(mvcc.Record{Type: op.TypeString, Value: b})
		if err != nil {
			return
		}
		again, err := Decode(mvcc.Record{Type: op.TypeString, Value: s.encode()})
		if err != nil || !bytes.Equal(again.encode(), s.encode()) {
			t.Errorf("%x is %+v and then %+v, %v", b, s, again, err)
		}
	})
}
