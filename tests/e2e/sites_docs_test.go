package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
	"kahuna/tests/framework/wire"
)

var sitesPage = filepath.Join(root, "docs/operations/sites.md")

// sites is a cluster whose nodes are named after their zones, such as east1. Its shell and connection use the last node.
type sites struct {
	t       *testing.T
	servers map[string]*framework.Server
	sh      *docrun.Shell
	conn    *wire.Conn
}

func startSites(t *testing.T, names ...string) *sites {
	s, mnt := &sites{t: t, servers: map[string]*framework.Server{}, sh: docrun.NewShell(t, program)}, t.TempDir()
	for i, name := range names {
		args := append([]string{"--node-name", name, "--zone", strings.TrimRight(name, "12")}, small...)
		if i > 0 {
			args = append(args, "--join", s.servers[names[0]].Peer)
		}
		s.servers[name] = start(t, framework.ServerConfig{Dir: filepath.Join(mnt, name), Args: args})
	}
	last := s.servers[names[len(names)-1]]
	s.conn, s.sh.Env, s.sh.Replace = connect(t, last.Listen), []string{"KAHUNA_ADDR=" + last.Listen}, []string{"/mnt", mnt}
	return s
}

func (s *sites) await(ok func() error) {
	s.t.Helper()
	limit := time.Now().Add(2 * time.Minute)
	for err := ok(); err != nil; err = ok() {
		if time.Now().After(limit) {
			s.t.Fatal(err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// awaitReply repeats a command until it returns no error, and returns the reply as text.
func (s *sites) awaitReply(command ...string) (text string) {
	s.t.Helper()
	s.await(func() error {
		reply := do(s.t, s.conn, command...)
		if text = reply.String(); reply.Err() != "" {
			return fmt.Errorf("%q returns %s", command, text)
		}
		return nil
	})
	return text
}

// awaitStatus waits until kahuna status prints a line and no move is in progress.
func (s *sites) awaitStatus(line string) {
	s.t.Helper()
	s.await(func() error {
		out, _ := s.sh.Try("kahuna status") // It fails unless the cluster is healthy.
		if !strings.Contains(out, strings.TrimSpace(line)+"\n") || !strings.Contains(out, "Operations in progress: none") {
			return fmt.Errorf("the status lacks %q:\n%s", line, out)
		}
		return nil
	})
}

func (s *sites) awaitLeader(name string) {
	s.t.Helper()
	s.await(func() error {
		type group struct{ Leader string }
		var status struct{ Partitions []group }
		if err := json.Unmarshal([]byte(do(s.t, s.conn, "CLUSTER", "STATUS").Text), &status); err != nil {
			return err
		}
		if !slices.Equal(status.Partitions, []group{{name}, {name}}) {
			return fmt.Errorf("the leaders are %v, want %s", status.Partitions, name)
		}
		return nil
	})
}

func TestDocumentedThreeSites(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	blocks, s := docrun.Blocks(t, sitesPage, "Three sites", 3), startSites(t, "east", "west", "north")
	if reply := do(t, s.conn, "CONFIG", "SET", "leader-zones", "east,,west"); !strings.Contains(reply.Err(), "zone 2 of the list") {
		t.Errorf("an empty zone gives %s", reply)
	}
	s.awaitReply(docrun.Commands(blocks[0])[0]...)
	expect(t, s.conn, `[$"leader-zones" $"east,west"]`, "CONFIG", "GET", "leader-zones")
	s.awaitStatus(blocks[1])
	s.awaitLeader("east")
	token := s.awaitReply("LOCK", "held", "me", "600000")

	s.awaitReply(docrun.Commands(blocks[2])[0]...)
	s.awaitLeader("west")
	s.servers["west"].Kill()
	s.awaitLeader("east")
	if got := s.awaitReply("LOCK", "held", "me", "600000"); got != token {
		t.Errorf("the token was %s and is %s", token, got)
	}
	s.awaitStatus("the cluster depends on zones east, north")
	s.await(func() error { // Unlike the status, INFO asks no other node, and shows the last poll.
		if info := do(t, s.conn, "INFO", "cluster").Text; !strings.Contains(info, "zone_tolerance:0\r\nzones_needed:east,north\r\n") {
			return fmt.Errorf("INFO has:\n%s", info)
		}
		return nil
	})
}

func TestDocumentedTwoSites(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	blocks, s := docrun.Blocks(t, sitesPage, "Two sites", 4), startSites(t, "east1", "east2", "west1", "west2")
	s.awaitReply(docrun.Commands(blocks[0])[0]...)
	s.awaitStatus(blocks[1])
	token, number := s.awaitReply("LOCK", "held", "me", "600000"), do(t, s.conn, "SEQNEXT", "orders").Int
	for _, server := range s.servers {
		server.Kill()
	}
	if out := s.sh.Run(blocks[2]); !strings.Contains(out, "all acknowledged writes") || strings.Contains(out, "warning") {
		t.Errorf("the report is:\n%s", out)
	}
	c := startDocumented(t, s.sh, blocks[3])
	expect(t, c, token, "LOCK", "held", "me", "600000")
	expect(t, c, fmt.Sprint(number+1000001), "SEQNEXT", "orders")
}

func TestDocumentedCopyOfASite(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	blocks, s := docrun.Blocks(t, sitesPage, "One site and a copy", 1), startSites(t, "east")
	s.sh.Run("kahuna backup latest.kahuna")
	s.awaitReply("LOCK", "late", "me", "600000")
	s.servers["east"].Kill()
	if out := s.sh.Run(blocks[0]); !strings.Contains(out, "warning: locks that the old cluster granted after") {
		t.Errorf("the output is:\n%s", out)
	}
	if reply := do(t, startDocumented(t, s.sh, "kahuna server --data-dir restored"), "LOCK", "late", "rival", "1000"); reply.Int == 0 {
		t.Errorf("a rival for the lock gets %s", reply)
	}
}
