package deploy

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework/docrun"
)

// object has the fields of the chart's Kubernetes objects that the tests use.
type object struct {
	Kind     string
	Metadata struct {
		Name                string
		Labels, Annotations map[string]string
	}
	Spec struct {
		Type        string
		ClusterIP   string                `yaml:"clusterIP"`
		NotReady    bool                  `yaml:"publishNotReadyAddresses"`
		Unavailable int                   `yaml:"maxUnavailable"`
		ServiceName string                `yaml:"serviceName"`
		Policy      string                `yaml:"podManagementPolicy"`
		Strategy    struct{ Type string } `yaml:"updateStrategy"`
		Replicas    int
		Selector    struct {
			Labels map[string]string `yaml:"matchLabels"`
		}
		Template struct {
			Metadata struct{ Labels map[string]string }
			Spec     podSpec
		}
		Claims    []object `yaml:"volumeClaimTemplates"`
		Endpoints []struct{ Scheme string }
	}
}

type podSpec struct {
	Account string `yaml:"serviceAccountName"`
	Spread  []struct {
		Key string `yaml:"topologyKey"`
	} `yaml:"topologySpreadConstraints"`
	Containers []struct {
		Image     string
		Args      []string
		Env       []struct{ Name, Value string }
		Readiness struct{ Exec struct{ Command []string } } `yaml:"readinessProbe"`
		Liveness  struct {
			HTTP *struct{ Path, Scheme string } `yaml:"httpGet"`
			TCP  *struct{ Port string }         `yaml:"tcpSocket"`
		} `yaml:"livenessProbe"`
		Resources struct{ Limits map[string]string }
		Mounts    []struct {
			Name string
			Path string `yaml:"mountPath"`
		} `yaml:"volumeMounts"`
	}
	Volumes []struct {
		Name   string
		Secret struct {
			Name string `yaml:"secretName"`
		}
		Claim struct {
			Name string `yaml:"claimName"`
		} `yaml:"persistentVolumeClaim"`
	}
}

// release is the release "kahuna" in the namespace "prod".
type release struct {
	t       *testing.T
	sh      *docrun.Shell
	secrets map[string]map[string]string // the files of each Secret
	claims  string                       // has a directory for each claim
	zone    string                       // the pods' zone label
	objects map[string]object            // by kind and name, as last rendered
}

func newRelease(t *testing.T) *release {
	t.Parallel()
	longtest.Need(t, "helm")
	r := &release{t: t, sh: docrun.NewShell(t, program), claims: t.TempDir(),
		secrets: map[string]map[string]string{"auth": {"password": password + "\n", "cluster-secret": clusterSecret}}}
	r.sh.Replace = []string{"deploy/helm/kahuna", filepath.Join(root, "deploy/helm/kahuna"), "helm install", "helm template --namespace prod",
		"helm upgrade", "helm template --namespace prod --is-upgrade", "s3://backups/kahuna", "/claims/backups/full"}
	write(t, filepath.Join(r.sh.Dir, "values.yaml"), "auth: {existingSecret: auth}")
	return r
}

const install = "helm install kahuna deploy/helm/kahuna -f values.yaml "

// render renders the objects that a helm command would apply, and returns the StatefulSet.
func (r *release) render(command string) object {
	r.t.Helper()
	r.sh.Run(strings.TrimSpace(command) + " > rendered")
	r.objects = map[string]object{}
	for document := range strings.SplitSeq(read(r.t, r.sh.Dir, "rendered"), "\n---\n") {
		var o object
		if err := yaml.Unmarshal([]byte(document), &o); err != nil {
			r.t.Fatal(err)
		}
		r.objects[o.Kind+" "+o.Metadata.Name] = o
	}
	return r.objects["StatefulSet kahuna"]
}

// job returns the Job that was last rendered, or the zero object.
func (r *release) job() object {
	for _, o := range r.objects {
		if o.Kind == "Job" {
			return o
		}
	}
	return object{}
}

// container returns the container of a pod that belongs to a StatefulSet or a Job.
func (r *release) container(owner object, pod string) container {
	spec := owner.Spec.Template.Spec
	main := spec.Containers[0]
	c := container{host: pod + "." + owner.Spec.ServiceName + ".prod.svc.cluster.local", args: main.Args,
		probe: main.Readiness.Exec.Command, files: map[string]string{}, volumes: map[string]string{}}
	expand := strings.NewReplacer("$(POD_NAME)", pod, "$(POD_ZONE)", r.zone)
	for _, e := range main.Env {
		c.env = append(c.env, e.Name+"="+expand.Replace(e.Value))
	}
	claims, secrets := map[string]string{}, map[string]string{}
	for _, claim := range owner.Spec.Claims {
		claims[claim.Metadata.Name] = claim.Metadata.Name + "-" + pod
	}
	for _, volume := range spec.Volumes {
		claims[volume.Name], secrets[volume.Name] = volume.Claim.Name, volume.Secret.Name
	}
	for _, mount := range main.Mounts {
		if claim := claims[mount.Name]; claim != "" {
			c.volumes[mount.Path] = filepath.Join(r.claims, claim)
		}
		for name, content := range r.secrets[secrets[mount.Name]] {
			c.files[mount.Path+"/"+name] = content
		}
	}
	return c
}

func (r *release) pods(set object) (all []container) {
	for i := range set.Spec.Replicas {
		all = append(all, r.container(set, fmt.Sprint(set.Metadata.Name, "-", i)))
	}
	return all
}

func selects(selector, labels map[string]string) bool {
	for name, value := range selector {
		if labels[name] != value {
			return false
		}
	}
	return len(selector) > 0
}

func TestHelmObjects(t *testing.T) {
	r := newRelease(t)
	r.sh.Run("helm lint --strict deploy/helm/kahuna -f values.yaml")
	set := r.render(install + "--set serviceMonitor.enabled=true,serviceAccount.annotations.role=backups")
	pod := set.Spec.Template
	peers, console := r.objects["Service "+set.Spec.ServiceName], r.objects["Service kahuna-console"]
	budget, monitor := r.objects["PodDisruptionBudget kahuna"].Spec, r.objects["ServiceMonitor kahuna"].Spec.Selector.Labels
	for claim, holds := range map[string]bool{
		"all pods start together":            set.Spec.Policy == "Parallel" && set.Spec.Replicas == 3,
		"pods find each other before ready":  peers.Spec.ClusterIP == "None" && peers.Spec.NotReady,
		"the controller updates the pods":    set.Spec.Strategy.Type == "RollingUpdate",
		"there is no Job and no Role":        r.job().Kind == "" && r.objects["Role kahuna-rollout"].Kind == "",
		"a stopping node waits":              slices.Contains(r.pods(set)[0].env, "KAHUNA_SHUTDOWN_WAIT_MS=270s"),
		"a ready node has caught up":         slices.Contains(r.pods(set)[0].env, "KAHUNA_READY_AFTER_CATCH_UP=true"),
		"the budget is one node":             budget.Unavailable == 1 && selects(budget.Selector.Labels, pod.Metadata.Labels),
		"the nodes' account has a role":      r.objects["ServiceAccount kahuna"].Metadata.Annotations["role"] == "backups",
		"the console is served in an outage": console.Spec.NotReady,
		"each node is scraped once":          selects(monitor, console.Metadata.Labels) && !selects(monitor, peers.Metadata.Labels),
		"the pods are spread over zones":     len(pod.Spec.Spread) == 1 && pod.Spec.Spread[0].Key == "topology.kubernetes.io/zone",
		"the memory is limited":              pod.Spec.Containers[0].Resources.Limits["memory"] != "",
	} {
		if !holds {
			t.Errorf("it is false that %s", claim)
		}
	}
	// The kubelet cannot present a certificate.
	set = r.render(install + "--set tls.clientSecret=tls,settings.ADMIN_LISTEN_TLS=yes,settings.tls-auth-clients=yes")
	if probe := set.Spec.Template.Spec.Containers[0].Liveness; probe.HTTP != nil || probe.TCP == nil {
		t.Errorf("with client certificates, the liveness probe is %+v", probe)
	}
}

func TestHelmOptionalFields(t *testing.T) {
	r := newRelease(t)
	const policy = "--set networkPolicy.enabled=true"
	for _, c := range []struct {
		flags, text string
		rendered    bool
	}{
		{"", "rollingUpdate: partition: 0", true}, // A deleted pod gets the new values.
		{"--set updateStrategy.rollingUpdate.partition=2", "rollingUpdate: partition: 2", true},
		{"--kube-version 1.30.0", "sleep: {seconds: 5}", true},
		{"--kube-version 1.29.9", "preStop", false},
		{"--kube-version 1.30.0 --set preStopSeconds=0", "preStop", false},
		{"--kube-version 1.30.0 --set terminationGracePeriodSeconds=3", "preStop", false},
		{"", "NetworkPolicy", false},
		{"", "PrometheusRule", false},
		{"--set prometheusRule.enabled=true", "groups: - name: kahuna rules:", true},
		{policy, "[{port: peer}] from: - podSelector:", true},
		{policy, "sentinel", false},
		{policy + ",sentinel.enabled=true", "{port: redis-cluster}, {port: sentinel}]", true},
		{policy + ",sentinel.enabled=true", "{name: sentinel, port: 26379, targetPort: sentinel}", true},
		{policy + ",settings.sentinel-listen=:5000", "{name: sentinel, containerPort: 5000}", true},
		{policy, "{port: redis-cluster}] - ports: [{port: admin}]", true},
		{policy + ",networkPolicy.clients[0].ipBlock.cidr=192.0.2.0/24", "{port: redis-cluster}] from: - ipBlock: cidr: 192.0.2.0/24", true},
		{policy + ",networkPolicy.admins[0].ipBlock.cidr=192.0.2.0/24", "app.kubernetes.io/name: kahuna-job", true},
	} {
		r.render("set -f; " + install + c.flags)
		if text := strings.Join(strings.Fields(read(t, r.sh.Dir, "rendered")), " "); strings.Contains(text, c.text) != c.rendered {
			t.Errorf("with %q, the chart has %q: %v", c.flags, c.text, !c.rendered)
		}
	}
}

func TestChartHasTheCurrentAlerts(t *testing.T) {
	if read(t, root, "deploy/helm/kahuna/files/alerts.yml") != read(t, root, "deploy/monitoring/alerts.yml") {
		t.Error("the chart's copy of the alerts is out of date: run go generate ./tests/deploy")
	}
}

func TestHelmStrictOrder(t *testing.T) {
	r := newRelease(t)
	const strict = install + "--set updateStrategy.type=OnDelete"
	set := r.render(strict)
	job, budget := r.job(), r.objects["PodDisruptionBudget kahuna"].Spec.Selector.Labels
	for claim, holds := range map[string]bool{
		"the controller deletes no pod":     set.Spec.Strategy.Type == "OnDelete",
		"Helm waits for each change":        job.Metadata.Annotations["helm.sh/hook"] == "post-install,post-upgrade,post-rollback",
		"the budget does not count the Job": !selects(budget, job.Spec.Template.Metadata.Labels),
		"only the Job may evict":            job.Spec.Template.Spec.Account == "kahuna-rollout" && set.Spec.Template.Spec.Account == "kahuna",
	} {
		if !holds {
			t.Errorf("it is false that %s", claim)
		}
	}
	// The Job's command line is valid up to the point where it needs Kubernetes.
	out, _ := r.sh.Try("KUBERNETES_SERVICE_HOST= kahuna " + strings.Join(job.Spec.Template.Spec.Containers[0].Args, " "))
	if !strings.Contains(out, "run kahuna rollout in a pod") {
		t.Errorf("the Job printed %q", out)
	}
	for change, renames := range map[string]bool{"replicas=3": false, "settings.log-level=debug": true, "image.tag=9.9.9": true, "rollout.imageTag=9.9.9": true} {
		r.render(strict + "," + change)
		if name := r.job().Metadata.Name; (name != job.Metadata.Name) != renames {
			t.Errorf("%s: the Job %s becomes %s", change, job.Metadata.Name, name)
		}
	}
}

func TestHelmCustomObjects(t *testing.T) {
	r := newRelease(t)
	write(t, filepath.Join(r.sh.Dir, "values.yaml"), `
auth: {existingSecret: auth}
fullnameOverride: locks
nameOverride: coordinator
commonLabels: {team: core}
commonAnnotations: {owner: core}
service: {type: LoadBalancer, annotations: {scheme: internal}}
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
updateStrategy: {type: OnDelete}`)
	r.render(install)
	for name, o := range r.objects {
		if !strings.HasPrefix(o.Metadata.Name, "locks") || o.Metadata.Labels["app.kubernetes.io/name"] != "coordinator" ||
			o.Metadata.Labels["team"] != "core" || o.Metadata.Annotations["owner"] != "core" {
			t.Errorf("%s has the metadata %+v", name, o.Metadata)
		}
	}
	text, service := read(t, r.sh.Dir, "rendered"), r.objects["Service locks"]
	if service.Spec.Type != "LoadBalancer" || service.Metadata.Annotations["scheme"] != "internal" ||
		strings.Contains(text, "runAsUser") || !strings.Contains(text, "runAsNonRoot: true") || !strings.Contains(text, "defaultMode: 292") {
		t.Errorf("the chart is:\n%s", text)
	}
}

func TestHelmRejectsBadValues(t *testing.T) {
	r := newRelease(t)
	for values, want := range map[string]string{
		"auth.existingSecret=":                     "auth.existingSecret is required",
		"replica=5":                                "replica",
		"persistence.storageclass=fast":            "storageclass",
		"extraEnv[0].name=KAHUNA_ADMIN_LISTEN_TLS": "move it to settings",
		"serviceMonitor.enabled=true,settings.admin-listen-tls=true": "serviceMonitor.tlsConfig is required",
		"bootstrap.job=restore": "name the backups",
		"bootstrap.job=restore,bootstrap.args[0]=file --is-upgrade":                                   "only for helm install",
		"bootstrap.job=restore,bootstrap.args[0]=file":                                                "lacks --sequence-skip",
		"bootstrap.job=recover,bootstrap.claims[0]=data-kahuna-1,bootstrap.args[0]=--sequence-skip=0": "set another persistence.name",
	} {
		if out, err := r.sh.Try("set -f; " + install + "--set " + values); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: %v, printed %.500q, want %q", values, err, out, want)
		}
	}
}

func TestHelmClusterWithTLS(t *testing.T) {
	r := newRelease(t)
	longtest.Need(t, "openssl")
	n := newNetwork(t)
	r.sh.Run(fmt.Sprintf("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test "+
		"-addext subjectAltName=IP:%s,IP:%s,IP:%s -keyout key -out cert", n.host(0), n.host(1), n.host(2)))
	cert := read(t, r.sh.Dir, "cert")
	r.secrets["tls"] = map[string]string{"tls.crt": cert, "ca.crt": cert, "tls.key": read(t, r.sh.Dir, "key")}
	r.secrets["own"], r.zone = map[string]string{"key": strings.Repeat("k", 32)}, "eu-west-1a"
	write(t, filepath.Join(r.sh.Dir, "values.yaml"), `
auth: {existingSecret: auth}
tls: {clientSecret: tls, peerSecret: tls}
settings: {admin-listen-tls: true, split-bytes: 1073741824}
extraEnv: [{name: KAHUNA_BACKUP_ENCRYPTION_KEY_FILE, value: /own/key}]
extraVolumes: [{name: own, secret: {secretName: own}}]
extraVolumeMounts: [{name: own, mountPath: /own}]
serviceMonitor: {enabled: true, tlsConfig: {serverName: kahuna}}`)
	set := r.render(install)
	pods := r.pods(set)
	all, _ := runCluster(t, n, pods, 0)
	expect(t, all[0], "KAHUNA_PASSWORD="+password+" kahuna status --json || true", `"eu-west-1a"`)
	if !slices.Contains(pods[0].env, "KAHUNA_BACKUP_ENCRYPTION_KEY_FILE=/own/key") || r.objects["ServiceMonitor kahuna"].Spec.Endpoints[0].Scheme != "https" {
		t.Errorf("the chart is:\n%s", read(t, r.sh.Dir, "rendered"))
	}

	probe := set.Spec.Template.Spec.Containers[0].Liveness.HTTP
	kubelet := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	response, err := kubelet.Get(strings.ToLower(probe.Scheme) + "://" + n.addr(0, "6382") + probe.Path)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		t.Errorf("the liveness probe %+v gets %s", probe, response.Status)
	}
}

// A cluster is restored from its backup, and then recovered from one of its claims.
func TestHelmRestoreAndRecover(t *testing.T) {
	r := newRelease(t)
	steps := docrun.Blocks(t, page("containers.md"), "Restore or recover", 3)
	all, stop := runCluster(t, newNetwork(t), r.pods(r.render(install+"--set replicas=1")), 0)
	all[0].Run(fmt.Sprintf("mkdir '%s/backups'; KAHUNA_PASSWORD=%s kahuna backup '%[1]s/backups/full'", r.claims, password))
	stop()
	for name, step := range map[string]string{"restored": strings.TrimSpace(steps[0]) + " --set 'bootstrap.claims={backups}'", "recovered": steps[1]} {
		rename := strings.NewReplacer("name=restored", "name="+name)
		if set := r.render(rename.Replace(step)); set.Spec.Replicas != 0 || r.objects["PersistentVolumeClaim "+name+"-kahuna-0"].Kind == "" {
			t.Fatalf("the chart is:\n%s", read(t, r.sh.Dir, "rendered"))
		}
		job := r.container(r.objects["Job kahuna-bootstrap"], "kahuna-0")
		expect(t, shells(t, newNetwork(t), []container{job})[0], "kahuna "+strings.Join(job.args, " "), "1 sequence")
		_, stop = runCluster(t, newNetwork(t), r.pods(r.render(rename.Replace(steps[2]))), 1+1000000)
		stop()
	}
}
