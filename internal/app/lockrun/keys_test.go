package lockrun

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"kahuna/client"
)

// keyServer has lease 7, to which only the key "own" is attached. It records the commands that concern the keys.
type keyServer struct {
	mu sync.Mutex
	// replies replaces the reply to a command with the given first word.
	replies  map[string]string
	commands []string
}

func (s *keyServer) serve(c net.Conn) {
	defer c.Close()
	in := bufio.NewReader(c)
	for {
		var count, length int
		if _, err := fmt.Fscanf(in, "*%d\r\n", &count); err != nil {
			return
		}
		args := make([]string, count)
		for i := range args {
			fmt.Fscanf(in, "$%d\r\n%s\r\n", &length, &args[i])
		}
		io.WriteString(c, s.reply(args)+"\r\n")
	}
}

func (s *keyServer) reply(args []string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	command := strings.Join(args, " ")
	if slices.Contains([]string{"BEGIN", "KGET", "KSET", "KDEL", "COMMIT", "ROLLBACK"}, args[0]) {
		s.commands = append(s.commands, strings.Join(args[:min(2, len(args))], " "))
	}
	switch {
	case s.replies[args[0]] != "":
		return s.replies[args[0]]
	case command == "LEASE ADOPT 7":
		return "*4\r\n+holder\r\n:9\r\n+ttl-ms\r\n:30000"
	case args[0] == "LEASE" && command != "LEASE RENEW 7 HOLDER 9":
		return "-ERR lease 7 has another holder"
	case command == "KGET own META":
		return "*2\r\n+lease\r\n:7"
	case command == "KGET moved META":
		return "*2\r\n+lease\r\n:8"
	case args[0] == "KGET":
		return "$-1"
	}
	return ":1"
}

// withKeys calls do with keys on a keyServer, and returns the commands and the error.
func withKeys(t *testing.T, replies map[string]string, do func(context.Context, leasedKeys) error) (commands string, err error) {
	synctest.Test(t, func(t *testing.T) {
		var s keyServer
		var serving sync.WaitGroup
		defer serving.Wait()
		pool := client.NewPool(client.Options{Addrs: []string{"fake"}, Dial: func(context.Context, string, string) (net.Conn, error) {
			ours, theirs := net.Pipe()
			serving.Go(func() { s.serve(theirs) })
			return ours, nil
		}})
		defer pool.Close()
		lease, adoptErr := pool.Adopt(t.Context(), 7)
		if adoptErr != nil {
			t.Fatal(adoptErr)
		}
		s.mu.Lock()
		s.replies = replies
		s.mu.Unlock()
		err = do(t.Context(), leasedKeys{lease, pool, []Key{{"own", "v"}, {"moved", "v"}, {"absent", "v"}}})
		commands = strings.Join(s.commands, ", ")
	})
	return commands, err
}

func TestLeasedKeys(t *testing.T) {
	const (
		reads   = "BEGIN, KGET own, KGET moved, KGET absent, "
		writes  = "KSET own, KSET moved, KSET absent, "
		removal = reads + "KDEL own, COMMIT"
	)
	prepare := func(ctx context.Context, k leasedKeys) error { return k.prepare(ctx) }
	update := func(change keyChange) func(context.Context, leasedKeys) error {
		return func(ctx context.Context, k leasedKeys) error {
			return k.update(ctx, func() keyChange { return change })
		}
	}
	write, remove := update(writeKeys), update(removeKeys)
	succeeded := func(err error) bool { return err == nil }
	lost := func(err error) bool { return errors.Is(err, client.ErrLost) }
	refused := func(err error) bool { return fmt.Sprint(err) == "NOPERM no" }
	for name, x := range map[string]struct {
		do      func(context.Context, leasedKeys) error
		replies map[string]string
		want    string
		matches func(error) bool
	}{
		"write":           {write, nil, reads + writes + "COMMIT", succeeded},
		"repair":          {update(writeMissingKeys), nil, reads + "KSET absent, COMMIT", succeeded},
		"removal":         {remove, nil, removal, succeeded},
		"start":           {prepare, nil, "BEGIN, " + writes + "ROLLBACK, " + removal, succeeded},
		"refused start":   {prepare, map[string]string{"KSET": "-NOPERM no"}, "BEGIN, KSET own, ROLLBACK", refused},
		"adopted lease":   {remove, map[string]string{"LEASE": "-ERR lease 7 has another holder"}, "BEGIN, ROLLBACK", lost},
		"ended lease":     {remove, map[string]string{"LEASE": ":0"}, "BEGIN, ROLLBACK", lost},
		"unknown renewal": {write, map[string]string{"LEASE": "-UNCERTAIN no reply"}, "BEGIN, ROLLBACK", client.Unchanged},
	} {
		if got, err := withKeys(t, x.replies, x.do); got != x.want || !x.matches(err) {
			t.Errorf("%s: sent %s, want %s; error %v", name, got, x.want, err)
		}
	}
}
