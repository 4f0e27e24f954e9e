package deploy

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
)

// site is the machines of docs/operations/deploy.md, with their secrets and settings files in place.
type site struct {
	network
	shells       []*docrun.Shell
	start, check string // the documented commands, for the first machine
	password     string
}

func newSite(t *testing.T, machines int) *site {
	longtest.Need(t, "openssl")
	steps := docrun.Blocks(t, page("deploy.md"), "Three nodes", 4)
	s := &site{network: newNetwork(t), start: steps[2], check: steps[3]}
	for i := range machines {
		sh := docrun.NewShell(t, program)
		sh.Env = []string{smallLog, "KAHUNA_ADMIN_LISTEN=" + s.addr(i, "6382")}
		sh.Replace = []string{"/etc/kahuna", sh.Dir,
			"/var/lib/kahuna", filepath.Join(sh.Dir, "data"), "--addr 10.0.0.1", "--addr " + s.addr(i, "6379"),
			"n1 --advertise-host 10.0.0.1", fmt.Sprintf("n%d --advertise-host %s", i+1, s.host(i)), "10.0.0.", s.prefix, "sleep 1", "sleep 0.2"}
		for port, free := range s.ports {
			sh.Replace = append(sh.Replace, `":`+port, `"`+s.addr(i, port), ":"+port, ":"+free)
		}
		write(t, filepath.Join(sh.Dir, "kahuna.toml"), sh.Expand(steps[1]))
		s.shells = append(s.shells, sh)
	}
	s.shells[0].Run(steps[0])
	s.password = strings.TrimSpace(read(t, s.shells[0].Dir, "password"))
	s.distribute(t, "password", s.password)
	s.distribute(t, "secret", read(t, s.shells[0].Dir, "secret"))
	return s
}

// checkAll runs the documented check on the first three machines.
func (s *site) checkAll(t *testing.T) {
	t.Helper()
	for _, sh := range s.shells[:3] {
		if out := sh.Run(s.check); !strings.HasSuffix(out, "locked\n") {
			t.Fatalf("the check printed %q", out)
		}
	}
	awaitReply(t, s.client(0, s.password), "fault_tolerance:1", "INFO", "cluster")
}

func TestDeployProcedure(t *testing.T) {
	t.Parallel()
	s := newSite(t, 3)
	s.shells[2].Start(s.start)
	s.shells[0].Start(s.start)
	await(t, func() error {
		out, err := s.shells[0].Try("kahuna ping --ready --config /etc/kahuna/kahuna.toml")
		if err == nil {
			t.Fatal("two of three nodes created a cluster")
		}
		if !strings.Contains(out, "found 2 of 3 empty nodes (bootstrap-expect): waiting for "+s.addr(1, "6381")) {
			return fmt.Errorf("the probe printed %q", out)
		}
		return nil
	})
	s.shells[1].Start(s.start)
	s.checkAll(t)
}

// A single node grows to three and then to four, and one of those leaves.
func TestGrowProcedure(t *testing.T) {
	t.Parallel()
	s := newSite(t, 4)
	single, _ := s.shells[0].Start(strings.Join(s.listeners(0), " ") + " kahuna server --data-dir /var/lib/kahuna")
	awaitReply(t, s.client(0, ""), "OK", "SET", "written-by", "one node")
	if err := single.Signal(syscall.SIGTERM); err != nil || single.WaitExit(patience) != nil {
		t.Fatalf("the node did not stop: %v", err)
	}
	second, _ := s.shells[1].Start(s.start)
	s.shells[2].Start(s.start)
	s.shells[0].Start(s.start)
	s.checkAll(t)

	s.shells[3].Start(docrun.Blocks(t, page("scale.md"), "Add a node", 1)[0])
	added := s.client(3, s.password)
	awaitReply(t, added, "nodes:4", "INFO", "cluster")
	for _, heading := range []string{"Restart a node", "Remove or replace a node"} {
		for _, command := range docrun.Commands(docrun.Blocks(t, page("scale.md"), heading, 1)[0]) {
			awaitReply(t, added, "", command...)
		}
	}
	if err := second.WaitExit(patience); err != nil || !second.State().Success() {
		t.Fatalf("the node that left: %v, %v", err, second.State())
	}
	awaitReply(t, added, "fault_tolerance:1", "INFO", "cluster")
	awaitReply(t, added, "one node", "GET", "written-by")
}

// One machine is replaced with the documented hook, and one fails. The cluster then survives another failure.
func TestAutoscalingProcedure(t *testing.T) {
	t.Parallel()
	s := newSite(t, 5)
	steps := docrun.Blocks(t, page("scale.md"), "Replace machines in an autoscaling group", 2)
	var nodes []*framework.Process
	launch := func(settings string) {
		p, _ := s.shells[len(nodes)].Start(s.start + settings)
		nodes = append(nodes, p)
	}
	replace := func() {
		launch(" --bootstrap-expect 0 --join " + s.addr(2, "6381"))
		awaitReply(t, s.client(len(nodes)-1, s.password), "OK", "SET", "k", "kept")
	}
	// follow runs the two commands of a step on a machine, and repeats the first as the page says.
	follow := func(machine int, step string) {
		leave, wait, _ := strings.Cut(step, "\n")
		await(t, func() error {
			_, err := s.shells[machine].Try(leave)
			return err
		})
		if out := s.shells[machine].Run(wait); !strings.Contains(out, "healthy: 3 nodes up") {
			t.Fatalf("the wait ended with %s", out)
		}
	}
	for range 3 {
		launch("")
	}
	s.checkAll(t)
	replace()
	follow(0, strings.NewReplacer("$(hostname)", "n1", "kahuna.internal", s.addr(0, "6379")).Replace(steps[0])) // The name may lead to the old machine.
	nodes[0].Kill()
	nodes[1].Kill()
	replace()
	follow(4, steps[1])
	nodes[2].Kill()
	awaitReply(t, s.client(3, s.password), "OK", "SET", "after", "the failure")
	awaitReply(t, s.client(4, s.password), "kept", "GET", "k")
}

// The command that kahuna lock runs inherits the password in a URL.
func TestLockPassesURL(t *testing.T) {
	t.Parallel()
	n, sh := newNetwork(t), docrun.NewShell(t, program)
	sh.Env = append(n.listeners(0), smallLog)
	sh.Start("kahuna server --requirepass " + password)
	awaitReply(t, n.client(0, password), "OK", "SET", "k", "inherited")
	url := "redis://:" + password + "@" + n.addr(0, "6379")
	expect(t, sh, "KAHUNA_ADDR="+url+" kahuna lock l -- kahuna kv get k", "inherited\n")
	expect(t, sh, "kahuna lock l --addr "+url+"/5 --db 0 -- kahuna kv get k", "inherited\n")
}

// A wiped node whose join list is outdated creates no cluster while a member still dials it.
func TestUnlistedMemberPreventsBootstrap(t *testing.T) {
	t.Parallel()
	n, member, wiped := newNetwork(t), docrun.NewShell(t, program), docrun.NewShell(t, program)
	member.Env, wiped.Env = append(n.listeners(0), smallLog), append(n.listeners(1), smallLog)
	member.Start("kahuna server")
	before, _ := wiped.Start("kahuna server --join " + n.addr(0, "6381"))
	awaitReply(t, n.client(1, ""), "OK", "SET", "k", "v")
	before.Kill()
	// The third node never starts, so the outcome does not depend on how soon the member dials.
	wiped.Start("kahuna server --data-dir empty --bootstrap-expect 2 --join " + n.addr(2, "6381"))
	await(t, func() error {
		if out, _ := wiped.Try("kahuna ping --ready"); !strings.Contains(out, n.addr(0, "6381")+" belongs to a cluster") {
			return fmt.Errorf("the probe printed %q", out)
		}
		return nil
	})
}
