package workload

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/tidwall/redcon"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/resp"
)

// attemptTwice runs two transactions on a server that gives one command a fixed reply.
func attemptTwice(t *testing.T, name, reply string) (tally load.Tally, err error) {
	stored := "0"
	addr := serve(t, func(c redcon.Conn, cmd redcon.Command) {
		switch string(cmd.Args[0]) {
		case name:
			c.WriteRaw([]byte(reply + "\r\n"))
		case "GET":
			c.WriteBulkString(stored)
		case "SET":
			stored = string(cmd.Args[2])
			c.WriteString("OK")
		default:
			c.WriteInt(1)
		}
	})
	conn, err := resp.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	w := contention{clients: 1, counters: 1, perTxn: 1}.worker(conn, newRand(0), 0)
	defer w.Close()
	err = errors.Join(w.Do(&tally), w.Do(&tally))
	return tally, err
}

func TestPessimisticOutcomes(t *testing.T) {
	for _, c := range []struct {
		name, reply string
		count       func(*load.Tally)
	}{
		{"COMMIT", ":7", (*load.Tally).Right},
		{"COMMIT", "-CONFLICT changed", (*load.Tally).Conflict},
		{"GET", "-CONFLICT wounded", (*load.Tally).Conflict},
	} {
		var want load.Tally
		c.count(&want)
		c.count(&want)
		if got, err := attemptTwice(t, c.name, c.reply); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s answers %s: got %+v, %v; want %+v", c.name, c.reply, got, err, want)
		}
	}
}

func TestPessimisticFailsAtErrorsAndLostWrites(t *testing.T) {
	for _, c := range []struct{ name, reply, want string }{
		{"COMMIT", "-UNCERTAIN no reply", "UNCERTAIN"},
		{"SET", "+OK", "is 0 after this client committed 1"},
	} {
		if _, err := attemptTwice(t, c.name, c.reply); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s answers %s: got %v, want %q", c.name, c.reply, err, c.want)
		}
	}
}
