package deploy

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
	"kahuna/tests/framework/wire"
)

// loadedSite is a site of three running nodes, each of which receives writes.
type loadedSite struct {
	*site
	t         *testing.T
	processes []*framework.Process
	logs      []string

	current atomic.Value // the password that the writers use
	written atomic.Int64
	stopped atomic.Bool
	writers sync.WaitGroup
}

// load starts the first three nodes of a site and their writers. Any failed write fails the test.
func load(t *testing.T, s *site) *loadedSite {
	l := &loadedSite{site: s, t: t}
	l.current.Store(s.password)
	for range 3 {
		l.startNext(s.start)
	}
	s.checkAll(t)
	t.Cleanup(l.stopWriters)
	for i := range 3 {
		l.writers.Go(func() {
			for !l.stopped.Load() {
				if err := l.write(i); err != nil {
					t.Errorf("a write through n%d failed: %v", i+1, err)
					return
				}
				time.Sleep(30 * time.Millisecond)
			}
		})
	}
	return l
}

func (l *loadedSite) startNext(command string) {
	p, log := l.shells[len(l.processes)].Start(command)
	l.processes, l.logs = append(l.processes, p), append(l.logs, log)
}

// write logs in on a new connection and increments a counter. It does not retry.
func (l *loadedSite) write(machine int) error {
	conn, err := wire.Dial(l.addr(machine, "6379"), patience)
	if err != nil {
		return err
	}
	defer conn.Close()
	for _, command := range [][]string{{"AUTH", l.current.Load().(string)}, {"INCR", "counter"}} {
		reply, err := conn.Do(command...)
		if err != nil {
			return err
		}
		if reply.Err() != "" {
			return fmt.Errorf("%s: %s", command[0], reply.Err())
		}
	}
	l.written.Add(1)
	return nil
}

// awaitWrites returns after the writers have made some progress.
func (l *loadedSite) awaitWrites() {
	l.t.Helper()
	goal := l.written.Load() + 30
	await(l.t, func() error {
		if l.written.Load() < goal && !l.t.Failed() {
			return fmt.Errorf("%d of %d writes", l.written.Load(), goal)
		}
		return nil
	})
}

func (l *loadedSite) stopWriters() {
	l.stopped.Store(true)
	l.writers.Wait()
}

// checkCounter stops the writers, and checks through a machine that each write was applied once.
func (l *loadedSite) checkCounter(machine int) {
	l.t.Helper()
	l.stopWriters()
	awaitReply(l.t, l.client(machine, l.current.Load().(string)), "equal",
		"EVAL", "return redis.call('GET', KEYS[1]) == ARGV[1] and 'equal' or 'other'", "1", "counter", strconv.FormatInt(l.written.Load(), 10))
}

// onAll runs a block on each of the three nodes. It sends the SIGHUP that the block asks systemd for.
func (l *loadedSite) onAll(block string) {
	l.t.Helper()
	block, reloads := strings.CutSuffix(block, "sudo systemctl reload kahuna\n")
	for i, sh := range l.shells[:3] {
		sh.Run(block)
		if reloads {
			l.reload(i)
		}
		l.awaitWrites()
	}
}

func (l *loadedSite) reload(machine int) {
	l.t.Helper()
	count := func() int { return strings.Count(read(l.t, l.logs[machine]), "reloaded the settings") }
	before := count()
	if err := l.processes[machine].Signal(syscall.SIGHUP); err != nil {
		l.t.Fatal(err)
	}
	await(l.t, func() error {
		if count() == before {
			return fmt.Errorf("n%d has not reloaded its settings", machine+1)
		}
		return nil
	})
}

// distribute writes a file on all machines.
func (s *site) distribute(t *testing.T, name, content string) {
	for _, sh := range s.shells {
		write(t, filepath.Join(sh.Dir, name), content)
	}
}

// configure adds lines to the settings of all machines.
func (s *site) configure(t *testing.T, lines string) {
	for _, sh := range s.shells {
		write(t, filepath.Join(sh.Dir, "kahuna.toml"), read(t, sh.Dir, "kahuna.toml")+sh.Expand(lines))
	}
}

const addNode = "kahuna server --config /etc/kahuna/kahuna.toml --node-name n%d --advertise-host 10.0.0.%[1]d"

func TestRotateSecrets(t *testing.T) {
	t.Parallel()
	s := newSite(t, 4)
	s.distribute(t, "backup-key", rand.Text())
	s.configure(t, `backup-encryption-key-file = "/etc/kahuna/backup-key"`+"\n")
	l, first := load(t, s), s.shells[0]

	steps, next := docrun.Blocks(t, page("rotate.md"), "Passwords", 3), rand.Text()
	s.distribute(t, "password.new", next+"\n")
	first.Run(steps[0])
	for i := range 3 {
		awaitReply(t, s.client(i, next), "PONG", "PING")
	}
	l.current.Store(next)
	l.onAll(steps[1])
	first.Run(steps[2])
	old := client.New(s.client(0, s.password))
	defer old.Close()
	if _, err := old.Do(t.Context(), "PING"); err == nil {
		t.Error("the old password still works")
	}

	steps, secret := docrun.Blocks(t, page("rotate.md"), "The cluster secret", 3), rand.Text()
	s.configure(t, steps[0])
	s.distribute(t, "secret.new", secret)
	l.onAll(steps[1])
	l.onAll(steps[2])

	steps = docrun.Blocks(t, page("rotate.md"), "The backup key", 2)
	const backup = "kahuna backup --addr 10.0.0.1 --password-file password "
	first.Run(backup + "sunday.kahuna > id")
	s.distribute(t, "backup-key.new", rand.Text())
	l.onAll(steps[0])
	first.Run(backup + `monday.kahuna --since "$(cat id)"`)
	first.Run(steps[1])
	for _, key := range []string{"backup-key", "backup-key.old"} {
		if out, _ := first.Try("kahuna backup verify sunday.kahuna monday.kahuna --backup-encryption-key-file " + key); !strings.Contains(out, "another key") {
			t.Errorf("with only %s, verify printed %q", key, out)
		}
	}

	// The fourth machine has the old secret, and joins only once it has the new one.
	last := s.shells[3]
	last.Run("mv password.new password; mv backup-key.new backup-key")
	l.startNext(fmt.Sprintf(addNode, 4))
	await(t, func() error {
		if out, _ := last.Try("kahuna ping --ready --config kahuna.toml"); !strings.Contains(out, "wrong cluster secret") {
			return fmt.Errorf("the probe printed %q", out)
		}
		return nil
	})
	last.Run("mv secret.new secret")
	l.reload(3)
	if out := last.Run("kahuna status --config kahuna.toml --wait --interval 300ms"); !strings.Contains(out, "healthy: 4 nodes up") || strings.Contains(out, "Warning") {
		t.Errorf("the status is:\n%s", out)
	}
	l.checkCounter(3)
}

// A secret that is replaced on one node breaks no open connection, so only the status can show it.
func TestDifferingSecretsAreReported(t *testing.T) {
	t.Parallel()
	s := newSite(t, 3)
	l := load(t, s)
	l.stopWriters() // A write can need a connection that is not open yet.
	awaitStatus := func(parts ...string) {
		t.Helper()
		await(t, func() error {
			out, _ := s.shells[0].Try("kahuna status --config kahuna.toml")
			if slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(out, part) }) {
				return fmt.Errorf("the status is:\n%s", out)
			}
			return nil
		})
	}
	s.distribute(t, "secret.new", rand.Text())
	s.shells[2].Run("mv secret.new secret")
	l.reload(2)
	awaitStatus("degraded: ", "the cluster secret of n3 differs from that of n1", "Next step: Give all nodes the same cluster-secret-file")
	await(t, func() error {
		if scrape := s.scrape(t, 2); !strings.Contains(scrape, "\nkahuna_cluster_secret_mismatches 2\n") {
			return fmt.Errorf("the metrics are:\n%s", scrape)
		}
		return nil
	})
	for i, sh := range s.shells[:2] {
		sh.Run("mv secret.new secret")
		l.reload(i)
	}
	awaitStatus("healthy: 3 nodes up")
}

// authority is a CA that the commands of security.md create.
type authority struct {
	sh    *docrun.Shell
	issue string
}

func newAuthority(t *testing.T) authority {
	const req = "openssl req -x509 -CA "
	create, issue, _ := strings.Cut(docrun.Blocks(t, page("security.md"), "Between nodes", 1)[0], req)
	a := authority{docrun.NewShell(t, program), req + issue}
	a.sh.Run(create)
	return a
}

// certify puts a new certificate and key on each machine, as node.pem and node.key with a suffix.
func (a authority) certify(t *testing.T, s *site, suffix string) {
	for i, sh := range s.shells {
		a.sh.Run(strings.ReplaceAll(a.issue, "10.0.0.1", s.host(i)))
		write(t, filepath.Join(sh.Dir, "node.pem"+suffix), read(t, a.sh.Dir, "n1.pem"))
		write(t, filepath.Join(sh.Dir, "node.key"+suffix), read(t, a.sh.Dir, "n1.key"))
	}
}

func TestRotateCertificates(t *testing.T) {
	t.Parallel()
	s := newSite(t, 4)
	old, next := newAuthority(t), newAuthority(t)
	old.certify(t, s, "")
	s.distribute(t, "ca.pem", read(t, old.sh.Dir, "ca.pem"))
	s.configure(t, `peer-tls-cert-file = "node.pem"
peer-tls-key-file = "node.key"
peer-tls-ca-file = "ca.pem"
tls-cert-file = "node.pem"
tls-key-file = "node.key"
cluster-listen-tls = true
`)
	l := load(t, s)

	replace := docrun.Blocks(t, page("rotate.md"), "Certificates", 1)[0]
	steps := docrun.Blocks(t, page("rotate.md"), "The peer CA", 2)
	s.distribute(t, "ca.pem.new", read(t, next.sh.Dir, "ca.pem"))
	next.certify(t, s, ".new")
	l.onAll(steps[0])
	l.onAll(replace)
	l.onAll(steps[1])

	// A client and a new node that know only the new CA reach all nodes.
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(read(t, next.sh.Dir, "ca.pem")))
	for i := range 3 {
		awaitReply(t, client.Options{Addrs: []string{s.addr(i, "6380")}, Password: s.password, TLS: &tls.Config{RootCAs: roots}}, "PONG", "PING")
	}
	last := s.shells[3]
	last.Run(replace + steps[1])
	l.startNext(fmt.Sprintf(addNode, 4))
	if out := last.Run("kahuna status --config kahuna.toml --wait --interval 300ms"); !strings.Contains(out, "healthy: 4 nodes up") {
		t.Errorf("the status is:\n%s", out)
	}
	l.checkCounter(3)
	if scrape := s.scrape(t, 0); !strings.Contains(scrape, `kahuna_certificate_expiry_timestamp_seconds{setting="peer-tls-ca-file"}`) {
		t.Errorf("the metrics lack the expiry of the CA:\n%s", scrape)
	}
}

func TestThreeToFiveReplicas(t *testing.T) {
	t.Parallel()
	s := newSite(t, 5)
	l, first := load(t, s), s.shells[0]
	l.startNext(fmt.Sprintf(addNode, 4))
	l.startNext(fmt.Sprintf(addNode, 5))
	awaitReply(t, s.client(0, s.password), "nodes:5", "INFO", "cluster")
	steps := docrun.Blocks(t, page("scale.md"), "Tolerate more failures", 2)
	if out := first.Run(steps[1]); !strings.Contains(out, "run "+strings.TrimSpace(steps[0])) {
		t.Errorf("the status does not suggest more replicas:\n%s", out)
	}
	awaitReply(t, s.client(0, s.password), "OK", docrun.Commands(steps[0])[0]...)
	first.Run(steps[1])
	awaitReply(t, s.client(0, s.password), "fault_tolerance:2", "INFO", "cluster")
	l.awaitWrites()
	l.stopWriters()
	l.processes[0].Kill()
	l.processes[1].Kill()
	l.checkCounter(4)
}

// A node without join creates a separate cluster at an address that the others list.
func TestSeparateClustersAreReported(t *testing.T) {
	t.Parallel()
	s := newSite(t, 3)
	alone, _ := s.shells[0].Start(strings.Join(s.listeners(0), " ") + " kahuna server --data-dir /var/lib/kahuna")
	awaitReply(t, s.client(0, ""), "PONG", "PING")
	alone.Kill()
	s.shells[0].Start(s.start)
	s.shells[2].Start(s.start)
	awaitReply(t, s.client(2, s.password), "OK", "CONFIG", "SET", "replication-factor", "1")
	s.shells[1].Run("sed -i '/^join /d; /^bootstrap-expect /d' kahuna.toml")
	s.shells[1].Start(s.start)
	await(t, func() error {
		out, _ := s.shells[0].Try("kahuna status --config kahuna.toml")
		if !strings.HasPrefix(out, "degraded: another cluster runs at "+s.addr(1, "6381")) {
			return fmt.Errorf("the status is:\n%s", out)
		}
		return nil
	})
	if scrape := s.scrape(t, 0); !strings.Contains(scrape, "\nkahuna_foreign_nodes 1\n") || !strings.Contains(scrape, "\nkahuna_cluster_health 1\n") {
		t.Errorf("the metrics are:\n%s", scrape)
	}
}

func (s *site) scrape(t *testing.T, machine int) string {
	t.Helper()
	_, body, err := (&framework.Server{Admin: s.addr(machine, "6382")}).Get("/metrics")
	if err != nil {
		t.Fatal(err)
	}
	return body
}
