package deploy

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/tests/framework"
)

// root is the module's directory, and program the binary under test.
var root, program string

func TestMain(m *testing.M) {
	var err error
	if root, err = filepath.Abs("../.."); err != nil {
		panic(err)
	}
	os.Exit(framework.Main(m, root, &program))
}

// patience bounds every wait. It allows for a heavily loaded machine.
const patience = 2 * time.Minute

// await waits until missing returns nil.
func await(t *testing.T, missing func() error) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for err := missing(); err != nil; err = missing() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out: %v", err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// awaitReply repeats a command until its reply contains want.
func awaitReply(t *testing.T, o client.Options, want string, args ...string) {
	t.Helper()
	c := client.New(o)
	defer c.Close()
	await(t, func() error {
		r, err := c.Do(t.Context(), args...)
		if err == nil && !strings.Contains(r.Text, want) {
			err = fmt.Errorf("%q returned %q, want %q", args, r.Text, want)
		}
		return err
	})
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func write(t *testing.T, path, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func page(name string) string { return filepath.Join(root, "docs", "operations", name) }

// network stands in for several machines. Each has its own loopback address, and all use the same
// free ports instead of 6379 to 6382.
type network struct {
	prefix string
	ports  map[string]string
}

func newNetwork(t *testing.T) network {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has many loopback addresses by default")
	}
	if err := framework.NoteSources(root); err != nil {
		t.Fatal(err)
	}
	n := network{fmt.Sprintf("127.%d.%d.", 1+rand.N(250), rand.N(250)), map[string]string{}}
	for _, port := range []string{"6379", "6380", "6381", "6382", "26379"} {
		l, err := net.Listen("tcp", n.host(0)+":0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		_, n.ports[port], _ = net.SplitHostPort(l.Addr().String())
	}
	return n
}

func (n network) host(machine int) string { return fmt.Sprint(n.prefix, machine+1) }

// addr returns the address that stands in for a machine's default port.
func (n network) addr(machine int, port string) string { return n.host(machine) + ":" + n.ports[port] }

func (n network) client(machine int, password string) client.Options {
	return client.Options{Addrs: []string{n.addr(machine, "6379")}, Password: password}
}

// listeners returns the variables that move all default listeners to a machine's addresses.
func (n network) listeners(machine int) []string {
	return []string{"KAHUNA_LISTEN=" + n.addr(machine, "6379"), "KAHUNA_CLUSTER_LISTEN=" + n.addr(machine, "6380"),
		"KAHUNA_PEER_LISTEN=" + n.addr(machine, "6381"), "KAHUNA_ADMIN_LISTEN=" + n.addr(machine, "6382")}
}

// smallLog keeps the nodes from preallocating large files.
const smallLog = "KAHUNA_LOG_SEGMENT_BYTES=8MiB"
