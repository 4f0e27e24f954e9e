package deploy

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"kahuna/internal/app/config"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
)

// container is what a container engine would start from the Dockerfile's image.
type container struct {
	host        string            // its DNS name
	env         []string          // in addition to the image's
	args, probe []string          // the probe includes the program
	files       map[string]string // the content of mounted files, by path
	volumes     map[string]string // the directories of mounted volumes, by path
}

var (
	imageVariable = regexp.MustCompile(`(?m)^(?:ENV|   ) (KAHUNA_\S+)`)
	listener      = regexp.MustCompile(`LISTEN=(0\.0\.0\.0)?:`)
)

const (
	password      = "test-password"
	clusterSecret = "a secret only for this test"
)

// shells returns a shell for each container, with its own directory for absolute paths and a loopback
// address for its name.
func shells(t *testing.T, n network, containers []container) (all []*docrun.Shell) {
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
	for i, c := range containers {
		if unknown := config.UnknownEnv(c.env); len(unknown) > 0 {
			t.Errorf("%s has unknown settings %q", c.host, unknown)
		}
		sh := docrun.NewShell(t, program)
		sh.Replace, sh.Env = []string{"/kahuna", "kahuna", " /claims/", " claims/"}, []string{smallLog}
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
		for path, dir := range c.volumes {
			sh.Run(fmt.Sprintf("mkdir -p '%s' '.%s' && ln -s '%[1]s' '.%[3]s'", dir, filepath.Dir(path), path))
		}
		all = append(all, sh)
	}
	return all
}

// runCluster starts each container as a local process. It waits for the probes and takes a lock in
// each container. The sequence "visits" must have issued visits values before.
func runCluster(t *testing.T, n network, containers []container, visits int) (_ []*docrun.Shell, stop func()) {
	all := shells(t, n, containers)
	var servers []*framework.Process
	for i, sh := range all {
		server, _ := sh.Start("kahuna " + strings.Join(containers[i].args, " "))
		servers = append(servers, server)
	}
	for i, sh := range all {
		await(t, func() error {
			if out, err := sh.Try(strings.Join(containers[i].probe, " ")); err != nil || out != "ready\n" {
				return fmt.Errorf("the probe of %s: %v, %s", containers[i].host, err, out)
			}
			return nil
		})
		// The counter shows that the nodes are one cluster.
		expect(t, sh, "export KAHUNA_PASSWORD="+password+"; kahuna lock first -- true; echo visit $(kahuna seq next visits)",
			fmt.Sprintln("visit", visits+i+1))
	}
	if out, err := all[0].Try("kahuna seq next visits"); err == nil || !strings.Contains(out, "NOAUTH") {
		t.Errorf("without the password: %v, %s", err, out)
	}
	return all, func() {
		for _, server := range servers {
			server.Kill()
		}
	}
}

func TestCompose(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	var file struct {
		Services map[string]struct {
			Environment    map[string]string
			Secrets, Ports []string
			Restart        string
			Healthcheck    struct{ Test []string }
		}
		Secrets map[string]struct{ Environment string }
	}
	if err := yaml.Unmarshal([]byte(read(t, root, "deploy/compose.yaml")), &file); err != nil || len(file.Services) != 3 {
		t.Fatalf("%d services, %v", len(file.Services), err)
	}
	exported := map[string]string{"KAHUNA_PASSWORD": password, "CLUSTER_SECRET": clusterSecret, "KAHUNA_SENTINEL_LISTEN": ":26379"}
	var containers []container
	for name, s := range file.Services {
		// Docker starts no container with the policy on-failure after a reboot.
		if s.Restart != "unless-stopped" || !slices.ContainsFunc(s.Ports, regexp.MustCompile(`^127\.0\.0\.1:\d+:6382$`).MatchString) {
			t.Errorf("%s has the restart policy %q and the ports %q", name, s.Restart, s.Ports)
		}
		c := container{host: name, args: []string{"server"}, probe: s.Healthcheck.Test[1:], files: map[string]string{}}
		for key, value := range s.Environment {
			c.env = append(c.env, key+"="+cmp.Or(value, exported[key]))
		}
		for _, secret := range s.Secrets {
			c.files["/run/secrets/"+secret] = exported[file.Secrets[secret].Environment]
		}
		containers = append(containers, c)
	}
	n := newNetwork(t)
	all, _ := runCluster(t, n, containers, 0)
	await(t, func() error {
		out, err := all[0].Try("kahuna cli --addr " + n.addr(0, "26379") + " SENTINEL GET-MASTER-ADDR-BY-NAME kahuna")
		if err != nil || !strings.Contains(out, n.ports["6379"]) {
			return fmt.Errorf("the Sentinel port: %v, %s", err, out)
		}
		return nil
	})
	expect(t, all[0], "KAHUNA_PASSWORD="+password+" kahuna status || true", "Sentinel master: n")
}

func TestImageHasCertificatesAndNotices(t *testing.T) {
	for file, lines := range map[string][]string{
		"Dockerfile": {"COPY --from=build /out/ca-certificates.crt /etc/ssl/certs/\n", "deploy/notices > /out/THIRD-PARTY-NOTICES",
			"COPY --from=build /out/THIRD-PARTY-NOTICES"},
		".dockerignore": {"\ndeploy\n!deploy/notices\n"},
	} {
		for _, line := range lines {
			if !strings.Contains(read(t, root, file), line) {
				t.Errorf("%s lacks %q", file, line)
			}
		}
	}
}
