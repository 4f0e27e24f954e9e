package deploy

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/tests/framework/docrun"
	"kahuna/tests/framework/wire"
)

var kubernetes = flag.Bool("kubernetes", false, "test the chart on a Kubernetes control plane on loopback")

// commit120 is the commit of release 1.2.0.
const commit120 = "f9fa369b"

// deployment is the release "kahuna" on a control plane, with a client that writes to it.
type deployment struct {
	*kubelet
	password atomic.Value
}

func TestKubernetes(t *testing.T) {
	if !*kubernetes {
		t.Skip("pass -kubernetes; see docs/internals/testing.md")
	}
	for _, name := range strings.Fields("etcd kube-apiserver kube-controller-manager kubectl helm openssl git") {
		if _, err := exec.LookPath(name); err != nil {
			t.Fatal(err)
		}
	}
	d := &deployment{kubelet: newKubelet(startControlPlane(t))}
	d.password.Store(password)
	d.sh.Replace = []string{"CHART", filepath.Join(root, "deploy/helm/kahuna") + " -f values.yaml",
		"kahuna cli", "kahuna cli --addr " + d.network.host(0)}
	// The long timeouts allow for a busy machine. The kubelet detects the loss of a majority.
	const values = "auth: {existingSecret: kahuna}\nsettings: {request-timeout-ms: 1m, election-timeout-ms: 3s, partitions: 2}\n"
	write(t, filepath.Join(d.sh.Dir, "values-1.2.0.yaml"), values)
	write(t, filepath.Join(d.sh.Dir, "values.yaml"), values+"minReadySeconds: 1\n")
	d.sh.Run(fmt.Sprintf("kubectl create secret generic kahuna --from-literal=password=%s --from-literal=cluster-secret='%s'", password, clusterSecret))

	if out, err := d.try("helm install kahuna CHART --wait --timeout 10s --set image.tag=" + missingTag); err == nil || !strings.Contains(out, "StatefulSet") {
		t.Fatalf("an installation without a ready pod: %v\n%s", err, out)
	}
	d.uninstall()
	d.run("helm install kahuna CHART --wait")
	stopWriter := d.startWriter()
	d.replacesAll("helm upgrade kahuna CHART --wait --set settings.clients-max=101")
	d.revertBadSetting()
	d.rotateSecrets()
	d.updateWhilePodIsDown()
	d.evict()
	d.replacesAll("kubectl rollout restart statefulset/kahuna; kubectl rollout status statefulset/kahuna")
	d.replacesAll("KUBECONFIG=admin helm upgrade kahuna CHART --set updateStrategy.type=OnDelete,settings.clients-max=103")
	d.replacesAll("helm template kahuna CHART --set settings.clients-max=104 | kubectl apply -f -; kubectl rollout status statefulset/kahuna")
	stopWriter()
	d.uninstall()

	d.run(fmt.Sprintf("git -C '%s' archive %s:deploy/helm | tar x; KUBECONFIG=admin helm install kahuna ./kahuna -f values-1.2.0.yaml", root, commit120))
	d.until("all pods are ready", func() bool { return len(d.readyPods()) == 3 })
	stopWriter = d.startWriter()
	d.replacesAll("KUBECONFIG=admin helm upgrade kahuna " + filepath.Join(root, "deploy/helm/kahuna") + " --reuse-values --wait")
	stopWriter()
}

// readyPods returns the UIDs of the nodes that are ready and not terminating.
func (d *deployment) readyPods() map[string]bool {
	uids := map[string]bool{}
	for _, p := range d.pods {
		if p.ready && p.Metadata.Deadline == "" {
			uids[p.Metadata.UID] = true
		}
	}
	return uids
}

// replacesAll runs commands that must not return before three new pods are ready.
func (d *deployment) replacesAll(block string) {
	d.t.Helper()
	before := d.readyPods()
	d.run(block)
	after := d.readyPods()
	for uid := range before {
		delete(after, uid)
	}
	if len(after) != 3 {
		d.t.Fatalf("%s returned when %d new pods were ready", block, len(after))
	}
}

// uninstall removes the release. Its nodes must not wait for each other until their grace period ends.
func (d *deployment) uninstall() {
	d.run("KUBECONFIG=admin helm uninstall kahuna; kubectl wait --for=delete pod -l app.kubernetes.io/name=kahuna --timeout 2m")
}

func (d *deployment) logged(pod, text string) int {
	if d.pods[pod].log == "" {
		return 0
	}
	return strings.Count(read(d.t, d.pods[pod].log), text)
}

func (d *deployment) revertBadSetting() {
	d.run("helm upgrade kahuna CHART --set settings.log-level=loud")
	d.until("a pod refuses the setting", func() bool { return d.logged("kahuna-2", "loud") > 0 })
	d.run("helm rollback kahuna --wait")
	if n := len(d.readyPods()); n != 3 {
		d.t.Fatalf("%d pods are ready after the rollback", n)
	}
}

// rotateSecrets follows rotate.md. The later updates show that restarted pods have the right secrets.
func (d *deployment) rotateSecrets() {
	steps := docrun.Blocks(d.t, page("rotate.md"), "On Kubernetes", 5)
	reload := func(block, setting string) {
		before := map[string]int{}
		for _, pod := range []string{"kahuna-0", "kahuna-1", "kahuna-2"} {
			before[pod] = d.logged(pod, "reloaded the settings")
		}
		d.run(block)
		for pod, count := range before {
			d.until(pod+" has reloaded "+setting, func() bool { return d.logged(pod, "reloaded the settings") > count && d.logged(pod, setting) > 0 })
		}
	}
	const next = "next-password"
	write(d.t, filepath.Join(d.sh.Dir, "password"), password)
	write(d.t, filepath.Join(d.sh.Dir, "password.new"), next)
	d.run(steps[0])
	d.password.Store(next)
	reload(steps[1], "requirepass")
	d.run(steps[2])
	reload(steps[3], "cluster-secret-file")
	reload(steps[4], "cluster-secret-alternate-file")
}

func (d *deployment) updateWhilePodIsDown() {
	d.down = "kahuna-0"
	d.serve(d.pods[d.down], false)
	d.pods[d.down].process.Kill()
	d.run("helm upgrade kahuna CHART --set settings.clients-max=102")
	d.until("the deleted pod waits", func() bool { return d.logged("kahuna-2", "delaying the shutdown") > 0 })
	d.run("sleep 15") // longer than a node waits when waiting cannot help
	if err := d.requestEviction("kahuna-1"); err == nil || !strings.Contains(err.Error(), "disruption budget") {
		d.t.Fatalf("the eviction of the last ready pod: %v", err)
	}
	d.down = ""
	d.replacesAll("kubectl rollout status statefulset/kahuna")
}

func (d *deployment) requestEviction(pod string) error {
	return d.do("POST", namespacePath+"pods/"+pod+"/eviction", fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, pod), nil)
}

// evict evicts one pod, and deletes another at the same time, which bypasses the disruption budget.
func (d *deployment) evict() {
	first, second := d.pods["kahuna-0"], d.pods["kahuna-1"]
	d.until("the budget allows an eviction", func() bool { return d.requestEviction("kahuna-0") == nil })
	d.must(d.do("DELETE", namespacePath+"pods/kahuna-1", "", nil))
	d.until("both pods are replaced", func() bool {
		return d.pods["kahuna-0"] != first && d.pods["kahuna-1"] != second && len(d.readyPods()) == 3
	})
}

// startWriter increments a counter through the service until stop is called. A write that fails, is
// lost or is applied twice fails the test.
func (d *deployment) startWriter() (stop func()) {
	d.inUse = true
	ctx, cancel := context.WithCancel(d.t.Context())
	key, written := fmt.Sprint("counter-", time.Now().UnixNano()), 0
	var writer sync.WaitGroup
	writer.Go(func() {
		for ; ctx.Err() == nil; written++ {
			if err := d.throughService(written, func(addr string) error { return d.increment(addr, key, written+1) }); err != nil {
				d.t.Errorf("write %d failed: %v", written+1, err)
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
	d.t.Cleanup(writer.Wait)
	return func() {
		cancel()
		writer.Wait()
		d.inUse = false
		d.t.Logf("%d writes", written)
	}
}

func (d *deployment) increment(addr, key string, want int) error {
	conn, err := wire.Dial(addr, patience)
	if err != nil {
		return err
	}
	defer conn.Close()
	const script = "if redis.call('INCR', KEYS[1]) ~= tonumber(ARGV[1]) then return redis.error_reply('the counter is wrong') end"
	for _, command := range [][]string{{"AUTH", d.password.Load().(string)}, {"EVAL", script, "1", key, strconv.Itoa(want)}} {
		reply, err := conn.Do(command...)
		if err != nil {
			return err
		}
		if reply.Err() != "" {
			return errors.New(reply.Err())
		}
	}
	return nil
}
