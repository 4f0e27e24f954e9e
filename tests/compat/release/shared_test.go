package release

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/tests/framework/wire"
)

// The transactions of sharedDatabase increment one counter for each of commitTags.
const (
	sharedDatabase     = "6"
	sharedClients      = 16
	sharedTransactions = 20 // of each client
)

// writeSharedCommits makes a second node send contended transactions to s, which stores a receipt for each message.
// The second node then leaves the cluster.
func writeSharedCommits(s *server) {
	t := s.t
	sender := start(t, t.TempDir(), "--node-name", "sender", "--join", s.Peer)
	var clients sync.WaitGroup
	for range sharedClients {
		clients.Go(func() {
			if err := incrementCounters(sender.Listen); err != nil {
				t.Error(err)
			}
		})
	}
	clients.Wait()
	s.must("NODE LEAVE sender")
	await(t, func() error {
		if info := s.must("INFO cluster").Text; !strings.Contains(info, "\nnodes:1\r") {
			return fmt.Errorf("the second node has not left: %s", info)
		}
		return nil
	})
	sender.Kill()
}

func incrementCounters(addr string) error {
	conn, err := wire.Dial(addr, time.Minute)
	if err != nil {
		return err
	}
	defer conn.Close()
	commands := [][]string{{"SELECT", sharedDatabase}}
	for range sharedTransactions {
		commands = append(commands, []string{"MULTI"})
		for _, tag := range commitTags {
			commands = append(commands, []string{"INCR", tag + "hot"})
		}
		commands = append(commands, []string{"EXEC"})
	}
	for _, command := range commands {
		if r, err := conn.Do(command...); err != nil || r.Err() != "" {
			return fmt.Errorf("%q returned %v, %v", command, r, err)
		}
	}
	return nil
}

// writeMovedLease stores a lease that has moved to the connection of s, and an altered sequence.
func writeMovedLease(s *server) {
	first, err := wire.Dial(s.Listen, time.Minute)
	if err != nil {
		s.t.Fatal(err)
	}
	defer first.Close()
	granter := &server{s.Server, s.t, first}
	granter.must("SELECT " + sharedDatabase)
	lease := granter.must("LEASE GRANT 2592000000 CONNECTION").Int
	granter.must(fmt.Sprint("KSET moved v LEASE ", lease))
	s.must("SELECT " + sharedDatabase)
	if s.must(fmt.Sprint("LEASE RENEW ", lease, " CONNECTION")).Int != 1 {
		s.t.Fatalf("lease %d has not moved", lease)
	}
	for _, command := range []string{
		fmt.Sprint("LOCK moved heidi 0 LEASE ", lease), "SEQNEXT altered", "SEQALTER altered STEP 5 MAX 1000", "SELECT 0",
	} {
		s.must(command)
	}
}

func TestRecordingHasReceiptAndMovedLease(t *testing.T) {
	const recorded = "testdata/1.3.0/"
	for _, name := range []string{"stopped.tgz", "killed.tgz"} {
		files, _ := filepath.Glob(filepath.Join(unpack(t, recorded+name), "*", "*"))
		if !slices.ContainsFunc(files, func(file string) bool {
			content, _ := os.ReadFile(file)
			return bytes.Contains(content, []byte("receipt:"))
		}) {
			t.Errorf("none of the %d files in %s has a receipt", len(files), name)
		}
	}
	counter := fmt.Sprintf(`$"%d"`, sharedClients*sharedTransactions)
	for _, name := range []string{"stored.txt", "restored.txt"} {
		transcript := strings.Join(readLines(t, recorded+name), "\n")
		for _, fact := range []string{counter, `GET moved => $"v"`, "LOCK moved other 60000 => nil"} {
			if !strings.Contains(transcript, fact) {
				t.Errorf("%s lacks %s", name, fact)
			}
		}
	}
}
