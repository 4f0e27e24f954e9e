package daemon

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// configWith loads the settings in pairs of key and value.
func configWith(t *testing.T, pairs ...string) *config.Config {
	t.Helper()
	environ := []string{"KAHUNA_LOG_SEGMENT_BYTES=8MiB"}
	for i := 0; i < len(pairs); i += 2 {
		environ = append(environ, config.EnvName(pairs[i])+"="+pairs[i+1])
	}
	cfg, err := config.Load(config.Sources{Flag: func(string) (string, bool) { return "", false }, Environ: environ, ReadFile: os.ReadFile})
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// startWith starts or restarts node i with other settings, and lets the cluster learn of them.
func (s *simulated) startWith(i int, pairs ...string) {
	s.t.Helper()
	if s.servers[i] != nil {
		s.stop(i)
	}
	s.cfg = configWith(s.t, pairs...)
	s.start(i)
	s.WaitReady(i)
	s.WaitPlaced()
	time.Sleep(3 * time.Second)
}

// reply returns the reply of node i to the last of some commands on a new connection.
func (s *simulated) reply(i int, lines ...string) string {
	c := s.dial(i)
	defer c.Close()
	return plain(c.try(lines...)[len(lines)-1])
}

func (s *simulated) expect(i int, want string, lines ...string) {
	s.t.Helper()
	if got := s.reply(i, lines...); !strings.Contains(got, want) {
		s.t.Errorf("node %d: %q returned %q, want %q", i, lines, got, want)
	}
}

// expectStatus checks the verdict of node i, and that its reason and warnings contain want. An empty
// want stands for no warnings.
func (s *simulated) expectStatus(i int, verdict health.Verdict, want string) {
	s.t.Helper()
	r := s.servers[i].health.Report(s.t.Context(), false)
	if got := fmt.Sprint(r.Reason, r.Warnings); r.Verdict != verdict || !strings.Contains(got, want) || want == "" && len(r.Warnings) > 0 {
		s.t.Errorf("node %d is %s: %s; want %s and %q", i, r.Verdict, got, verdict, want)
	}
}

// consoleStatus returns the HTTP status of the console's first page, for a local request to node i.
func (s *simulated) consoleStatus(i int) int {
	request, response := httptest.NewRequest("GET", "http://localhost/ui/", nil), httptest.NewRecorder()
	request.RemoteAddr = "127.0.0.1:1"
	s.servers[i].Console().ServeHTTP(response, request)
	return response.Code
}

func TestNodeWithoutPasswordServesNobody(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pass word")
	if err := os.WriteFile(file, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	simulate(t, configWith(t, "requirepass-file", file), 2, func(s *simulated) {
		s.expect(0, "--requirepass-file '"+file+"'", "AUTH secret", "NODE JOIN")
		for range 2 { // A restart does not make it an old member.
			s.startWith(2)
			s.expect(2, "DENIED this node serves no clients", "GET k")
			if code := s.consoleStatus(2); code != http.StatusForbidden {
				t.Errorf("the console of the node without a password returned %d", code)
			}
			if s.servers[2].Ready() == nil {
				t.Error("the node without a password is ready")
			}
			s.expectStatus(0, health.Degraded, "requirepass is missing on n2, so clients are refused")
		}
		s.expect(0, "OK", "AUTH secret", "CONFIG SET requirepass other")
		s.expect(2, "NOAUTH", "GET k")
		s.expect(2, "nil", "AUTH other", "GET k")
		s.expectStatus(2, health.Healthy, "requirepass on n0, n1 is overridden")
		s.expect(2, "OK", "AUTH other", "ACL SETUSER default nopass")
		s.expectStatus(2, health.Degraded, "requirepass on n0, n1 is overridden by a stored default user without a password")
		if log := s.log.String(); !strings.Contains(log, "is overridden") || strings.Contains(log, "secret") {
			t.Errorf("the log is:\n%s", log)
		}
	})
}

func TestMembersWithoutPasswordKeepServing(t *testing.T) {
	longtest.SkipIfShort(t)
	simulate(t, configWith(t), 3, func(s *simulated) {
		s.startWith(0, "requirepass", "secret")
		s.startWith(1)
		s.expect(0, "NOAUTH", "GET k")
		s.expect(1, "nil", "GET k")
		s.expectStatus(2, health.Degraded, "requirepass is missing on n1, n2, so clients get full access")
		s.startWith(1, "requirepass", "secret")
		s.startWith(2, "requirepass", "secret")
		s.expectStatus(0, health.Healthy, "")
	})
}

// CONFIG SET returns only when the leader has the value, whichever nodes take part.
func TestEventsAreSetForTheCluster(t *testing.T) {
	longtest.SkipIfShort(t)
	simulate(t, configWith(t), 3, func(s *simulated) {
		subscriber := s.dial(0)
		defer subscriber.Close()
		subscriber.do("SUBSCRIBE __keyevent@0__:set")
		for i := range 3 {
			s.expect(i, "OK", `CONFIG SET notify-keyspace-events ""`)
			s.expect((i+1)%3, "OK", "SET silent v")
			s.expect(i, "OK", "CONFIG SET notify-keyspace-events E$")
			s.expect((i+2)%3, "OK", fmt.Sprintf("SET k%d v", i))
			_ = subscriber.SetReadDeadline(time.Now().Add(time.Minute))
			if event, err := resp.ReadReply(subscriber.in); err != nil || !strings.HasSuffix(plain(event), fmt.Sprint(" k", i)) {
				t.Fatalf("after CONFIG SET on node %d: %v, %v", i, event, err)
			}
		}
		s.stop(2)
		time.Sleep(5 * time.Second)
		s.expect(0, "OK", "CONFIG SET notify-keyspace-events KEA")
		s.startWith(2, "notify-keyspace-events", "Kx")
		s.expect(2, "AKE", "CONFIG GET notify-keyspace-events")
		s.expectStatus(0, health.Healthy, `notify-keyspace-events on n2 has no effect, because the cluster uses "AKE"`)
	})
}

// A node with a shorter retention must not collect the cluster's history when it leads the meta group.
func TestRetentionIsTheClusters(t *testing.T) {
	simulate(t, configWith(t, "history-retention-ms", "30d"), 2, func(s *simulated) {
		s.startWith(2)
		expect := func(want time.Duration) {
			t.Helper()
			s.expect(2, " "+milliseconds(want), "CONFIG GET history-retention-ms")
			if got := s.Nodes[2].GC().History().Retention(); got != want {
				t.Errorf("the retention is %v, want %v", got, want)
			}
		}
		expect(30 * 24 * time.Hour)
		s.expect(0, "OK", "CONFIG SET history-retention-ms 600000")
		expect(10 * time.Minute)
		s.expect(1, "OK", "CONFIG SET history-retention-ms 0")
		expect(30 * 24 * time.Hour)
	})
}

func TestSplitSettingsAreComparedWithTheirPresence(t *testing.T) {
	simulate(t, configWith(t), 2, func(s *simulated) {
		s.startWith(2, "split-bytes", "5GiB", "split-ops-per-second", "50000") // These are the defaults.
		for _, name := range []string{"split-bytes", "split-ops-per-second"} {
			s.expectStatus(0, health.Healthy, name+" on n2 differs")
		}
	})
}

func TestMarkedSettingsAreCompared(t *testing.T) {
	simulate(t, configWith(t), 2, func(s *simulated) {
		s.startWith(2, "transaction-writer-wait-ms", "0", "sentinel-listen", "127.0.0.1:0")
		r := &reloader{kahunaNode: s.servers[2].kahunaNode, applied: reloadable(s.cfg)}
		for range 2 {
			s.expectStatus(0, health.Healthy, "transaction-writer-wait-ms on n2 differs")
			s.expectStatus(0, health.Healthy, "sentinel-listen is set only on n2")
			r.apply(configWith(t)) // Both settings need a restart, so the warnings stay.
			time.Sleep(3 * time.Second)
		}
		s.startWith(2, "transaction-writer-wait-ms", "1s") // This is the default.
		s.expectStatus(0, health.Healthy, "")
	})
}

// Nodes of other releases compare these texts with their own.
func TestDeclaredValues(t *testing.T) {
	want := map[string]string{"election-timeout-ms": "1000", "transaction-writer-wait-ms": "1000", "sentinel-listen": "",
		"split-bytes": "", "split-ops-per-second": "", backupKeySetting: fingerprint("")}
	if got := declaredValues(configWith(t)); !maps.Equal(got, want) {
		t.Errorf("by default, a node declares %v, want %v", got, want)
	}
	const secret, endpoint = "0123456789abcdef", "http://user:password@127.0.0.1:1"
	var pairs []string
	for _, c := range []struct{ key, given, declared string }{
		{"requirepass", secret, fingerprint(secret)},
		{backupKeySetting, secret, fingerprint(secret)},
		{endpointSetting, endpoint + "/", fingerprint(endpoint)},
		{eventsSetting, "KEA", "AKE"},
		{retentionSetting, "2h", "7200000"},
		{replicationSetting, "5", "5"},
		{"split-bytes", "1MiB", "1048576"},
		{targetSetting, "/backups", "/backups"},
		{fullSetting, "", "@daily"},
		{incrementalSetting, "10m", "10m"},
		{"backup-keep-chains", "", "7"},
	} {
		pairs = append(pairs, c.key, c.given)
		want[c.key] = c.declared
	}
	if got := declaredValues(configWith(t, pairs...)); !maps.Equal(got, want) {
		t.Errorf("the node declares %v, want %v", got, want)
	}
}

func TestReplicationFactorChanges(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	simulate(t, configWith(t, "partitions", "2"), 7, func(s *simulated) {
		s.expectStatus(0, health.Healthy, "run CONFIG SET replication-factor 5")
		s.expect(0, "must be between 1 and 9", "CONFIG SET replication-factor 10")
		for _, factor := range []int{7, 5} {
			s.expect(0, "OK", "PARTITION REPLICAS 2 3")
			s.expect(1, "OK", fmt.Sprint("CONFIG SET replication-factor ", factor))
			s.expect(6, fmt.Sprint(" ", factor), "CONFIG GET replication-factor")
			s.Wait(func() error {
				stats, state := s.Nodes[0].Stats(), s.Nodes[0].Router().State()
				if stats.FaultTolerance != factor/2 || len(state.MetaVoters) != factor || len(state.Ranges[1].Replicas) != factor {
					return fmt.Errorf("factor %d: fault tolerance %d, state %+v", factor, stats.FaultTolerance, state)
				}
				return stats.Placement
			})
			s.expect(2, "OK", "SET k v")
		}
		s.startWith(3, "replication-factor", "3")
		s.expect(3, " 5", "CONFIG GET replication-factor")
		s.expectStatus(0, health.Healthy, `replication-factor on n3 has no effect, because the cluster uses "5"`)
	})
}

// The node that has just stopped still counts as live, so the planner may choose to keep its replicas.
func TestReplicationFactorIsLoweredWithNodeDown(t *testing.T) {
	longtest.SkipIfShort(t)
	simulate(t, configWith(t, "partitions", "3"), 3, func(s *simulated) {
		s.expect(2, "OK", "MSET a 1 b 2 c 3")
		s.stop(1)
		s.expect(2, "OK", "CONFIG SET replication-factor 1")
		for range 10 {
			time.Sleep(time.Second)
			s.expect(2, "1 2 3", "MGET a b c")
		}
		s.startWith(1, "partitions", "3")
		s.Wait(func() error {
			if r := s.servers[0].health.Report(s.t.Context(), false); slices.ContainsFunc(r.Partitions[1:],
				func(p health.Partition) bool { return len(p.Replicas) > 1 }) {
				return fmt.Errorf("the partitions are %+v", r.Partitions)
			}
			return nil
		})
	})
}

// Release 1.1.0 cannot read a cluster state with more than five meta voters.
func TestMetaGroupGrowsOnlyAtVersion3(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	simulate(t, configWith(t), 0, func(s *simulated) {
		s.Version = op.V2
		for i := range s.servers {
			s.start(i)
			s.WaitReady(i)
		}
		s.expect(1, "OK", "CONFIG SET replication-factor 7")
		time.Sleep(time.Second)
		s.WaitPlaced()
		if state := s.Nodes[0].Router().State(); len(state.MetaVoters) != 5 || len(state.Ranges[0].Replicas) != 7 {
			t.Errorf("the state is %+v", state)
		}
	})
}

func TestEveryNodeReportsBackups(t *testing.T) {
	longtest.SkipIfShort(t)
	mount := filepath.Join(t.TempDir(), "mount")
	if err := os.Mkdir(mount, 0o700); err != nil {
		t.Fatal(err)
	}
	simulate(t, configWith(t), 2, func(s *simulated) {
		s.expect(0, "no backup target is set", "BACKUP NOW")
		s.startWith(2, "backup-target", mount+"/backups")
		s.expect(0, mount+"/backups", "BACKUP STATUS")
		s.expect(0, "OK", "BACKUP NOW")
		time.Sleep(5 * time.Second)
		if files, _ := os.ReadDir(mount + "/backups"); len(files) != 2 {
			t.Errorf("the target has %v, want two backups", files)
		}
		if err := os.RemoveAll(mount); err != nil {
			t.Fatal(err)
		}
		s.expect(1, "OK", "BACKUP NOW")
		time.Sleep(5 * time.Second)
		s.expect(0, "node n2: ", "BACKUP STATUS")
		s.expectStatus(0, health.Healthy, "the last scheduled backup failed")
		s.stop(2)
		time.Sleep(10 * time.Second)
		s.expect(0, "TRYAGAIN", "BACKUP NOW")
		s.startWith(2)
		s.expectStatus(0, health.Healthy, "")
	})
}

func TestReloadAppliesSecretFiles(t *testing.T) {
	dir := t.TempDir()
	write := func(name, content string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	pairs := []string{"backup-s3-session-token-file", write("token", "first"),
		secretSetting, write("secret", "0123456789abcdef"), alternateSecretSetting, filepath.Join(dir, "alternate")}
	simulate(t, configWith(t, pairs...), 1, func(s *simulated) {
		r := &reloader{kahunaNode: s.servers[0].kahunaNode, applied: reloadable(s.cfg)}
		write("token", "second")
		write("alternate", "short")
		r.apply(configWith(t, pairs...))
		if log := s.log.String(); !strings.Contains(log, `"changed":["backup-s3-session-token"]`) || !strings.Contains(log, "has 5 bytes") {
			t.Errorf("the log is:\n%s", log)
		}
	})
}

func TestNodeWithoutTheKeyMakesNoPlainBackup(t *testing.T) {
	path := filepath.Join(t.TempDir(), "backup")
	simulate(t, configWith(t), 2, func(s *simulated) {
		s.dial(1).do("BACKUP TO " + path + "1")
		s.startWith(0, backupKeySetting, "0123456789abcdef")
		s.dial(0).do("BACKUP TO " + path + "2")
		if got := s.reply(1, "BACKUP TO "+path+"3"); !strings.Contains(got, "has no backup-encryption-key") {
			t.Errorf("the node without the key replied %s", got)
		}
	})
}
