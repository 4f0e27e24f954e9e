package deploy

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"kahuna/internal/app/config"
	"kahuna/tests/framework/docrun"
)

// container is what a container engine would start from the Dockerfile's image.
type container struct {
	host        string            // its DNS name
	env         []string          // in addition to the image's
	args, probe []string          // the probe includes the program
	files       map[string]string // the content of mounted files, by path
}

var (
	imageVariable = regexp.MustCompile(`(?m)^(?:ENV|   ) (KAHUNA_\S+)`)
	listener      = regexp.MustCompile(`LISTEN=(0\.0\.0\.0)?:`)
)

const (
	password      = "test-password"
	clusterSecret = "a secret only for this test"
)

// runCluster starts each container as a local process, with its own directory for absolute paths and
// a loopback address for its name. It waits for the probes and takes a lock in each container.
func runCluster(t *testing.T, n network, containers []container) {
	var image, names []string
	for _, m := range imageVariable.FindAllStringSubmatch(read(t, root, "Dockerfile"), -1) {
		image = append(image, m[1])
	}
	for i, c := range containers {
		names = append(names, c.host, n.host(i))
	}
	for port, free := range n.ports {
		names = append(names, ":"+port, ":"+free)
	}
	var shells []*docrun.Shell
	for i, c := range containers {
		if unknown := config.UnknownEnv(c.env); len(unknown) > 0 {
			t.Errorf("%s has unknown settings %q", c.host, unknown)
		}
		sh := docrun.NewShell(t, program)
		sh.Replace, sh.Env = []string{"/kahuna", "kahuna"}, []string{smallLog}
		for _, entry := range slices.Concat(image, c.env) {
			entry = listener.ReplaceAllString(entry, "LISTEN="+n.host(i)+":")
			if !strings.HasPrefix(entry, "KAHUNA_NODE_NAME=") {
				entry = strings.NewReplacer(names...).Replace(entry)
			}
			sh.Env = append(sh.Env, strings.Replace(entry, "=/", "="+sh.Dir+"/", 1))
		}
		for path, content := range c.files {
			write(t, filepath.Join(sh.Dir, path), content)
		}
		sh.Start("kahuna " + strings.Join(c.args, " "))
		shells = append(shells, sh)
	}
	for i, sh := range shells {
		await(t, func() error {
			if out, err := sh.Try(strings.Join(containers[i].probe, " ")); err != nil || out != "ready\n" {
				return fmt.Errorf("the probe of %s: %v, %s", containers[i].host, err, out)
			}
			return nil
		})
		// The counter shows that the nodes are one cluster.
		expect(t, sh, "export KAHUNA_PASSWORD="+password+"; kahuna lock first -- true; kahuna seq next visits", fmt.Sprintln(i+1))
	}
	if out, err := shells[0].Try("kahuna seq next visits"); err == nil || !strings.Contains(out, "NOAUTH") {
		t.Errorf("without the password: %v, %s", err, out)
	}
}

func TestCompose(t *testing.T) {
	t.Parallel()
	var file struct {
		Services map[string]struct {
			Environment map[string]string
			Secrets     []string
			Healthcheck struct{ Test []string }
		}
		Secrets map[string]struct{ Environment string }
	}
	if err := yaml.Unmarshal([]byte(read(t, root, "deploy/compose.yaml")), &file); err != nil || len(file.Services) != 3 {
		t.Fatalf("%d services, %v", len(file.Services), err)
	}
	exported := map[string]string{"KAHUNA_PASSWORD": password, "CLUSTER_SECRET": clusterSecret}
	var containers []container
	for name, s := range file.Services {
		c := container{host: name, args: []string{"server"}, probe: s.Healthcheck.Test[1:], files: map[string]string{}}
		for key, value := range s.Environment {
			c.env = append(c.env, key+"="+value)
		}
		for _, secret := range s.Secrets {
			c.files["/run/secrets/"+secret] = exported[file.Secrets[secret].Environment]
		}
		containers = append(containers, c)
	}
	runCluster(t, newNetwork(t), containers)
}

// object has the fields of the chart's Kubernetes objects that the test uses.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		ClusterIP   string `yaml:"clusterIP"`
		NotReady    bool   `yaml:"publishNotReadyAddresses"`
		Unavailable int    `yaml:"maxUnavailable"`
		ServiceName string `yaml:"serviceName"`
		Policy      string `yaml:"podManagementPolicy"`
		Replicas    int
		Template    struct{ Spec podSpec }
	}
}

type podSpec struct {
	Containers []struct {
		Args      []string
		Env       []struct{ Name, Value string }
		Readiness struct{ Exec struct{ Command []string } } `yaml:"readinessProbe"`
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
	}
}

// pods returns the containers of a StatefulSet in the namespace "prod". secrets has the files of each
// Secret.
func pods(set object, secrets map[string]map[string]string) (all []container) {
	spec := set.Spec.Template.Spec
	for i := range set.Spec.Replicas {
		pod, main := fmt.Sprint(set.Metadata.Name, "-", i), spec.Containers[0]
		c := container{host: pod + "." + set.Spec.ServiceName + ".prod.svc.cluster.local", args: main.Args,
			probe: main.Readiness.Exec.Command, files: map[string]string{}}
		for _, e := range main.Env {
			c.env = append(c.env, e.Name+"="+strings.ReplaceAll(e.Value, "$(POD_NAME)", pod))
		}
		for _, mount := range main.Mounts {
			for _, volume := range spec.Volumes {
				for name, content := range secrets[volume.Secret.Name] {
					if volume.Name == mount.Name {
						c.files[mount.Path+"/"+name] = content
					}
				}
			}
		}
		all = append(all, c)
	}
	return all
}

// render lints and renders the chart, checks the objects around the StatefulSet, and returns it.
func render(t *testing.T, sh *docrun.Shell, values string) (set object) {
	sh.Run("helm lint --strict CHART --set " + values)
	sh.Run("helm template locks CHART --namespace prod --set " + values + " > rendered")
	headless, budget := "", 0
	for document := range strings.SplitSeq(read(t, sh.Dir, "rendered"), "\n---\n") {
		var o object
		switch err := yaml.Unmarshal([]byte(document), &o); {
		case err != nil:
			t.Fatal(err)
		case o.Kind == "StatefulSet":
			set = o
		case o.Kind == "Service" && o.Spec.ClusterIP == "None" && o.Spec.NotReady:
			headless = o.Metadata.Name
		case o.Kind == "PodDisruptionBudget":
			budget = o.Spec.Unavailable
		}
	}
	if set.Spec.Replicas != 3 || set.Spec.ServiceName != headless || budget != 1 || set.Spec.Policy != "Parallel" ||
		set.Spec.Template.Spec.Containers[0].Resources.Limits["memory"] == "" {
		t.Fatalf("headless service %q, disruption budget %d, StatefulSet %+v", headless, budget, set)
	}
	return set
}

func TestHelmChart(t *testing.T) {
	t.Parallel()
	docrun.Need(t, "helm", "openssl")
	sh := docrun.NewShell(t, program)
	sh.Replace = []string{"CHART", filepath.Join(root, "deploy/helm/kahuna")}
	if out, err := sh.Try("helm template locks CHART"); err == nil || !strings.Contains(out, "auth.existingSecret is required") {
		t.Errorf("without a secret: %v, %s", err, out)
	}
	secrets := map[string]map[string]string{"auth": {"password": password + "\n", "cluster-secret": clusterSecret}}
	t.Run("plain", func(t *testing.T) {
		runCluster(t, newNetwork(t), pods(render(t, sh, "auth.existingSecret=auth,settings.split-bytes=1gb"), secrets))
	})
	t.Run("TLS", func(t *testing.T) {
		n := newNetwork(t)
		sh.Run(fmt.Sprintf("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test "+
			"-addext subjectAltName=IP:%s,IP:%s,IP:%s -keyout key -out cert", n.host(0), n.host(1), n.host(2)))
		cert := read(t, sh.Dir, "cert")
		secrets["tls"] = map[string]string{"tls.crt": cert, "ca.crt": cert, "tls.key": read(t, sh.Dir, "key")}
		runCluster(t, n, pods(render(t, sh, "auth.existingSecret=auth,tls.clientSecret=tls,tls.peerSecret=tls"), secrets))
	})
}
