package release

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The release writes firstWrites, makes a full backup, writes secondWrites and makes an incremental
// backup. The partitions are split in between, so that transactions span several of them.
var (
	firstWrites = []string{
		"KSET config one", "KSET config two", "SET gone soon", "SET expires v PXAT 3786912000000",
		"KSET norev a NOREV", "KSET norev b NOREV", "HSET hash b 1 a 2 c 3", "RPUSH list x y z",
		"INCRBY counter 41", "SETRANGE large 99999 !", "SET \xff\x00binary \x00\xfe",
		"LOCK exclusive alice 2592000000", "LOCK shared bob 2592000000 SHARED", "LOCK shared carol 2592000000 SHARED",
		"LOCK semaphore dave 2592000000 PERMITS 3", "LOCK released erin 60000", "UNLOCK released erin",
		"UNLOCK barred leo", // An UNLOCK without a hold raises a barrier.
		"SEQCREATE orders START 100 STEP 10", "SEQNEXT orders COUNT 3",
		"ACL SETUSER jobs on >secret +@read ~jobs:*",
	}
	secondWrites = []string{
		"KSET config three", "DEL gone", "HDEL hash a", "LPOP list", "INCR counter", "SEQNEXT orders",
		"MULTI", "SET {a}x 1", "SET {b}x 2", "SET {c}x 3", "SEQNEXT transfers", "EXEC",
		"BEGIN", "INCR {a}x", "INCR {b}x", "COMMIT", "UNLOCK barred mia",
	}
)

// TestStoredData opens data directories and backups that the release wrote.
func TestStoredData(t *testing.T) { eachRelease(t, testStoredData) }

func testStoredData(t *testing.T, recorded string) {
	if *record != "" {
		recordStoredData(t, recorded)
	}
	for _, name := range []string{"stopped", "killed"} {
		t.Run(name, func(t *testing.T) {
			dir := unpack(t, recorded+name+".tgz")
			s := start(t, dir)
			checkStoredData(s, recorded+"stored.txt", false)
			s.Kill()
			if got := start(t, dir).must("GET config").Text; got != "four" {
				t.Errorf("after a restart, config is %q", got)
			}
		})
	}
	t.Run("backups", func(t *testing.T) {
		files, dir := unpack(t, recorded+"backups.tgz"), filepath.Join(t.TempDir(), "data")
		if code, _ := run(t, "restore", filepath.Join(files, "full"), filepath.Join(files, "incremental"), "--data-dir", dir, "--sequence-skip", "0"); code != 0 {
			t.Fatalf("restore exited with %d", code)
		}
		checkStoredData(start(t, dir), recorded+"restored.txt", true)
	})
}

// checkStoredData compares the stored state with the recorded one, and then writes on top of it.
// A backup has no history, so a restored node is compared with its own transcript.
func checkStoredData(s *server, transcript string, restored bool) {
	t := s.t
	for _, diff := range replay(s, transcript, restored, restored && *record != "") {
		t.Error(diff)
	}
	token := s.must("LOCK exclusive alice 60000").Int
	for _, step := range [][2]string{
		{"LOCK exclusive bob 60000", "nil"}, {"UNLOCK exclusive alice", ":1"},
		{"KSET config four IFREV 3", ":4"}, {"SEQNEXT orders", ":140"}, {"HSET hash d 4", ":1"},
		{"RPUSH list w", ":3"}, {"INCR {b}x", ":4"},
	} {
		if got := format(s.must(step[0]), false); got != step[1] {
			t.Errorf("%s: got %s, want %s", step[0], got, step[1])
		}
	}
	if next := s.must("LOCK exclusive bob 60000").Int; next <= token {
		t.Errorf("fencing token %d follows %d", next, token)
	}
	// Negative control: the comparison notices the writes above.
	if diffs := strings.Join(replay(s, transcript, restored, false), "\n"); !strings.Contains(diffs, "four") {
		t.Errorf("the comparison missed a changed value: %s", diffs)
	}
}

// writeOtherDatabase stores, in database 3, what release 1.1.0 added.
func writeOtherDatabase(s *server) {
	var elements, pairs string
	for i := range 1000 {
		elements += fmt.Sprint(" ", i)
		pairs += fmt.Sprintf(" %d value-%[1]d", i)
	}
	s.must("SELECT 3")
	lease := s.must("LEASE GRANT 2592000000").Int
	for _, command := range []string{
		"SADD set b a", "ZADD sorted 2 b 1.5 a", "SADD large-set" + elements, "ZADD large-sorted" + pairs,
		"RPUSH large-list" + pairs, "HSET large-hash" + pairs,
		fmt.Sprint("KSET leased v LEASE ", lease), fmt.Sprint("LOCK leased frank 0 LEASE ", lease),
	} {
		s.must(command)
	}
	for i := range 150 {
		s.must(fmt.Sprintf("LOCK crowded %040d 2592000000 SHARED", i))
	}
	s.must("SELECT 0")
}

// filedValue is a replaced version that the release has moved to a history file.
const filedValue = "Zq7#xV2!mK9@pW4$"

// writeStreams stores, in database 4, what release 1.2.0 added.
func writeStreams(s *server) {
	s.must("SELECT 4")
	for _, command := range []string{
		"XADD events 1-1 kind a", "XADD events 2-1 kind b", "XADD events 3-1 kind c", "XADD events 4-1 kind d", "XDEL events 4-1",
		"XGROUP CREATE events workers 0", "XREADGROUP GROUP workers w1 COUNT 2 STREAMS events >", "XACK events workers 1-1",
		"SETBIT bits 77 1", "SET far v EXAT 10413792000", "LOCK broken grace 60000", "LOCKBREAK broken",
		"SET filed " + filedValue, "SET filed current",
	} {
		s.must(command)
	}
	s.must("MULTI")
	for i := 1; i <= 1000; i++ {
		s.must(fmt.Sprintf("XADD large-stream %d-0 field value-%[1]d", i))
	}
	s.must("EXEC")
	s.must("SELECT 0")
}

// TestRecordingHasHistoryFilesAndStreams keeps a new recording from covering less than it should.
func TestRecordingHasHistoryFilesAndStreams(t *testing.T) {
	const recorded = "testdata/1.2.0/"
	for _, name := range []string{"stopped.tgz", "killed.tgz"} {
		files, _ := filepath.Glob(filepath.Join(unpack(t, recorded+name), "store", "*.hist"))
		if !slices.ContainsFunc(files, func(file string) bool {
			content, _ := os.ReadFile(file)
			return bytes.Contains(content, []byte(filedValue))
		}) {
			t.Errorf("none of the %d history files in %s has the replaced value", len(files), name)
		}
	}
	streams := []string{"XLEN large-stream => :1000", `XPENDING events workers => *[:1 $"2-1"`}
	for name, facts := range map[string][]string{"stored.txt": append(streams, filedValue), "restored.txt": streams} {
		transcript := strings.Join(readLines(t, recorded+name), "\n")
		for _, fact := range facts {
			if !strings.Contains(transcript, fact) {
				t.Errorf("%s lacks %s", name, fact)
			}
		}
	}
}

// recordStoredData repeats the recording until the kill has left both kinds of unresolved commits.
func recordStoredData(t *testing.T, recorded string) {
	for range 200 {
		recordKilled(t, recorded)
		if complete, incomplete := unresolvedCommits(t, recorded+"killed.tgz"); len(complete) > 0 && len(incomplete) > 0 {
			break
		}
	}
	dir := unpack(t, recorded+"killed.tgz")
	if code, err := start(t, dir).Stop(); code != 0 || err != nil {
		t.Fatalf("shutdown: exit code %d, %v", code, err)
	}
	pack(t, dir, recorded+"stopped.tgz")
}

// recordKilled records the backups, stored.txt and the directory of a killed node.
func recordKilled(t *testing.T, recorded string) {
	dir, backups := t.TempDir(), t.TempDir()
	s := start(t, dir, "--partitions", "2", "--sentinel-listen", "127.0.0.1:0")
	for _, command := range firstWrites {
		s.must(command)
	}
	writeOtherDatabase(s)
	writeStreams(s)
	writeSharedCommits(s)
	writeMovedLease(s)
	writeAdoptedLease(s)
	s.must("ACL SETLIMIT jobs CLIENTS 7")
	s.must("CONFIG SET leader-zones east,west")
	s.must("CONFIG SET notify-keyspace-events Ex")
	s.must("SCRIPT LOAD return(7)")
	id := s.must("BACKUP TO " + filepath.Join(backups, "full")).Int
	s.must("PARTITION SPLIT 1")
	s.must("SAVE") // a checkpoint, so that the killed directory has both tables and a log to replay
	for _, command := range secondWrites {
		s.must(command)
	}
	writeInteractive(s)
	writeAsserted(s)
	s.must(fmt.Sprint("BACKUP TO ", filepath.Join(backups, "incremental"), " SINCE ", id))
	replay(s, recorded+"stored.txt", false, true)
	pack(t, backups, recorded+"backups.tgz")
	killDuringCommits(s)
	pack(t, dir, recorded+"killed.tgz")
}
