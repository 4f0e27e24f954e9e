package lua

import (
	"errors"
	"maps"
	"math"
	"math/big"
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"
)

// stepLimit is a Meter that allows a number of steps and any amount of memory.
type stepLimit int

var errSteps = errors.New("too many steps")

func (l *stepLimit) Spend(steps int) error {
	*l -= stepLimit(steps)
	if *l < 0 {
		return errSteps
	}
	return nil
}

func (*stepLimit) Allocate(int) error { return nil }

// A table behaves like a map while its keys move between the array and the entries. A traversal
// that removes keys visits each key once, and the length is always a border.
func TestTableLikeMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	limit := stepLimit(math.MaxInt)
	err := NewState().Run(&limit, func(th *Thread) {
		for range 200 {
			table, want := NewTable(th), map[Value]Value{}
			keys, removals := 1+random.IntN(100), random.Float64()
			for i := range 500 {
				n := random.IntN(keys)
				key := []Value{Number(n), Number(n), Number(n), Number(n) / 2, String(strconv.Itoa(n))}[random.IntN(5)]
				want[key] = Number(i)
				if random.Float64() < removals {
					delete(want, key)
				}
				table.Set(th, key, want[key])
				if n := table.Len(); n > 0 && want[Number(n)] == nil || want[Number(n+1)] != nil {
					t.Fatalf("length %d is no border of %v", n, want)
				}
			}
			if got := maps.Collect(table.All()); !maps.Equal(got, want) {
				t.Fatalf("the table holds %v, want %v", got, want)
			}
			for key, value := table.Next(th, nil); key != nil; key, value = table.Next(th, key) {
				if value != want[key] || table.Get(key) != value {
					t.Fatalf("key %v has the value %v, want %v", key, value, want[key])
				}
				table.Set(th, key, nil)
				delete(want, key)
			}
			if len(want) > 0 {
				t.Fatalf("the traversal missed %v", want)
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestPowersAreCorrectlyRounded(t *testing.T) {
	for n := -300; n <= 300; n++ {
		want, _ := strconv.ParseFloat("1e"+strconv.Itoa(n), 64)
		if got := Pow(10, float64(n)); got != want {
			t.Errorf("10^%d = %v", n, got)
		}
		if got := Log10(want); got != float64(n) {
			t.Errorf("log10(%v) = %v", want, got)
		}
	}
	random := rand.New(rand.NewPCG(1, 1))
	for range 1000 {
		x, n := 0.5+random.Float64(), 1+random.IntN(200)
		exact := big.NewFloat(1).SetPrec(1000)
		for range n {
			exact.Mul(exact, big.NewFloat(x))
		}
		if want, _ := exact.Float64(); Pow(x, float64(n)) != want {
			t.Errorf("%v^%d = %v, want %v", x, n, Pow(x, float64(n)), want)
		}
		if got := Pow(x, 0.5); got != math.Sqrt(x) {
			t.Errorf("%v^0.5 = %v, want %v", x, got, math.Sqrt(x))
		}
	}
}

// A run ends the goroutines of its suspended coroutines, also if it is aborted. synctest fails the
// test if one remains.
func TestRunEndsCoroutines(t *testing.T) {
	for source, want := range map[string]error{
		"start(function() start(function() yield() end) yield() end)":                nil,
		"start(function() yield() end) start(function() while true do end end)":      errSteps,
		"start(function() start(function() yield() end) end) repeat until not start": errSteps,
	} {
		synctest.Test(t, func(t *testing.T) {
			proto, err := Compile("local start, yield = ... "+source, "test")
			if err != nil {
				t.Fatal(err)
			}
			start := NewFunction(func(th *Thread) int {
				if failure := th.Resume(NewCoroutine(th, th.Arg(1).(*Function)), 0); failure != nil {
					th.Raise(failure.Value)
				}
				return 0
			})
			limit := stepLimit(10_000)
			err = NewState().Run(&limit, func(th *Thread) { th.Apply(Load(proto, 0), start, NewFunction(Yield)) })
			if err != want {
				t.Errorf("%s: %v, want %v", source, err, want)
			}
		})
	}
}
