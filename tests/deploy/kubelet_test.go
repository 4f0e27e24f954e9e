package deploy

import (
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
)

// missingTag is the tag of an image that cannot start.
const missingTag = "missing"

// kubelet stands in for the scheduler, the kubelet and the service of the release "kahuna". It runs
// each pod as a local process. It acts only while the test calls sync.
type kubelet struct {
	*controlPlane
	network network
	release *release
	pods    map[string]*runningPod // by name
	secret  map[string]string      // the Secret "kahuna" as last mounted
	mounted string                 // a link to the directory with its files
	down    string                 // the name of a pod whose container cannot start
	// inUse is set while the test requires a majority of the nodes to run.
	inUse bool

	mu        sync.Mutex      // held during a client's request, so that a pod leaves the service before it stops
	endpoints map[string]bool // the addresses of the ready pods
}

type apiPod struct {
	Metadata struct {
		Name, UID string
		Labels    map[string]string
		Deadline  string `yaml:"deletionTimestamp"`
	}
	Spec podSpec
}

type runningPod struct {
	apiPod
	ordinal          int // -1 for the pod of a Job
	sh               *docrun.Shell
	command, log     string
	process          *framework.Process // nil before the first start
	next             time.Time          // of the next start or probe
	ready, signalled bool
	status           string // as last reported
}

func (p *runningPod) running() bool { return p.process != nil && p.process.Running() }

func newKubelet(c *controlPlane) *kubelet {
	// kahuna rollout reads the admin port from the pod, so the pods keep the chart's ports.
	n := newNetwork(c.t)
	for port := range n.ports {
		n.ports[port] = port
		for i := range 3 {
			l, err := net.Listen("tcp", n.addr(i, port))
			if err != nil {
				c.t.Fatalf("the test needs this address: %v", err)
			}
			l.Close()
		}
	}
	return &kubelet{controlPlane: c, network: n, release: &release{claims: c.t.TempDir()}, pods: map[string]*runningPod{},
		mounted: filepath.Join(c.t.TempDir(), "auth"), endpoints: map[string]bool{}}
}

func (k *kubelet) must(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

// sync makes one pass over the Secret and the pods.
func (k *kubelet) sync() {
	k.mountSecret()
	var list struct{ Items []apiPod }
	k.must(k.do("GET", namespacePath+"pods", "", &list))
	nodes := 0
	for _, current := range list.Items {
		p := k.pods[current.Metadata.Name]
		if p == nil || p.Metadata.UID != current.Metadata.UID {
			if current.Metadata.Deadline != "" || k.do("POST", namespacePath+"pods/"+current.Metadata.Name+"/binding",
				fmt.Sprintf(`{"metadata": {"name": %q, "uid": %q}, "target": {"name": "machine"}}`, current.Metadata.Name, current.Metadata.UID), nil) != nil {
				continue // The pod was deleted before it was scheduled.
			}
			p = k.admit(current)
		}
		p.apiPod = current
		if p.Metadata.Deadline != "" {
			k.terminate(p)
		} else {
			k.keepRunning(p)
		}
		if p.ordinal >= 0 && p.running() {
			nodes++
		}
	}
	if k.inUse && nodes < 2 {
		k.t.Fatalf("only %d of 3 nodes are running", nodes)
	}
	time.Sleep(300 * time.Millisecond)
}

// mountSecret publishes a changed Secret by swapping a symbolic link.
func (k *kubelet) mountSecret() {
	var secret struct{ Data map[string]string }
	k.must(k.do("GET", namespacePath+"secrets/kahuna", "", &secret))
	if maps.Equal(secret.Data, k.secret) {
		return
	}
	k.secret = secret.Data
	dir := k.t.TempDir()
	for name, encoded := range secret.Data {
		content, err := base64.StdEncoding.DecodeString(encoded)
		k.must(err)
		write(k.t, filepath.Join(dir, name), string(content))
	}
	k.must(os.Symlink(dir, k.mounted+".new"))
	k.must(os.Rename(k.mounted+".new", k.mounted))
}

// admit prepares the shell and the command of a new pod.
func (k *kubelet) admit(pod apiPod) *runningPod {
	p := &runningPod{apiPod: pod, ordinal: -1, command: "kahuna " + strings.Join(pod.Spec.Containers[0].Args, " ")}
	k.pods[pod.Metadata.Name] = p
	if _, err := fmt.Sscanf(pod.Metadata.Name, "kahuna-%d", &p.ordinal); err != nil {
		var request struct{ Status struct{ Token string } }
		k.must(k.do("POST", namespacePath+"serviceaccounts/"+pod.Spec.Account+"/token", "{}", &request))
		p.sh = docrun.NewShell(k.t, program)
		p.sh.Env = []string{"KUBERNETES_SERVICE_HOST=127.0.0.1", "KUBERNETES_SERVICE_PORT=" + k.port}
		for name, content := range map[string]string{"token": request.Status.Token, "ca.crt": k.ca, "namespace": "prod"} {
			write(k.t, filepath.Join(p.sh.Dir, name), content)
		}
		p.command += " --service-account . --settle 2s"
		return p
	}
	var owner object
	owner.Spec.ServiceName, owner.Spec.Template.Spec = "kahuna-peers", pod.Spec
	containers := make([]container, 3)
	for i := range containers {
		containers[i].host = k.release.container(owner, fmt.Sprint("kahuna-", i)).host
	}
	containers[p.ordinal] = k.release.container(owner, pod.Metadata.Name)
	p.sh = shells(k.t, k.network, containers)[p.ordinal]
	k.must(os.Mkdir(filepath.Join(p.sh.Dir, "secrets"), 0o700))
	k.must(os.Symlink(k.mounted, filepath.Join(p.sh.Dir, "secrets/auth")))
	return p
}

// keepRunning starts a pod's container, and probes it until it is ready. Only nodes are restarted.
func (k *kubelet) keepRunning(p *runningPod) {
	main := p.Spec.Containers[0]
	startable := !strings.HasSuffix(main.Image, ":"+missingTag) && p.Metadata.Name != k.down && (p.ordinal >= 0 || p.process == nil)
	p.ready = p.ready && p.running()
	switch {
	case p.ready || time.Now().Before(p.next):
	case !p.running() && startable:
		p.process, p.log = p.sh.Start(p.command)
		p.next = time.Now().Add(2 * time.Second)
	case p.running() && p.ordinal >= 0:
		_, err := p.sh.Try(strings.Join(main.Readiness.Exec.Command, " "))
		p.ready, p.next = err == nil, time.Now().Add(time.Second)
	}
	k.serve(p, p.ready)
	k.report(p)
}

// terminate stops a deleted pod within its grace period, and then removes it from the API server.
func (k *kubelet) terminate(p *runningPod) {
	k.serve(p, false)
	deadline, err := time.Parse(time.RFC3339, p.Metadata.Deadline)
	k.must(err)
	switch {
	case !p.running():
		// A finalizer can keep the pod for a while, so this may be repeated and may find it gone.
		_ = k.do("DELETE", namespacePath+"pods/"+p.Metadata.Name, fmt.Sprintf(`{"gracePeriodSeconds": 0, "preconditions": {"uid": %q}}`, p.Metadata.UID), nil)
	case !p.signalled:
		p.signalled = true
		_ = p.process.Signal(syscall.SIGTERM) // The process may have just ended.
	case time.Now().After(deadline):
		k.t.Fatalf("%s has not stopped within its grace period", p.Metadata.Name)
	}
}

func (k *kubelet) report(p *runningPod) {
	phase, ready := "Running", "False"
	if p.ready {
		ready = "True"
	}
	if p.ordinal < 0 && p.process != nil && !p.running() {
		phase = "Failed"
		if p.process.State().Success() {
			phase = "Succeeded"
		}
	}
	if p.status == phase+ready {
		return
	}
	ip := k.network.host(max(p.ordinal, 0))
	status := fmt.Sprintf(`{"status": {"phase": %q, "podIP": %q, "conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`,
		phase, ip, ready, time.Now().UTC().Format(time.RFC3339))
	if err := k.do("PATCH", namespacePath+"pods/"+p.Metadata.Name+"/status", status, nil); err != nil {
		k.t.Log(err)
		return
	}
	p.status = phase + ready
}

// serve adds a node to the service or removes it.
func (k *kubelet) serve(p *runningPod, ready bool) {
	if p.ordinal < 0 {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if addr := k.network.addr(p.ordinal, "6379"); ready {
		k.endpoints[addr] = true
	} else {
		delete(k.endpoints, addr)
	}
}

// throughService calls request with the address of the n-th ready pod, modulo their number.
func (k *kubelet) throughService(n int, request func(addr string) error) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	addrs := slices.Sorted(maps.Keys(k.endpoints))
	if len(addrs) == 0 {
		return errors.New("no pod is ready")
	}
	return request(addrs[n%len(addrs)])
}

// until syncs until a condition holds.
func (k *kubelet) until(what string, holds func() bool) {
	k.t.Helper()
	for deadline := time.Now().Add(3 * patience); !holds(); k.sync() {
		if time.Now().After(deadline) || k.t.Failed() {
			k.t.Fatalf("gave up waiting until %s", what)
		}
	}
}

// try syncs while a block of commands runs.
func (k *kubelet) try(block string) (out string, err error) {
	k.t.Helper()
	ended := make(chan struct{}, 1)
	go func() {
		out, err = k.sh.Try(block)
		ended <- struct{}{}
	}()
	k.until("this ends: "+block, func() bool { return len(ended) > 0 })
	<-ended
	return out, err
}

func (k *kubelet) run(block string) {
	k.t.Helper()
	began := time.Now()
	if out, err := k.try(block); err != nil {
		k.t.Fatalf("%s\nfailed: %v\n%s", block, err, out)
	}
	k.t.Logf("%.0f s: %s", time.Since(began).Seconds(), block)
}
