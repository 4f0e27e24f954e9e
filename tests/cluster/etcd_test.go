package cluster

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kahuna/tests/framework"
)

// etcds is a three-node etcd cluster on loopback, for comparison. It is not safe for concurrent
// use.
type etcds struct {
	t       *testing.T
	program string
	dir     string
	clients [3]string // URLs
	peers   [3]string
	procs   [3]*framework.Process
	http    http.Client
}

// startEtcds starts the cluster, or returns nil if etcd is not installed.
func startEtcds(t *testing.T) *etcds {
	t.Helper()
	program, err := exec.LookPath("etcd")
	if err != nil {
		t.Log("skipping the comparison with etcd:", err)
		return nil
	}
	e := &etcds{t: t, program: program, dir: t.TempDir(), http: http.Client{Timeout: 200 * time.Millisecond}}
	addrs, err := framework.FreeAddrs(6)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		e.clients[i], e.peers[i] = "http://"+addrs[i], "http://"+addrs[3+i]
	}
	for i := range 3 {
		e.start(i)
	}
	t.Cleanup(func() {
		for i := range 3 {
			e.procs[i].Kill()
		}
	})
	e.await(func() bool { return e.put(0) && e.put(1) && e.put(2) })
	return e
}

func (e *etcds) start(i int) {
	var members []string
	for k, peer := range e.peers {
		members = append(members, fmt.Sprintf("n%d=%s", k, peer))
	}
	cmd := exec.Command(e.program, "--name", fmt.Sprint("n", i), "--data-dir", filepath.Join(e.dir, fmt.Sprint(i)),
		"--listen-client-urls", e.clients[i], "--advertise-client-urls", e.clients[i], "--listen-peer-urls", e.peers[i],
		"--initial-advertise-peer-urls", e.peers[i], "--initial-cluster", strings.Join(members, ","), "--log-level", "error")
	var err error
	if e.procs[i], err = framework.StartProcess(cmd, ""); err != nil {
		e.t.Fatal(err)
	}
}

// ask sends a request to member i.
func (e *etcds) ask(i int, path, body string, answer any) error {
	request, err := http.NewRequestWithContext(context.Background(), http.MethodPost, e.clients[i]+path, bytes.NewBufferString(body))
	if err != nil {
		return err
	}
	r, err := e.http.Do(request)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", r.Status, b)
	}
	if err != nil || answer == nil {
		return err
	}
	return json.Unmarshal(b, answer)
}

// put writes through member i and reports whether it succeeded in time.
func (e *etcds) put(i int) bool {
	k := base64.StdEncoding.EncodeToString([]byte("k"))
	return e.ask(i, "/v3/kv/put", fmt.Sprintf(`{"key":%q,"value":%q}`, k, k), nil) == nil
}

// leader returns the index of the leader, or -1.
func (e *etcds) leader() int {
	for i := range 3 {
		var s struct {
			Leader string
			Header struct {
				MemberID string `json:"member_id"`
			}
		}
		if err := e.ask(i, "/v3/maintenance/status", "{}", &s); err == nil && s.Leader != "" && s.Leader == s.Header.MemberID {
			return i
		}
	}
	return -1
}

func (e *etcds) await(ok func() bool) {
	e.t.Helper()
	for deadline := time.Now().Add(time.Minute); !ok(); {
		if time.Now().After(deadline) {
			e.t.Fatal("etcd does not answer")
		}
	}
}

// failover kills the leader and returns the time until a write through another member succeeds.
func (e *etcds) failover() time.Duration {
	e.t.Helper()
	leader := -1
	e.await(func() bool { leader = e.leader(); return leader >= 0 && e.put(0) && e.put(1) && e.put(2) })
	began := time.Now()
	e.procs[leader].Kill()
	e.await(func() bool { return e.put((leader + 1) % 3) })
	took := time.Since(began)
	e.start(leader)
	return took
}
