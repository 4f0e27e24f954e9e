package importer

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// failFor makes the source reply with an error for a time, from the nth command with a name.
func failFor(s *fakeServer, command string, nth int, length time.Duration, reply string) {
	s.at(command, nth, func() string {
		end := time.Now().Add(length)
		s.fault = func([]string) string {
			if time.Now().Before(end) {
				return reply
			}
			return noFault
		}
		return reply
	})
}

// denyInfo makes the source refuse INFO, in addition to its other faults.
func denyInfo(s *fakeServer) {
	others := s.fault
	s.fault = func(args []string) string {
		if args[0] == "INFO" {
			return "-NOPERM no INFO\r\n"
		}
		return others(args)
	}
}

// on replaces the reply to every command that starts with some words.
func on(s *fakeServer, words, reply string) {
	s.fault = func(args []string) string {
		if strings.HasPrefix(strings.Join(args, " ")+" ", words+" ") {
			return reply
		}
		return noFault
	}
}

// inScan changes a server between two pages of a scan, and leaves its connections open.
func inScan(s *fakeServer, change func()) {
	s.at("SCAN", 2, func() string {
		change()
		return noFault
	})
}

// counted returns the lines of INFO commandstats after a scan and one other command.
func counted(command string) string {
	return "cmdstat_scan:calls=1\r\ncmdstat_" + command + ":calls=1,usec=9\r\n"
}

func TestImportOutlastsFaults(t *testing.T) {
	for name, test := range map[string]struct {
		prepare  func(from, to *fakeServer)
		restarts int
	}{
		"no fault":          {func(_, _ *fakeServer) {}, 0},
		"restart in a scan": {func(s, _ *fakeServer) { s.at("SCAN", 2, func() string { return s.restart(20 * time.Second) }) }, 1},
		"restart in a list": {func(s, _ *fakeServer) { s.at("LRANGE", 2, func() string { return s.restart(0) }) }, 1},
		"broken connection": {func(s, _ *fakeServer) { s.at("SCAN", 2, func() string { return hangUp }) }, 0},
		"restart without INFO": {func(s, _ *fakeServer) {
			s.at("SCAN", 2, func() string { return s.restart(0) })
			denyInfo(s)
		}, 1},
		"failover behind a proxy":  {func(s, _ *fakeServer) { inScan(s, func() { s.runID++ }) }, 1},
		"new master of the source": {func(s, _ *fakeServer) { inScan(s, func() { s.info = "master_replid:new\r\n" }) }, 1},
		"SWAPDB":                   {func(s, _ *fakeServer) { inScan(s, func() { s.info = counted("swapdb") }) }, 1},
		"FLUSHDB of another":       {func(s, _ *fakeServer) { inScan(s, func() { s.info = counted("flushdb") }) }, 0},
		"change while the watch is lost": {func(s, _ *fakeServer) {
			s.at("LRANGE", 2, func() string {
				s.lists["list"] = s.lists["list"][1:]
				return hangUp
			})
		}, 0},
		"change while the server is busy": {func(s, _ *fakeServer) {
			s.at("EXEC", 1, func() string {
				s.lists["list"] = s.lists["list"][1:]
				return "-EXECABORT Transaction discarded because of: BUSY\r\n"
			})
		}, 0},
		"BUSY in a list":     {func(s, _ *fakeServer) { failFor(s, "LRANGE", 2, 30*time.Second, "-BUSY script\r\n") }, 0},
		"BUSY at the start":  {func(s, _ *fakeServer) { failFor(s, "INFO", 1, 30*time.Second, "-BUSY script\r\n") }, 0},
		"LOADING":            {func(s, _ *fakeServer) { failFor(s, "TYPE", 6, 30*time.Second, "-LOADING wait\r\n") }, 0},
		"loading, says INFO": {func(s, _ *fakeServer) { failFor(s, "INFO", 1, 30*time.Second, bulk("loading:1\r\n")) }, 0},
		"push applied twice": {func(_, s *fakeServer) {
			s.at("RPUSH", 2, func() string {
				s.lists["list"] = append(s.lists["list"], "applied")
				return hangUp
			})
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				from, to := newFake(1, 20), newFake(100, 0)
				from.addList("list")
				test.prepare(from, to)
				r := fakeNetwork{"source:1": from, "target:1": to}.run(t, Options{OneDatabase: true})
				if copied, skipped := r.Counts(); r.err != nil || copied != 21 || skipped != 0 || r.restarts != test.restarts {
					t.Errorf("copied %d, skipped %d, restarted %d times: %v", copied, skipped, r.restarts, r.err)
				}
				if !maps.Equal(to.strings, from.strings) || !slices.Equal(to.lists["list"], from.lists["list"]) {
					t.Errorf("the target has %v and %v", to.strings, to.lists)
				}
			})
		})
	}
}

func TestImportFails(t *testing.T) {
	const linkDown = "role:slave\r\nmaster_link_status:down\r\n"
	for want, prepare := range map[string]func(from, to *fakeServer){
		"import from its master 10.0.0.1:6379": func(s, _ *fakeServer) {
			s.info = "server_mode:sentinel\r\nmaster0:name=m,status=ok,address=10.0.0.1:6379,slaves=0\r\n"
		},
		"not connected to its master": func(s, _ *fakeServer) { s.info = linkDown },
		"so it may lack keys":         func(s, _ *fakeServer) { inScan(s, func() { s.info = linkDown }) },
		"is a Kahuna server":          func(s, _ *fakeServer) { s.info = "kahuna_version:1.10.0\r\n" },
		"kahuna kv export": func(s, _ *fakeServer) {
			on(s, "HELLO 2 REPLYTIME", bulks("cluster-state", "ok"))
			denyInfo(s)
		},
		"only INFO shows": func(s, _ *fakeServer) {
			on(s, "HELLO", bulks("role", "replica"))
			denyInfo(s)
		},
		"has 1 keys, but had 21": func(s, _ *fakeServer) {
			s.at("SCAN", 2, func() string {
				clear(s.strings)
				return s.restart(0)
			})
		},
		"has 0 keys, but had 21": func(s, _ *fakeServer) {
			inScan(s, func() { s.strings, s.lists = nil, nil })
		},
		"has 20 keys, but had 21": func(s, _ *fakeServer) {
			inScan(s, func() { s.lists, s.info = nil, counted("flushdb") })
		},
		"connection refused":      func(s, _ *fakeServer) { s.at("SCAN", 2, func() string { return s.restart(time.Hour) }) },
		"source: BUSY":            func(s, _ *fakeServer) { on(s, "LRANGE", "-BUSY script\r\n") },
		"giving up after 5":       func(s, _ *fakeServer) { on(s, "GET key3", "-MOVED 1 other:1\r\n") },
		"target: NOPERM":          func(_, s *fakeServer) { on(s, "SET", "-NOPERM no SET\r\n") },
		"the source replied: ERR": func(s, _ *fakeServer) { on(s, "GET key3", "-ERR broken\r\n") },
		"replied: NOPERM":         func(s, _ *fakeServer) { on(s, "TYPE list", "-NOPERM not this key\r\n") },
		"the target replied: OOM": func(_, s *fakeServer) { on(s, "RPUSH list 64", "-OOM full\r\n") },
		"has evicted 3 keys": func(s, _ *fakeServer) {
			s.info = "evicted_keys:7\r\n"
			inScan(s, func() { s.info = "evicted_keys:10\r\n" })
		},
		"has evicted 2 keys": func(s, _ *fakeServer) { // after CONFIG RESETSTAT
			s.info = "evicted_keys:7\r\n"
			inScan(s, func() { s.info = "evicted_keys:2\r\n" })
		},
		"has evicted 1 keys": func(s, _ *fakeServer) { // before the import starts again
			s.info = "evicted_keys:0\r\n"
			s.at("GET", 1, func() string {
				s.info = "evicted_keys:1\r\n"
				return "-MOVED 1 other:1\r\n"
			})
		},
		"only 1000 bytes free": func(s, _ *fakeServer) { s.info = nearlyFull },
		"missing or inexact":   func(s, _ *fakeServer) { on(s, "EXEC", "*-1\r\n") },
	} {
		t.Run(want, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				from, to := newFake(1, 20), newFake(100, 0)
				from.addList("list")
				prepare(from, to)
				r := fakeNetwork{"source:1": from, "target:1": to}.run(t, Options{OneDatabase: true})
				if got := fmt.Sprint(r.err, slices.Collect(maps.Keys(r.Skipped))); r.err == nil || !strings.Contains(got, want) {
					t.Errorf("got %s", got)
				}
				if n := len(to.lists["list"]); errors.Is(r.err, ErrIncomplete) && (r.Failed != 1 || n != 0 && n != 200) {
					t.Errorf("%d keys failed, and the target has %d elements of the list", r.Failed, n)
				}
			})
		})
	}
}

const nearlyFull = "maxmemory:9001000\r\nused_memory:9000000\r\nmaxmemory_policy:allkeys-lru\r\n"

func TestEvictionEndsTheImportAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := newFake(1, 0), newFake(100, 0)
		from.addList("list")
		from.info = "evicted_keys:0\r\n"
		to.at("RPUSH", 1, func() string {
			from.mu.Lock()
			from.info = "evicted_keys:1\r\n"
			from.mu.Unlock()
			time.Sleep(memoryInterval)
			return noFault
		})
		if r := (fakeNetwork{"source:1": from, "target:1": to}).run(t, Options{}); !errors.Is(r.err, ErrEviction) || len(to.lists) > 0 {
			t.Errorf("%v; the target has %d elements", r.err, len(to.lists["list"]))
		}
	})
}

func TestWarningsAboutLostKeys(t *testing.T) {
	for warning, prepare := range map[string]func(*fakeServer, *Options){
		warningEvicted: func(s *fakeServer, o *Options) {
			o.AllowEvictions = true
			s.info = nearlyFull + "evicted_keys:5\r\n"
			inScan(s, func() { s.info = nearlyFull + "evicted_keys:6\r\n" })
		},
		warningShrunk: func(s *fakeServer, _ *Options) {
			inScan(s, func() { delete(s.strings, "key9") })
			denyInfo(s)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			from, o := newFake(1, 20), Options{OneDatabase: true}
			prepare(from, &o)
			r := fakeNetwork{"source:1": from, "target:1": newFake(100, 0)}.run(t, o)
			if got := r.Warnings[warning]; r.err != nil || got == nil || got.Count != 1 {
				t.Errorf("%s: %v, %v", warning, got, r.err)
			}
		})
	}
}

func TestReport(t *testing.T) {
	for _, field := range []string{"subexpiry", "keys_with_volatile_items"} {
		synctest.Test(t, func(t *testing.T) {
			from := newFake(1, 3)
			from.strings[""] = "no name"
			from.info = "role:slave\r\nmaster_link_status:up\r\nnumber_of_libraries:2\r\ndb0:keys=4,expires=0," + field + "=3\r\ndb16:keys=7\r\n"
			on(from, "TYPE key0", "+module\r\n")
			r := fakeNetwork{"source:1": from, "target:1": newFake(100, 0)}.run(t, Options{})
			if copied, skipped := r.Counts(); !errors.Is(r.err, ErrIncomplete) || copied != 2 || skipped != 9 || r.Failed != 7 {
				t.Errorf("copied %d, skipped %d, %d failed: %v", copied, skipped, r.Failed, r.err)
			}
			if len(r.Warnings) != 2 || r.Warnings[warningFieldExpiry].Count != 3 || r.Warnings[warningFunctions].Count != 2 {
				t.Errorf("the warnings are %v", r.Warnings)
			}
		})
	}
}

// fakeCluster returns a network whose source is the first of two masters, which announce themselves
// as Valkey does. slots returns the slots of a master.
func fakeCluster(slots func(master int) string) fakeNetwork {
	n := fakeNetwork{"target:1": newFake(100, 0)}
	for i, addr := range []string{"source:1", "source:2"} {
		s := newFake(i, 0)
		s.info, s.strings[addr] = "server_mode:cluster\r\n", "value"
		s.fault = func(args []string) string {
			switch strings.Join(args, " ") {
			case "CLUSTER SLOTS":
				return array(array(integer(0), integer(0), array(bulk(""), integer(1))),
					array(integer(1), integer(16383), array(bulk("source"), integer(2))))
			case "CLUSTER NODES":
				return bulk("a x:1@2 master - 0 0 1 connected 5\nb x:2@3 myself,master - 0 0 2 connected " + slots(i) + "\n")
			}
			return noFault
		}
		n[addr] = s
	}
	return n
}

func TestClusterChanges(t *testing.T) {
	for name, test := range map[string]struct {
		before, after [2]string // A pass asks each master twice.
		restarts      int
		err           string
	}{
		"stable":     {[2]string{"0", "1-16383"}, [2]string{"0", "1-16383"}, 0, "<nil>"},
		"moved":      {[2]string{"0", "1-16383"}, [2]string{"0 16383", "1-16382"}, 1, "<nil>"},
		"migrating":  {[2]string{"0", "1-16383"}, [2]string{"0 [1-<-b]", "1-16383"}, passesMax - 1, "a slot is migrating"},
		"unassigned": {[2]string{"0", "2-16383"}, [2]string{"0", "2-16383"}, passesMax - 1, "16383 slots instead of 16384"},
	} {
		synctest.Test(t, func(t *testing.T) {
			asked := 0
			n := fakeCluster(func(master int) string {
				asked++
				if asked <= 2 {
					return test.before[master]
				}
				return test.after[master]
			})
			r := n.run(t, Options{})
			if got := n["target:1"].strings; r.restarts != test.restarts || !strings.Contains(fmt.Sprint(r.err), test.err) || r.err == nil && len(got) != 2 {
				t.Errorf("%s: %v after %d restarts; the target has %v", name, r.err, r.restarts, got)
			}
		})
	}
}

func TestOneShard(t *testing.T) {
	for name, test := range map[string]struct {
		before, after   string
		restarts, slots int
	}{
		"stable":    {"0-9", "0-9", 0, 10},
		"moved":     {"0-9", "0-8", 1, 9},
		"importing": {"0-9 [10-<-a]", "0-9 [10-<-a]", passesMax - 1, 0},
		"migrating": {"0-9", "0-9 [9->-a]", passesMax - 1, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var n fakeNetwork
			n = fakeCluster(func(int) string {
				if n.stringsAt("target:1") == 0 {
					return test.before
				}
				return test.after
			})
			r := n.run(t, Options{OneShard: true})
			if r.restarts != test.restarts || r.Slots != test.slots || (r.err == nil) != (test.slots > 0) || r.err == nil && n.stringsAt("target:1") != 1 {
				t.Errorf("%s: %v after %d restarts, %+v", name, r.err, r.restarts, r.Report)
			}
		})
	}
}

func TestOneShardWithoutClusterCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := fakeCluster(nil)
		on(n["source:1"], "CLUSTER", "-NOPERM no CLUSTER\r\n")
		if r := n.run(t, Options{OneShard: true}); r.err != nil || !r.ClusterNode || r.Warnings[warningSlots] == nil || n.stringsAt("target:1") != 1 {
			t.Errorf("%v, %+v", r.err, r.Report)
		}
	})
}

func TestSkippedKeyFailsTheImport(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*fakeServer)
		lost    bool
	}{
		"another type":      {func(s *fakeServer) { on(s, "TYPE key0", "+module\r\n") }, true},
		"an empty name":     {func(s *fakeServer) { s.strings[""] = "no name" }, true},
		"fields expire":     {func(s *fakeServer) { s.info = "db0:keys=3,expires=0,subexpiry=1\r\n" }, true},
		"deleted meanwhile": {func(s *fakeServer) { on(s, "TYPE key0", "+none\r\n") }, false},
	} {
		for _, allowed := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				from := newFake(1, 3)
				c.prepare(from)
				r := fakeNetwork{"source:1": from, "target:1": newFake(100, 0)}.run(t, Options{AllowSkipped: allowed})
				if fails := c.lost && !allowed; errors.Is(r.err, ErrIncomplete) != fails || !fails && r.err != nil {
					t.Errorf("%s, allowed %t: %v", name, allowed, r.err)
				}
			})
		}
	}
}
