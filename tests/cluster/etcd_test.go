package cluster

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"kahuna/tests/framework"
)

// etcdProgram returns the binary of -etcd, or else builds the pinned version.
func etcdProgram(t *testing.T) string {
	if *etcdFlag != "" {
		return *etcdFlag
	}
	binary := filepath.Join(t.TempDir(), "etcd")
	if err := framework.GoBuild(t.Context(), filepath.Join(root, "tests", "bench", "etcd"), binary); err != nil {
		t.Fatal(err)
	}
	return binary
}

// etcdServer describes a cluster of an etcd binary with its default settings.
func etcdServer(binary string) server {
	write := func(c *framework.Cluster, i int, key string) error {
		key = base64.StdEncoding.EncodeToString([]byte(key))
		return askEtcd(c, i, "/v3/kv/put", fmt.Sprintf(`{"key":%q,"value":%[1]q}`, key), new(struct{}))
	}
	ready := func(c *framework.Cluster) (err error) {
		for _, i := range c.Members() {
			err = errors.Join(err, write(c, i, "ready"))
		}
		return err
	}
	return server{
		cluster: framework.ClusterConfig{Program: binary, Foreign: &framework.Foreign{Args: etcdArgs, Ready: ready}},
		leads:   etcdLeads,
		write:   write,
	}
}

func etcdArgs(c *framework.Cluster, i int) []string {
	var members []string
	for k := range c.Size() {
		members = append(members, framework.Name(k)+"=http://"+c.Addr(k, framework.PeerPort))
	}
	client, peer := "http://"+c.Addr(i, framework.ClientPort), "http://"+c.Addr(i, framework.PeerPort)
	return []string{"--name", framework.Name(i), "--data-dir", c.DataDir(i), "--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", strings.Join(members, ",")}
}

func etcdLeads(c *framework.Cluster, i int) bool {
	var status struct {
		Leader string
		Header struct {
			MemberID string `json:"member_id"`
		}
	}
	return askEtcd(c, i, "/v3/maintenance/status", "{}", &status) == nil && status.Leader == status.Header.MemberID
}

// etcdClient uses no proxy.
var etcdClient = http.Client{Timeout: probeTimeout, Transport: new(http.Transport)}

func askEtcd(c *framework.Cluster, i int, path, body string, response any) error {
	r, err := etcdClient.Post("http://"+c.Addr(i, framework.ClientPort)+path, "application/json", strings.NewReader(body))
	if err != nil {
		return err
	}
	defer r.Body.Close()
	if r.StatusCode != http.StatusOK {
		return fmt.Errorf("%s returned %s", path, r.Status)
	}
	return json.NewDecoder(r.Body).Decode(response)
}
