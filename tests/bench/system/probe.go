package system

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"kahuna/tests/bench/resp"
)

// probeTimeout bounds one attempt to find out whether a server is ready.
const probeTimeout = 2 * time.Second

// probeRESP succeeds when a write is acknowledged.
func (cr Credentials) probeRESP(_ context.Context, addr string) error {
	c, err := cr.dial(addr, probeTimeout)
	if err != nil {
		return err
	}
	defer c.Close()
	var r resp.Reply
	if err := c.Call(&r, "SET", "ready", "1"); err != nil {
		return err
	}
	if !r.IsOK() {
		return fmt.Errorf("SET answered %s", &r)
	}
	return nil
}

// probeReadiness succeeds when the admin port of a Kahuna node reports that the node is ready.
func probeReadiness(ctx context.Context, addr string) error {
	_, err := httpGet(ctx, "http://"+addr+"/readyz")
	return err
}

// probeEtcd succeeds when a linearizable read does, which is what /health tries.
func probeEtcd(ctx context.Context, addr string) error {
	body, err := httpGet(ctx, "http://"+addr+"/health")
	if err != nil {
		return err
	}
	if !strings.Contains(body, `"health":"true"`) {
		return errors.New("not healthy: " + body)
	}
	return nil
}

func httpGet(ctx context.Context, url string) (string, error) {
	return httpGetWithin(ctx, url, probeTimeout)
}

// httpGetWithin returns the body, at most 64 MiB of it, of a reply with status 200.
func httpGetWithin(ctx context.Context, url string, timeout time.Duration) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, 64<<20))
	if err != nil {
		return "", err
	}
	if res.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: status %d: %.200s", url, res.StatusCode, body)
	}
	return string(body), nil
}
