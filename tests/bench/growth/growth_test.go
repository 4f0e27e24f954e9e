package growth

import (
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/tidwall/redcon"

	"kahuna/tests/bench/system"
)

// serve starts a server that gives the same reply to every command, and returns an Env for it.
func serve(t *testing.T, reply string) *Env {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go redcon.Serve(listener, func(c redcon.Conn, _ redcon.Command) { c.WriteRaw([]byte(reply)) }, nil, nil)
	e := NewEnv(t.Context(), Target{System: system.Kahuna, Listen: []string{listener.Addr().String()}, Size: SizeMin, Dir: t.TempDir()})
	t.Cleanup(e.Close)
	return e
}

func runOnce(e *Env, j Job) (Result, error) {
	if err := e.Prepare(DataSet{}, j); err != nil {
		return Result{}, err
	}
	return e.Run(j)
}

func TestARunCountsItsUnitsOnlyIfTheResultIsRight(t *testing.T) {
	for _, c := range []struct {
		unit, reply string
		units       int // 0 if the run must fail
	}{
		{perKey, ":200\r\n", SizeMin},
		{perCall, ":200\r\n", 1},
		{perKey, ":199\r\n", 0},
		{perKey, ":201\r\n", 0},
		{perKey, "-ERR broken\r\n", 0},
	} {
		result, err := runOnce(serve(t, c.reply), each("size", c.unit, all, reply("DBSIZE")))
		if result.Units != c.units || (err != nil) != (c.units == 0) {
			t.Errorf("per %s, reply %q: got %d units and error %v, want %d units", c.unit, c.reply, result.Units, err, c.units)
		}
	}
}

func TestNoCommandJobPassesOnAServerThatDoesNothing(t *testing.T) {
	for _, reply := range []string{"-ERR broken\r\n", "$-1\r\n", "*0\r\n", ":0\r\n"} {
		e := serve(t, reply)
		for _, set := range DataSets {
			for _, j := range set.Jobs {
				group, _, _ := strings.Cut(j.Name, "-")
				needsProgram := slices.Contains([]string{"cli", "console", "client"}, group)
				if needsProgram || group == "pubsub" { // A subscriber would wait for its message.
					continue
				}
				if _, err := runOnce(e, j); err == nil {
					t.Errorf("%s passes although every reply is %q", j.Name, reply)
				}
			}
		}
	}
}

func TestNamesAreUnique(t *testing.T) {
	names := Names()
	slices.Sort(names)
	for i := 1; i < len(names); i++ {
		if names[i] == names[i-1] {
			t.Errorf("two jobs have the name %s", names[i])
		}
	}
}
