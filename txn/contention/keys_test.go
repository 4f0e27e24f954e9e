package contention

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func keys(words string) [][]byte { return bytes.Fields([]byte(words)) }

func TestContentionEndsForEachKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k Keys
		expect := func(want string) {
			t.Helper()
			if got := string(bytes.Join(k.Among(keys("a b c")), []byte(" "))); got != want || k.Active() != (want != "") {
				t.Errorf("%q are contended, want %q; active: %v", got, want, k.Active())
			}
		}
		expect("")
		k.Add(keys("a b"))
		time.Sleep(Memory - 1)
		k.Add(keys("b"))
		expect("a b")
		time.Sleep(time.Nanosecond)
		expect("b")
		time.Sleep(Memory)
		expect("")
	})
}

func TestTopDecays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k Keys
		for i := range 8 {
			k.Add(keys(fmt.Sprint("hot once", i, " half", i%2)))
		}
		for _, want := range []string{"[{hot 8} {half0 4}]", "[{hot 4} {half0 2}]", "[{hot 2}]", "[]"} {
			if got := fmt.Sprint(k.Top(2)); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
			time.Sleep(halfLife)
		}
	})
}

func TestManyKeysDoNotDisplaceAHotOne(t *testing.T) {
	var k Keys
	for i := range 3 * bytesMax / 1024 {
		k.Add([][]byte{[]byte("hot"), fmt.Appendf(nil, "%1024d", i)})
	}
	if top := k.Top(1); k.bytes > bytesMax+2048 || len(top) != 1 || top[0].Key != "hot" {
		t.Errorf("the set has %d bytes, and its top is %v", k.bytes, top)
	}
}
