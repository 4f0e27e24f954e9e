package deploy

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"go.yaml.in/yaml/v3"

	"kahuna/tests/framework/docrun"
)

// controlPlane is etcd, an API server and a controller manager on loopback.
type controlPlane struct {
	t *testing.T
	// sh runs helm and kubectl in the namespace "prod" as a user with the role edit. The file admin in
	// its directory is the kubeconfig of an administrator.
	sh       *docrun.Shell
	port, ca string
	token    string // of the administrator
	client   *http.Client
}

const kubeconfig = `{apiVersion: v1, kind: Config, current-context: test,
  clusters: [{name: test, cluster: {server: "https://127.0.0.1:%s", certificate-authority: certs/apiserver.crt}}],
  users: [{name: test, user: {token: %s}}],
  contexts: [{name: test, context: {cluster: test, user: test, namespace: prod}}]}`

func freePort(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return fmt.Sprint(l.Addr().(*net.TCPAddr).Port)
}

func startControlPlane(t *testing.T) *controlPlane {
	c := &controlPlane{t: t, sh: docrun.NewShell(t, program), port: freePort(t), token: rand.Text()}
	dir, deployer, etcd := c.sh.Dir, rand.Text(), "http://127.0.0.1:"+freePort(t)
	c.sh.Env = []string{"KUBECONFIG=" + dir + "/deployer", "HOME=" + dir, "KUBERNETES_SERVICE_HOST=", "HELM_KUBEAPISERVER=", "HELM_KUBECONTEXT=", "HELM_NAMESPACE=prod"}
	write(t, filepath.Join(dir, "tokens"), c.token+",admin,admin,system:masters\n"+deployer+",deployer,deployer\n")
	write(t, filepath.Join(dir, "admin"), fmt.Sprintf(kubeconfig, c.port, c.token))
	write(t, filepath.Join(dir, "deployer"), fmt.Sprintf(kubeconfig, c.port, deployer))
	c.sh.Run("openssl genrsa -out accounts.key 2048")
	c.sh.Start(fmt.Sprintf("etcd --data-dir etcd --listen-client-urls %s --advertise-client-urls %[1]s --listen-peer-urls %[2]s "+
		"--initial-advertise-peer-urls %[2]s --initial-cluster default=%[2]s", etcd, "http://127.0.0.1:"+freePort(t)))
	c.sh.Start("kube-apiserver --etcd-servers " + etcd + " --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --secure-port " + c.port +
		" --endpoint-reconciler-type none --cert-dir certs --token-auth-file tokens --authorization-mode RBAC" +
		" --service-cluster-ip-range 10.96.0.0/24 --service-account-issuer test --service-account-key-file accounts.key" +
		" --service-account-signing-key-file accounts.key --enable-priority-and-fairness=false")
	await(t, func() error {
		ca, _ := os.ReadFile(filepath.Join(dir, "certs/apiserver.crt")) // The request fails without it.
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(ca)
		c.ca = string(ca)
		c.client = &http.Client{Timeout: patience, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
		return c.do("GET", "/apis/rbac.authorization.k8s.io/v1/clusterroles/system:aggregate-to-view", "", nil)
	})
	c.sh.Start("kube-controller-manager --kubeconfig admin --secure-port 0 --leader-elect=false " +
		"--controllers statefulset,disruption,job,ttl-after-finished,serviceaccount,clusterrole-aggregation,garbagecollector")
	c.sh.Run("export KUBECONFIG=admin; kubectl create namespace prod; kubectl create rolebinding deployer --clusterrole edit --user deployer")
	await(t, func() error {
		_, err := c.sh.Try("kubectl auth can-i create statefulsets && kubectl auth can-i list pods")
		return err
	})
	return c
}

const namespacePath = "/api/v1/namespaces/prod/"

// do sends a request as the administrator, and decodes the response into result unless that is nil.
func (c *controlPlane) do(method, path, body string, result any) error {
	request, err := http.NewRequestWithContext(c.t.Context(), method, "https://127.0.0.1:"+c.port+path, bytes.NewBufferString(body))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+c.token)
	request.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		request.Header.Set("Content-Type", "application/strategic-merge-patch+json")
	}
	response, err := c.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case response.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, data)
	case result == nil:
		return nil
	}
	return yaml.Unmarshal(data, result)
}
