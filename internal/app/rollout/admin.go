package rollout

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"

	"kahuna/internal/app/config"
)

// NewAdmin returns a client for the metrics of pods. They need no password, so an update can change the
// password and the certificates. The client presents the certificates to nodes that ask for one. Like the
// kubelet's probes, it does not verify a node's certificate, which does not name the pod's IP address.
func NewAdmin(certificates []tls.Certificate) *http.Client {
	transport := &http.Transport{DisableKeepAlives: true,
		TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, Certificates: certificates, InsecureSkipVerify: true}}
	return &http.Client{Transport: transport, Timeout: requestTimeout}
}

// view is what one node reports about the cluster.
type view struct{ nodesDown, underReplicated int }

func (r *Rollout) view(ctx context.Context, p *pod) (v view, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, p.adminURL()+"/metrics", nil)
	if err != nil {
		return v, err
	}
	response, err := r.Admin.Do(request)
	if err != nil {
		return v, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return v, fmt.Errorf("the status is %s", response.Status)
	}
	missing := map[string]*int{"kahuna_nodes_down": &v.nodesDown, "kahuna_partitions_under_replicated": &v.underReplicated}
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), " ")
		number, err := strconv.Atoi(value)
		if field := missing[name]; field != nil && err == nil {
			*field = number
			delete(missing, name)
		}
	}
	if len(missing) > 0 {
		return v, errors.New("the node does not report the state of its cluster")
	}
	return v, nil
}

// adminURL returns the address of the port named admin, according to the pod's own settings.
func (p *pod) adminURL() string {
	scheme, port := "http", 0
	for _, c := range p.Spec.Containers {
		for _, named := range c.Ports {
			if named.Name == "admin" && port == 0 {
				port = named.ContainerPort
			}
		}
		for _, variable := range c.Env {
			on, _ := config.ParseBool(variable.Value)
			if on && variable.Name == config.EnvName("admin-listen-tls") {
				scheme = "https"
			}
		}
	}
	return scheme + "://" + net.JoinHostPort(p.Status.PodIP, strconv.Itoa(port))
}
