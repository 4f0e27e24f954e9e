package rollout

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// ServiceAccountDir is where Kubernetes mounts a pod's credentials.
	ServiceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"
	// revisionLabel identifies the template from which the controller created a pod.
	revisionLabel  = "controller-revision-hash"
	requestTimeout = 10 * time.Second
)

// ErrRefused marks a failure that waiting does not end.
var ErrRefused = errors.New("the rollout cannot continue")

// API is a client for the three requests that a rollout sends to the Kubernetes API server.
type API struct {
	url, namespace string
	tokenFile      string // read for each request, because Kubernetes replaces the token
	client         *http.Client
}

// NewAPI returns a client for the server at addr. dir has the files ca.crt, namespace and token.
func NewAPI(addr, dir string) (*API, error) {
	ca, caErr := os.ReadFile(filepath.Join(dir, "ca.crt"))
	namespace, err := os.ReadFile(filepath.Join(dir, "namespace"))
	if err := errors.Join(caErr, err); err != nil {
		return nil, fmt.Errorf("cannot read the service account: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("ca.crt in %s contains no PEM certificate", dir)
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots}}
	return &API{url: "https://" + addr, namespace: strings.TrimSpace(string(namespace)), tokenFile: filepath.Join(dir, "token"),
		client: &http.Client{Transport: transport, Timeout: requestTimeout}}, nil
}

type statefulSet struct {
	Metadata struct{ Generation int64 }
	Spec     struct{ Replicas int }
	Status   struct {
		ObservedGeneration int64
		UpdateRevision     string
	}
}

type pod struct {
	Metadata struct {
		Name, UID         string
		Labels            map[string]string
		DeletionTimestamp string
	}
	Spec struct {
		Containers []struct {
			Env   []struct{ Name, Value string }
			Ports []struct {
				Name          string
				ContainerPort int
			}
		}
	}
	Status struct {
		PodIP      string
		Conditions []condition
	}
}

type condition struct{ Type, Status string }

func (p *pod) terminating() bool { return p.Metadata.DeletionTimestamp != "" }

func (p *pod) ready() bool {
	return !p.terminating() && slices.Contains(p.Status.Conditions, condition{"Ready", "True"})
}

// pods returns the revision of a StatefulSet's template, and its pods in the order of their ordinals.
func (a *API) pods(ctx context.Context, name string) (revision string, pods []*pod, err error) {
	var set statefulSet
	status, err := a.do(ctx, http.MethodGet, "/apis/apps/v1", "statefulsets/"+name, nil, &set)
	switch {
	case status == http.StatusNotFound:
		return "", nil, fmt.Errorf("%w: %w", ErrRefused, err)
	case err != nil:
		return "", nil, err
	case set.Status.ObservedGeneration < set.Metadata.Generation:
		return "", nil, fmt.Errorf("the controller has not seen the change of StatefulSet %s", name)
	}
	for i := range set.Spec.Replicas {
		p := new(pod)
		if _, err := a.do(ctx, http.MethodGet, "/api/v1", fmt.Sprintf("pods/%s-%d", name, i), nil, p); err != nil {
			return "", nil, err
		}
		pods = append(pods, p)
	}
	return set.Status.UpdateRevision, pods, nil
}

// evict deletes a pod if its disruption budget allows that. The UID protects the pod's replacement.
func (a *API) evict(ctx context.Context, p *pod) error {
	type object = map[string]any
	body, err := json.Marshal(object{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": object{"name": p.Metadata.Name},
		"deleteOptions": object{"preconditions": object{"uid": p.Metadata.UID}}})
	if err != nil {
		return err
	}
	_, err = a.do(ctx, http.MethodPost, "/api/v1", "pods/"+p.Metadata.Name+"/eviction", body, new(struct{}))
	return err
}

// do sends a request for a resource of the namespace, and decodes the response into result.
func (a *API) do(ctx context.Context, method, group, resource string, body []byte, result any) (status int, err error) {
	token, err := os.ReadFile(a.tokenFile)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	request, err := http.NewRequestWithContext(ctx, method, a.url+group+"/namespaces/"+a.namespace+"/"+resource, bytes.NewReader(body))
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	request.Header.Set("Content-Type", "application/json")
	response, err := a.client.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	if response.StatusCode < http.StatusMultipleChoices {
		return response.StatusCode, json.NewDecoder(response.Body).Decode(result)
	}
	var failure struct{ Message string }
	_ = json.NewDecoder(io.LimitReader(response.Body, 64<<10)).Decode(&failure) // The status alone is enough.
	err = fmt.Errorf("%s %s: %s: %s", method, resource, response.Status, failure.Message)
	if response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden {
		err = fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return response.StatusCode, err
}
