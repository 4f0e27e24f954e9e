package compat

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"kahuna/commands/scripttest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
	"kahuna/tests/framework/wire"
)

// TestHAProxy runs the guide's configuration and freezes a client's node. The kernel of a frozen node still accepts
// and keeps connections, so only the HTTP check and shutdown-sessions can move the client.
func TestHAProxy(t *testing.T) {
	longtest.Need(t, "haproxy")
	nodes := startCluster(t, 3)
	admin := scripttest.Dial(t, nodes[2].Listen)
	for began := time.Now(); !strings.Contains(operate(t, admin, "INFO cluster"), "placement:complete"); {
		if t.Failed() || time.Since(began) > waitMax {
			t.Fatal("the placement is not complete")
		}
		time.Sleep(10 * time.Millisecond)
	}
	balancer := startHAProxy(t, nodes)
	conn := connectThrough(t, balancer, nodes[0])

	must(t, nodes[0].Signal(syscall.SIGSTOP))
	if reply, err := conn.Do("BLPOP", "empty", "0"); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("HAProxy has not closed the connection to the frozen node: %v, %v", reply, err)
	}
	for _, node := range nodes[1:] {
		connectThrough(t, balancer, node)
	}
}

// packagedDefaults stands for the file of HAProxy's packages, to which users add the guide's section.
const packagedDefaults = "defaults\n  mode http\n"

// startHAProxy returns the address of the guide's load balancer.
func startHAProxy(t *testing.T, nodes []*framework.Server) string {
	free, err := framework.FreeAddrs(1)
	must(t, err)
	shell := docrun.NewShell(t, kahunaPath)
	shell.Replace = []string{"bind :6379", "bind " + free[0]}
	for i, node := range nodes {
		_, adminPort, _ := net.SplitHostPort(node.Admin)
		shell.Replace = append(shell.Replace, fmt.Sprintf("10.0.0.%d:6379 port 6382", i+1), node.Listen+" port "+adminPort)
	}
	config := shell.Expand(docrun.Blocks(t, clientsGuide, "A load balancer", 1)[0])
	if strings.Count(config, "127.0.0.1") != len(nodes)+1 {
		t.Fatalf("the test has not replaced all addresses:\n%s", config)
	}
	must(t, os.WriteFile(filepath.Join(shell.Dir, "haproxy.cfg"), []byte(packagedDefaults+config), 0o600))
	shell.Start("haproxy -dW -n 100 -f haproxy.cfg") // -dW makes warnings fatal.
	return free[0]
}

// connectThrough opens connections to a load balancer until one leads to node and completes a write.
func connectThrough(t *testing.T, balancer string, node *framework.Server) *wire.Conn {
	for began := time.Now(); time.Since(began) < waitMax; time.Sleep(50 * time.Millisecond) {
		conn, err := wire.Dial(balancer, waitMax)
		if err != nil {
			continue
		}
		info, err := conn.Do("INFO", "server")
		if err == nil && strings.Contains(info.Text, fmt.Sprintf("process_id:%d\r", node.PID())) {
			if reply, err := conn.Do("SET", "key", "value"); err == nil && reply.Err() == "" {
				t.Cleanup(func() { conn.Close() })
				return conn
			}
		}
		conn.Close()
	}
	t.Fatalf("no write through the load balancer has reached %s", node.Listen)
	return nil
}
