package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/framework/wire"
)

const (
	// overloadSync is the length of a sync under bulk writes. A renewal may take ten.
	overloadSync = 100 * time.Millisecond
	// loginBound is the time in which a user with the right password gets in.
	loginBound = 2 * time.Second
	// gateShare is the least share of the time for long work that the second of two users gets.
	gateShare = 0.4

	storedKeys   = 100_000
	trialClients = 300 // the value of clients-max where a user takes all connections
	password     = "a password that only tests know"
)

var (
	// crowd is the number of clients that overload the CPU.
	crowd = 200 * runtime.GOMAXPROCS(0)

	scan = []string{"KEYS", "*nothing*"}
	// The script is read-only, because any other runs to its end after its client has left.
	script = []string{"EVAL_RO", "local n = 0 for i = 1, 1000000 do n = n + i end return n", "0"}
)

func overloads() []impairment {
	onDisk := framework.ClusterConfig{Dir: os.TempDir()}
	bulkWrites := func(clients, pipeline, valueBytes int) func(*trial) error {
		return func(t *trial) error {
			for _, i := range t.Members() {
				t.DelaySyncs(i, overloadSync)
			}
			var commands [][]string
			for k := range pipeline {
				commands = append(commands, []string{"SET", fmt.Sprint("bulk.", k), strings.Repeat("v", valueBytes)})
			}
			return t.overload(t.flood("heavy", clients, time.Minute, commands...))
		}
	}
	return []impairment{
		{name: "overload by pipelines", cluster: onDisk, prepare: addUsers, outageMax: 10 * overloadSync, inject: bulkWrites(40, 512, 16)},
		{name: "overload by large values", cluster: onDisk, prepare: addUsers, outageMax: 10 * overloadSync, inject: bulkWrites(30, 1, 1<<20)},
		{name: "overload by scans", prepare: addUsersAndKeys, inject: func(t *trial) error { return t.competeFor(scan) }},
		{name: "overload by scripts", prepare: addUsers, inject: func(t *trial) error { return t.competeFor(script) }},
		{name: "overload by watchers", prepare: addUsersAndKeys, inject: func(t *trial) error {
			return t.overload(t.flood("heavy", crowd, time.Minute, []string{"KCHANGES", "stored.", "SINCE", "0", "COUNT", "1000"}))
		}},
		{name: "overload by handshakes", tls: true, inject: floodHandshakes},
		{name: "overload by clients that time out", prepare: addUsersAndKeys, inject: func(t *trial) error {
			before := t.cores()
			if err := t.overload(t.flood("heavy", crowd/2, time.Second, scan)); err != nil {
				return err
			}
			return t.within(rateBound, "the nodes were idle", func() error {
				if now := t.cores(); now > 1.5*before {
					return fmt.Errorf("the nodes use %.1f cores, and used %.1f before the overload", now, before)
				}
				return nil
			})
		}},
		{name: "overload by connections", cluster: framework.ClusterConfig{Args: []string{"--clients-max", fmt.Sprint(trialClients)}},
			prepare: addUsers, inject: takeAllConnections},
		{name: "overload by an old password", prepare: addUsers, inject: func(t *trial) error {
			stop := t.repeat(30, func(ctx context.Context, i int) bool {
				conn, err := t.login(i, "light", "an old password", 10*time.Second)
				if err == nil {
					conn.Close()
				}
				time.Sleep(10 * time.Millisecond)
				return err != nil
			})
			t.watch(*holdFlag / 2)
			return errors.Join(t.expectLogins("light"), t.expectNoElection(*holdFlag/2), stop())
		}},
	}
}

func addUsers(t *trial) error {
	return errors.Join(t.do("ACL", "SETUSER", "heavy", "on", ">"+password, "~*", "+@all", "-@admin"),
		t.do("ACL", "SETUSER", "light", "on", ">"+password, "~*", "+@all", "-@admin"),
		t.do("ACL", "SETUSER", "operator", "on", ">"+password, "~*", "+@all"))
}

func addUsersAndKeys(t *trial) error {
	const batch = 500
	for first := 0; first < storedKeys; first += batch {
		mset := []string{"MSET"}
		for k := range batch {
			mset = append(mset, fmt.Sprintf("stored.{%d}%d", first, k), "v")
		}
		if err := t.do(mset...); err != nil {
			return err
		}
	}
	return addUsers(t)
}

// overload holds an overload, during which no leader may change, and then stops it.
func (t *trial) overload(stop func() error) error {
	return errors.Join(t.expectNoElection(*holdFlag), stop())
}

// repeat starts clients, spread over the nodes, that repeat a step. The returned function stops them.
// It fails if no step has reported that it reached the node.
func (t *trial) repeat(clients int, step func(ctx context.Context, node int) (reached bool)) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	var reached atomic.Bool
	for k := range clients {
		running.Go(func() {
			for ctx.Err() == nil {
				if step(ctx, k%t.Size()) {
					reached.Store(true)
				} else {
					time.Sleep(100 * time.Millisecond)
				}
			}
		})
	}
	return func() error {
		cancel()
		running.Wait()
		if !reached.Load() {
			return errors.New("vacuous: no client of the overload has reached a node")
		}
		return nil
	}
}

// flood makes clients of a user repeat a pipeline without a pause. A client that has no reply after
// timeout sends the pipeline again on a new connection.
func (t *trial) flood(user string, clients int, timeout time.Duration, pipeline ...[]string) (stop func() error) {
	return t.repeat(clients, func(ctx context.Context, i int) bool {
		conn, err := t.login(i, user, password, timeout)
		if err != nil {
			return false
		}
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		for conn.Send(pipeline...) == nil {
			for range pipeline {
				r, err := conn.Receive()
				if err != nil {
					return true
				}
				if strings.HasPrefix(r.Err(), "ERR") || strings.HasPrefix(r.Err(), "NOPERM") {
					t.Load.Fail("%s returned %s", pipeline[0][0], r.Err())
					<-ctx.Done()
				}
			}
		}
		return true
	})
}

func (t *trial) login(i int, user, password string, timeout time.Duration) (*wire.Conn, error) {
	conn, err := wire.Dial(t.Addr(i, framework.ClientPort), timeout)
	if err != nil {
		return nil, err
	}
	r, err := conn.Do("AUTH", user, password)
	if err == nil && r.Err() != "" {
		err = errors.New(r.Err())
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// expectLogins requires that a user logs in at each node at the first attempt.
func (t *trial) expectLogins(user string) error {
	timeout := nemesis.RecoverMax
	if *boundsFlag {
		timeout = loginBound
	}
	for _, i := range t.Members() {
		conn, err := t.login(i, user, password, timeout)
		if err != nil {
			return fmt.Errorf("%s cannot log in at node %d: %w", user, i, err)
		}
		conn.Close()
	}
	return nil
}

// competeFor lets a user with many connections and one with few repeat a command.
func (t *trial) competeFor(command []string) error {
	stopHeavy := t.flood("heavy", crowd, time.Hour, command)
	stopLight := t.flood("light", 2*runtime.GOMAXPROCS(0)*t.Size(), time.Hour, command)
	if err := errors.Join(t.overload(stopHeavy), stopLight()); err != nil {
		return err
	}
	heavy, light := t.gateSeconds("heavy"), t.gateSeconds("light")
	share := light / (heavy + light)
	t.test.Logf("the second user got %.0f%% of %.0f s of long work", 100*share, heavy+light)
	if *boundsFlag && !(share >= gateShare) {
		return fmt.Errorf("the second user got %.1f s of long work and the first %.1f s, want a share of %v", light, heavy, gateShare)
	}
	return nil
}

// gateSeconds returns the time that all nodes have spent on a user's long work.
func (t *trial) gateSeconds(user string) (sum float64) {
	for _, i := range t.Members() {
		info, _ := t.Info(i, "users") // The sum of a missing reply is 0.
		for field := range strings.SplitSeq(info["user_"+user], ",") {
			if value, ok := strings.CutPrefix(field, "long_work_usec="); ok {
				micros, _ := strconv.ParseFloat(value, 64)
				sum += micros / 1e6
			}
		}
	}
	return sum
}

// cores returns the number of cores that the nodes use during the next second.
func (t *trial) cores() float64 {
	before := cpu(t.test, t.Cluster)
	time.Sleep(time.Second)
	return (cpu(t.test, t.Cluster) - before).Seconds()
}

// tlsArgs creates a certificate in dir, and returns the flags that serve it on the cluster port.
func tlsArgs(dir string) ([]string, error) {
	cert, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	out, err := exec.Command("openssl", "req", "-x509", "-newkey", "rsa:3072", "-nodes", "-subj", "/CN=kahuna", "-out", cert, "-keyout", key).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("openssl: %w: %s", err, out)
	}
	return []string{"--cluster-listen-tls", "--tls-cert-file", cert, "--tls-key-file", key}, nil
}

func floodHandshakes(t *trial) error {
	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}
	return t.overload(t.repeat(crowd, func(ctx context.Context, i int) bool {
		conn, err := dialer.DialContext(ctx, "tcp", t.Addr(i, framework.ClusterPort))
		if err != nil {
			return false
		}
		conn.(*tls.Conn).NetConn().(*net.TCPConn).SetLinger(0) // Closed connections must not use up the ports.
		conn.Close()
		return true
	}))
}

// takeAllConnections lets one user open connections until each node refuses one.
func takeAllConnections(t *trial) error {
	for _, i := range t.Members() {
		for taken := 0; ; taken++ {
			conn, err := t.login(i, "heavy", password, time.Minute)
			if err != nil {
				break
			}
			defer conn.Close()
			if taken > trialClients {
				return fmt.Errorf("vacuous: node %d accepted more connections than clients-max", i)
			}
		}
	}
	return errors.Join(t.expectLogins("operator"), t.expectStatus(0, "refused new clients"), t.expectNoElection(*holdFlag))
}

// cpu returns the CPU time that all nodes have used.
func cpu(t *testing.T, p *framework.Cluster) (sum time.Duration) {
	t.Helper()
	const perSecond = 100 // clock ticks in /proc
	for _, i := range p.Members() {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID(i)))
		if err != nil {
			t.Fatal(err)
		}
		// starts at the third field
		fields := strings.Fields(string(b[strings.LastIndexByte(string(b), ')')+1:]))
		for _, at := range []int{14, 15} {
			ticks, err := strconv.Atoi(fields[at-3])
			if err != nil {
				t.Fatal(err)
			}
			sum += time.Duration(ticks) * time.Second / perSecond
		}
	}
	return sum
}
