package commands

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/op"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/auth"
)

// A throttled login does not check the password before its delay has passed.
func TestThrottledAuthWaits(t *testing.T) {
	r := newFixture(command.Limits{})
	var waited []time.Duration
	r.after = func(d time.Duration) <-chan time.Time {
		waited = append(waited, d)
		c := make(chan time.Time)
		close(c)
		return c
	}
	c := r.client(1, 2)
	c.do(t, "ACL SETUSER ann on >pw")
	waited = nil
	for _, n := range "112233445" { // these attempts are not delayed
		c.do(t, "AUTH ann wrong"+string(n))
	}
	if len(waited) != 0 {
		t.Errorf("waited %v", waited)
	}
	if reply := c.do(t, "AUTH ann pw"); reply != "+OK\r\n" || len(waited) != 1 || waited[0] != 50*time.Millisecond {
		t.Errorf("%q after %v", reply, waited)
	}
	r.after = func(time.Duration) <-chan time.Time { return nil }
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := c.s.auth.authenticate(ctx, "ann", []byte("pw"), "AUTH"); !errors.Is(err, context.Canceled) {
		t.Errorf("disconnected client: %v", err)
	}
}

func TestProtectedModeAndLoading(t *testing.T) {
	r := newFixture(command.Limits{})
	c := r.client(1, 2)
	c.do(t, "CONFIG SET protected-mode yes")
	remotes := []string{"192.0.2.1:1", "[2001:db8::1]:1", "[fe80::1%eth0]:1", "[::ffff:192.0.2.1]:1"}
	for _, remote := range remotes {
		if !strings.HasPrefix(r.auth.Refusal(remote), "DENIED ") {
			t.Errorf("%s is served", remote)
		}
	}
	for _, remote := range []string{"127.0.0.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1", "@"} {
		if text := r.auth.Refusal(remote); text != "" {
			t.Errorf("%s: %s", remote, text)
		}
	}
	c.do(t, "CONFIG SET requirepass x")
	for _, remote := range remotes {
		if text := r.auth.Refusal(remote); text != "" {
			t.Errorf("with a password %s: %s", remote, text)
		}
	}
	r = newFixture(command.Limits{})
	r.member = false
	if !strings.HasPrefix(r.auth.Refusal("127.0.0.1:1"), "LOADING ") {
		t.Error("a node without the cluster's state serves")
	}
	if r.member = true; r.auth.Refusal("127.0.0.1:1") != "" {
		t.Error("a member does not serve")
	}
	if r.member = false; r.auth.Refusal("127.0.0.1:1") != "" {
		t.Error("the node stopped serving after it had joined")
	}
}

// Deleting a user closes its connections. A connection that deletes its own user gets the reply
// first.
func TestDeletedUser(t *testing.T) {
	r := newFixture(command.Limits{})
	root := r.client(1, 2)
	root.do(t, "ACL SETUSER ann on nopass +@all")
	killed := 0
	ann := &client{s: r.Open(command.Conn{ID: 2, Kill: func() { killed++ }})}
	ann.do(t, "AUTH ann x")
	other := &client{s: r.Open(command.Conn{ID: 3, Kill: func() { t.Error("another user's connection was closed") }})}
	if root.do(t, "ACL DELUSER ann"); killed != 1 {
		t.Errorf("closed %d times", killed)
	}
	if reply := ann.do(t, "PING"); reply != "-"+errNoAuth+"\r\n" || !ann.s.closing {
		t.Errorf("%q", reply)
	}
	if reply := other.do(t, "PING"); reply != "+PONG\r\n" {
		t.Errorf("%q", reply)
	}
	root.do(t, "ACL SETUSER eve on nopass +@all")
	eve := &client{s: r.Open(command.Conn{ID: 4, Kill: func() { t.Error("the connection was killed before its reply") }})}
	eve.do(t, "AUTH eve x")
	if reply := eve.do(t, "ACL DELUSER eve"); reply != ":1\r\n" || !eve.s.closing {
		t.Errorf("%q", reply)
	}
}

// An ACL DELUSER that fails may claim that nothing was changed only if it has deleted no user.
func TestInterruptedDelUser(t *testing.T) {
	r := newFixture(command.Limits{})
	root := r.client(1, 2)
	root.do(t, "ACL SETUSER ann")
	r.docs.downKey = auth.KeyPrefix + "bob"
	for _, want := range []string{"-UNCERTAIN ", "-CLUSTERDOWN "} {
		if reply := root.do(t, "ACL DELUSER ann bob"); !strings.HasPrefix(reply, want) {
			t.Errorf("got %q, want %s", reply, want)
		}
	}
}

// Two concurrent changes of a user both take effect.
func TestConcurrentUserChanges(t *testing.T) {
	r := newFixture(command.Limits{})
	c, other := r.client(1, 2), r.client(2, 2)
	c.do(t, "ACL SETUSER ann on +get")
	r.docs.conflict = func() { other.do(t, "ACL SETUSER ann ~a") }
	c.do(t, "ACL SETUSER ann ~b")
	if rules := r.auth.Users.Get("ann").User().Rules(); rules != "on ~a ~b resetchannels -@all +get" {
		t.Error(rules)
	}
}

// A corrupt stored user is reported and grants no permissions.
func TestCorruptUser(t *testing.T) {
	r := newFixture(command.Limits{})
	c := r.client(1, 2)
	c.do(t, "ACL SETUSER ann on +get")
	r.docs.docs = append(r.docs.docs, meta.Entry{Key: auth.KeyPrefix + "bob", Value: []byte{9}, Version: 7})
	if err := r.auth.Load(); !errors.Is(err, auth.ErrCorruptUser) {
		t.Error(err)
	}
	if bob := r.auth.Users.Get("bob").User(); bob.Enabled() || bob.Unrestricted() {
		t.Error("bob has rights")
	}
	if reply := c.do(t, "ACL SETUSER bob on"); !strings.HasPrefix(reply, "-ERR ") {
		t.Errorf("%q", reply)
	}
}

func TestDenialsAreCounted(t *testing.T) {
	r := newFixture(command.Limits{})
	c := r.client(1, 2)
	c.do(t, "ACL SETUSER ann on >pw +acl ~a")
	c.do(t, "AUTH ann wrong")
	c.do(t, "AUTH ann pw")
	for range 3 {
		c.do(t, "GET a")
	}
	r.clock = r.clock.Add(time.Minute)
	c.do(t, "GET a")
	lines := r.auth.Log.Newest(10)
	if len(lines) != 3 || lines[0].Count != 1 || lines[1].Count != 3 || lines[1].Object != "get" || lines[2].Reason != "auth" {
		t.Errorf("%+v", lines)
	}
	for i := range 2 * 128 {
		r.auth.Log.Add(auth.Denial{Object: fmt.Sprint(i)})
	}
	if n := len(r.auth.Log.Newest(1000)); n != 128 {
		t.Errorf("%d lines", n)
	}
	r.send(t, "CONFIG SET acllog-max-len 3")
	if n := len(r.auth.Log.Newest(1000)); n != 3 {
		t.Errorf("%d lines", n)
	}
}

// On the main port, CONFIG GET databases needs only the permission for CLUSTER NODES. No other setting is readable that way.
func TestNumberOfDatabasesIsReadable(t *testing.T) {
	const recommended, databases, denied = "+@all -@admin -@dangerous", "*2\r\n$9\r\ndatabases\r\n$2\r\n16\r\n", "-NOPERM"
	for _, c := range []struct {
		rules       string
		clusterPort bool
		line, want  string
	}{
		{recommended, false, "CONFIG GET databases", databases},
		{recommended, false, "config get DATABASES", databases},
		{recommended, false, "CONFIG GET databases requirepass", denied},
		{recommended, false, "CONFIG GET data*", denied},
		{recommended, false, "CONFIG SET databases 16", denied},
		{recommended, false, "ACL GETUSER databases", denied},
		{recommended, true, "CONFIG GET databases", denied},
		{"+@read +@write", false, "CONFIG GET databases", denied},
	} {
		r := newFixture(command.Limits{})
		r.send(t, "ACL SETUSER app on >pw ~* "+c.rules)
		s := &client{s: r.Open(command.Conn{ID: 1, Cluster: c.clusterPort})}
		s.do(t, "AUTH app pw")
		if got := s.do(t, c.line); !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
	r := newFixture(command.Limits{})
	r.send(t, "CONFIG SET requirepass secret")
	if got := r.send(t, "CONFIG GET databases"); !strings.HasPrefix(got, "-NOAUTH") {
		t.Errorf("without a login: %q", got)
	}
}

// heap returns the size of the live heap.
func heap() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// Denied keys and user names can be as long as a command, so they must not be retained.
func TestDeniedNamesAreNotRetained(t *testing.T) {
	longtest.SkipIfShort(t)
	r := newFixture(command.Limits{})
	r.after = func(time.Duration) <-chan time.Time {
		c := make(chan time.Time)
		close(c)
		return c
	}
	r.send(t, "ACL SETUSER ann on nopass +get ~a")
	c := r.client(1, 2)
	c.do(t, "AUTH ann x")
	before := heap()
	for i := range 64 {
		name := strings.Repeat(string(rune('A'+i)), 1<<20)
		c.do(t, "GET "+name)
		c.do(t, "AUTH "+name+" x")
	}
	if after := heap(); after > before+16<<20 {
		t.Errorf("%d MiB are held", (after-before)>>20)
	}
	runtime.KeepAlive(r)
}

// A script can return errors of any length, so they must not be retained.
func TestErrorsAreNotRetained(t *testing.T) {
	longtest.SkipIfShort(t)
	r := newFixture(command.Limits{})
	before := heap()
	for i := range 32 {
		r.send(t, "EVAL return(redis.error_reply(string.char("+fmt.Sprint('A'+i)+"):rep(1e6)..string.char(32,65))) 0")
	}
	if after := heap(); after > before+16<<20 {
		t.Errorf("%d MiB are held", (after-before)>>20)
	}
	runtime.KeepAlive(r)
}

// An argument shares its memory with the whole read buffer, so WATCH must copy it.
func TestWatchCopiesKeys(t *testing.T) {
	r := newFixture(command.Limits{})
	c := r.client(1, 2)
	before := heap()
	for i := range 32 {
		arrived := append(make([]byte, 0, 1<<20), "WATCHk"...)
		arrived[5] += byte(i)
		if err := c.s.txn.watch(context.Background(), [][]byte{arrived[5:6]}); err != nil {
			t.Fatal(err)
		}
	}
	if after := heap(); after > before+16<<20 {
		t.Errorf("%d MiB are held", (after-before)>>20)
	}
	runtime.KeepAlive(c)
}

// A blocked client does not receive data for which it lost permission while waiting.
func TestPermissionLostWhileBlocked(t *testing.T) {
	for line, write := range map[string]string{"KCHANGES a BLOCK 0": "SET a secret", "BLPOP a 0": "RPUSH a secret"} {
		r := newFixture(command.Limits{})
		r.send(t, "ACL SETUSER ann on nopass +@all ~a*")
		ann := r.client(1, 2)
		ann.do(t, "AUTH ann x")
		got := make(chan string, 1)
		go func() { got <- ann.do(t, line) }()
		for !ann.s.block.active() && len(got) == 0 {
			time.Sleep(time.Millisecond)
		}
		r.send(t, "ACL SETUSER ann resetkeys ~b*")
		r.send(t, write)
		r.send(t, "SET z 1") // wakes the fake feed
		if reply := <-got; reply != "-NOPERM No permissions to access a key\r\n" {
			t.Errorf("%s: %q", line, reply)
		}
	}
}

// A lock granted after the waiter lost permission is released, unless its owner already held it.
func TestPermissionLostInLockQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(command.Limits{})
		r.send(t, "ACL SETUSER ann on nopass +@all ~a*")
		r.send(t, "LOCK a holder 60000")
		ann := r.blocking(1)
		ann.serve("AUTH ann x;LOCK a ann 60000 WAIT 5000")
		ann.want(t, "+OK\r\n")
		r.send(t, "ACL SETUSER ann resetkeys ~b*")
		r.send(t, "UNLOCK a holder")
		ann.want(t, "-NOPERM No permissions to access a key\r\n")
		if got := r.send(t, "LOCKINFO a"); got != "$-1\r\n" {
			t.Errorf("it is held: %q", got)
		}

		r.send(t, "ACL SETUSER ann resetkeys ~a*")
		r.send(t, "LOCK a holder 60000")
		ann.serve("LOCK a ann 60000 WAIT 5000")
		r.send(t, "ACL SETUSER ann resetkeys ~b*")
		r.fake.Do(t.Context(), []op.Op{&op.LockRelease{Name: []byte("a"), Owner: []byte("holder")},
			&op.LockAcquire{Name: []byte("a"), Owner: []byte("ann"), TTLMilli: 60_000}})
		synctest.Wait()
		ann.want(t, "-NOPERM No permissions to access a key\r\n")
		if got := r.send(t, "LOCKINFO a"); got == "$-1\r\n" {
			t.Error("the owner's earlier hold was released")
		}
	})
}

// In broadcast mode, a client is notified only of keys for which its user has a permission.
func TestBroadcastRespectsPermissions(t *testing.T) {
	r := newFixture(command.Limits{})
	r.send(t, "ACL SETUSER ann on nopass +@all ~a* (%R~c* +get)")
	ann := r.listener(1, 3)
	ann.do(t, "AUTH ann x")
	ann.do(t, "CLIENT TRACKING ON BCAST")
	ann.takePushed()
	r.tracking.Changed([]string{"b1", "a1", "c1"})
	r.tracking.Changed([]string{"b2"})
	if got, want := ann.takePushed(), ">2\r\n$10\r\ninvalidate\r\n*2\r\n$2\r\na1\r\n$2\r\nc1\r\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	r.tracking.Lost()
	if got := ann.takePushed(); got != ">2\r\n$10\r\ninvalidate\r\n_\r\n" {
		t.Errorf("all may have changed: %q", got)
	}
}

// A subscriber that loses permission for a channel is disconnected immediately.
func TestChannelPermissionLost(t *testing.T) {
	r := newFixture(command.Limits{})
	root, ann := r.listener(1, 2), r.listener(2, 3)
	killed := 0
	ann.s.Conn.Kill = func() { killed++ }
	root.do(t, "ACL SETUSER ann on nopass +@all &news")
	ann.do(t, "AUTH ann x")
	ann.do(t, "SUBSCRIBE news")
	root.do(t, "PUBLISH news one")
	if root.do(t, "ACL SETUSER ann &more"); killed != 0 {
		t.Errorf("a permitted subscriber was disconnected")
	}
	if root.do(t, "ACL SETUSER ann resetchannels &more"); killed != 1 {
		t.Errorf("closed %d times", killed)
	}
}

// BenchmarkAuthorize measures the permission check per command.
func BenchmarkAuthorize(b *testing.B) {
	r := newFixture(command.Limits{})
	line := [][]byte{[]byte("SET"), []byte("app:key"), []byte("v")}
	row := r.Table.Find(line[0])
	for name, rules := range map[string][]string{"all": nil, "few": {"on", "nopass", "+@all", "-@admin", "~x:*", "~app:*"}} {
		b.Run(name, func(b *testing.B) {
			s := r.client(1, 2).s
			if rules != nil {
				user, err := acl.NewUser(r.auth.Catalog, "default").Apply(rules)
				if err != nil {
					b.Fatal(err)
				}
				s.auth.setUser(acl.NewUsers(user).Default(), true)
			}
			b.ReportAllocs()
			for b.Loop() {
				if text := s.auth.authorize(row, line); text != "" {
					b.Fatal(text)
				}
			}
		})
	}
}

// An option that reveals the value needs read permission. A value that looks like such an option
// does not.
func TestValueIsNotAnOption(t *testing.T) {
	r := newFixture(command.Limits{})
	r.send(t, "ACL SETUSER w on nopass +@all %W~*")
	c := r.client(1, 2)
	c.do(t, "AUTH w x")
	for line, want := range map[string]string{
		"SET k get": "+OK\r\n", "SET k v GET": "-NOPERM No permissions to access a key\r\n",
		"DELEX k IFEQ v": "-NOPERM No permissions to access a key\r\n", "KDEL k ifeq v": "-NOPERM No permissions to access a key\r\n",
		"DELEX none": ":0\r\n", "KDEL none IFREV 1": ":0\r\n", "COMMAND GETKEYSANDFLAGS KDEL k": "*1\r\n*2\r\n$1\r\nk\r\n*2\r\n+RM\r\n+delete\r\n",
		"COMMAND GETKEYSANDFLAGS SET k get": "*1\r\n*2\r\n$1\r\nk\r\n*2\r\n+OW\r\n+update\r\n",
	} {
		if got := c.do(t, line); got != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
	if got := c.do(t, "KSET new ifeq"); got != ":1\r\n" {
		t.Errorf("KSET: %q", got)
	}
}

func TestACLErrorsHidePasswords(t *testing.T) {
	r := newFixture(command.Limits{})
	for _, command := range []string{"ACL SETUSER ann <hunter2", "ACL SETUSER ann (>hunter2)", "ACL SETUSER ann ( >hunter2"} {
		if got := r.client(1, 2).do(t, command); !strings.HasPrefix(got, "-ERR") || strings.Contains(got, "hunter2") {
			t.Errorf("%s: %q", command, got)
		}
	}
}
