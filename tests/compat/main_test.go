package compat

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"kahuna/tests/framework"
)

// addr is where the server of all tests listens, and clusterAddr where it does for cluster-aware
// clients.
var addr, clusterAddr string

// kahunaPath is the path of the server.
var kahunaPath string

func TestMain(m *testing.M) {
	flag.Parse()
	if testing.Short() {
		return
	}
	code, err := runAll(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func runAll(m *testing.M) (int, error) {
	dir, err := os.MkdirTemp("", "compat")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	kahunaPath, err = framework.Build("../..", dir)
	if err != nil {
		return 0, err
	}
	s, err := framework.Start(framework.ServerConfig{Binary: kahunaPath, Dir: dir + "/data"})
	if err != nil {
		return 0, err
	}
	defer s.Kill()
	addr, clusterAddr = s.Listen, s.ClusterListen
	return m.Run(), nil
}
