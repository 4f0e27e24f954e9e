package conformance

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/base/testutil/longtest"
)

// mirrored returns the age of a mirror, and the states that its callback has seen. The last one is the present.
func (s *scenario) mirrored(mirror int) (age time.Duration, states []string) {
	s.Helper()
	lines := strings.Split(s.do(request{Op: "mirrored", On: mirror}).Value, "\n")
	milli, err := strconv.Atoi(lines[0])
	if err != nil {
		s.Fatal(err)
	}
	return time.Duration(milli) * time.Millisecond, lines[1:]
}

// awaitMirror waits until a mirror has a state, and a server has confirmed that since the call.
func (s *scenario) awaitMirror(mirror int, want string) {
	s.Helper()
	began := time.Now()
	s.until("the mirror is current with "+want, func() bool {
		asked := time.Since(began)
		age, states := s.mirrored(mirror)
		return age < asked && states[len(states)-1] == want
	})
}

// TestMirrors takes a mirror through an outage, a restore and a recreated cluster.
func TestMirrors(t *testing.T) {
	longtest.SkipIfQuick(t)
	longtest.SkipIfShort(t)
	t.Parallel()
	c := startCluster(t, program)
	var backup string
	setup := func() ([]string, []func()) {
		return c.addrs, []func(){func() { backup = c.backUp() }, c.killAll, c.startAll, func() { c.restore(backup) }, c.recreate}
	}
	plan{setup: setup, run: func(s *scenario) {
		prefix, pool := s.name(""), s.connect(s.addrs...)
		write := func(value string) { s.operator.do("MSET", prefix+"a", value, prefix+"b", value) }
		write("1")
		mirror := s.do(request{Op: "mirror", On: pool, Name: prefix}).ID
		if _, states := s.mirrored(mirror); fmt.Sprint(states) != "[a=1 b=1]" {
			s.Fatalf("a new mirror has had the states %q", states)
		}
		s.step()
		write("2")
		s.operator.do("DEL", prefix+"a", prefix+"b")
		s.operator.do("SET", prefix+"c", "3")
		s.awaitMirror(mirror, "c=3")
		for i := range 50 { // The feed lacks the values that are replaced before it reads them.
			s.operator.pipeline([]string{"KSET", prefix + "c", fmt.Sprint(i + 10), "NOREV"}, []string{"KSET", prefix + "c", "4", "NOREV"})
		}
		s.awaitMirror(mirror, "c=4")
		if _, states := s.mirrored(mirror); strings.Contains(fmt.Sprint(states), "=?") || fmt.Sprintf("%q", states[:2]) != `["a=1 b=1" "a=2 b=2"]` {
			s.Fatalf("the mirror has had the states %q", states)
		}

		s.step()
		time.Sleep(4 * time.Second)
		if age, states := s.mirrored(mirror); age < 4*time.Second || states[len(states)-1] != "c=4" {
			s.Fatalf("in an outage, the mirror has the age %v and the states %q", age, states)
		}
		s.step()
		s.operator.do("SET", prefix+"c", "5")
		s.awaitMirror(mirror, "c=5")
		s.step()
		s.awaitMirror(mirror, "a=1 b=1")
		s.step()
		s.operator.do("SET", prefix+"d", "6")
		s.awaitMirror(mirror, "d=6")
	}}.execute(t, startAgents(t))
}

func TestMirrorNeedsThePermissionForTheFeed(t *testing.T) {
	t.Parallel()
	addrs := []string{startServer(t, t.TempDir()).Listen}
	newOperator(t, client.Options{Addrs: addrs}).do("ACL", "SETUSER", "lister", "on", ">secret", "~*", "+timestamp", "+kprefix")
	plan{setup: func() ([]string, []func()) { return addrs, nil }, run: func(s *scenario) {
		s.fails(request{Op: "mirror", On: s.connectWith(request{Addrs: addrs, User: "lister", Password: "secret"}), Name: "a/"}, rejected)
	}}.execute(t, startAgents(t))
}

// TestRenewedTLSFiles replaces the one certificate that is the server's, the clients' and the CA's, and restarts the server.
func TestRenewedTLSFiles(t *testing.T) {
	t.Parallel()
	cert, key := writeCertificate(t, "127.0.0.1")
	dir, flags := t.TempDir(), []string{"--listen-tls", "--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", cert, "--tls-auth-clients", "yes"}
	server := startServer(t, dir, flags...)
	addrs := []string{server.Listen}
	renew := func() {
		server.Kill()
		newCert, newKey := writeCertificate(t, "127.0.0.1")
		if os.Rename(newCert, cert) != nil || os.Rename(newKey, key) != nil {
			t.Fatal("cannot replace the files")
		}
		server = startServer(t, dir, append(flags, "--listen", addrs[0])...)
	}
	plan{setup: func() ([]string, []func()) { return addrs, []func(){renew} }, run: func(s *scenario) {
		pool := s.connectWith(request{Addrs: addrs, CA: cert, Key: key})
		s.do(request{Op: "set", On: pool, Name: s.name("key"), Value: "v"})
		s.step()
		s.expect(request{Op: "get", On: pool, Name: s.name("key")}, "v")
	}}.execute(t, startAgents(t))
}

// TestMoveToARunningCluster sends the clients' new connections to a cluster that has run beside theirs, as a migration through a
// load balancer does. Their positions are valid timestamps there. Their other connections stay open at first.
func TestMoveToARunningCluster(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	first, second := startServer(t, t.TempDir()).Listen, startServer(t, t.TempDir()).Listen
	plan{setup: func() ([]string, []func()) { return []string{first}, nil }, run: func(s *scenario) {
		prefix, other := s.name(""), newOperator(s.T, client.Options{Addrs: []string{second}})
		other.do("SET", prefix+"new", "2")
		s.operator.do("SET", prefix+"old", "1")
		c, p := s.connectByProxy()
		mirror := s.do(request{Op: "mirror", On: c, Name: prefix}).ID
		s.awaitMirror(mirror, "old=1")
		var watch *call
		if !s.agent.small {
			watch = s.agent.start(request{Op: "pull", On: s.do(request{Op: "watch", On: c, Name: prefix, Since: s.operator.do("TIMESTAMP").Int}).ID, Count: 1})
			s.awaitWatches(p, 2)
		}

		p.redirect(second)
		s.caught(p.intercept("KCHANGES")).client.Close()
		s.awaitMirror(mirror, "new=2")
		s.operator.do("SET", prefix+"old", "3")
		other.do("SET", prefix+"new", "4")
		s.awaitMirror(mirror, "new=4")
		if _, states := s.mirrored(mirror); fmt.Sprint(slices.Compact(states)) != "[old=1 new=2 new=4]" {
			s.Errorf("the mirror has had the states %q", states)
		}
		if watch != nil {
			s.await(watch, collected)
		}
	}}.execute(t, startAgents(t))
}

// TestConnectionsAreNamed checks that each client names all its connections after its program and its host.
func TestConnectionsAreNamed(t *testing.T) {
	t.Parallel()
	addrs := []string{startServer(t, t.TempDir()).Listen}
	plan{setup: func() ([]string, []func()) { return addrs, nil }, run: func(s *scenario) {
		c, p := s.connectByProxy()
		s.do(request{Op: "release", On: s.do(request{Op: "lock", On: c, Name: s.name("lock"), TTL: longTTL}).ID})
		s.until("all connections have a name", func() bool {
			list, ours := clientList(addrs[0]), p.localAddrs()
			return len(ours) > 0 && !slices.ContainsFunc(ours, func(addr string) bool {
				return !regexp.MustCompile(` addr=` + addr + ` .* name=(conformance\.test|agent\.py|agent\.mjs|Agent)@\S+ `).MatchString(list)
			})
		})
	}}.execute(t, startAgents(t))
}
