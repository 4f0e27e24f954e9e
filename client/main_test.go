package client_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kahuna/tests/framework"
)

func TestMain(m *testing.M) {
	flag.Parse()
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// run starts a server for the examples, unless -short skips them or -run selects only tests.
func run(m *testing.M) (int, error) {
	os.Unsetenv("KAHUNA_ADDR")
	if testing.Short() {
		err := flag.Set("test.skip", "^Example")
		return m.Run(), err
	}
	if selected := flag.Lookup("test.run").Value.String(); strings.HasPrefix(selected, "Test") && !strings.Contains(selected, "|") {
		return m.Run(), nil
	}
	dir, err := os.MkdirTemp("", "client")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	binary, err := framework.Build("..", dir)
	if err != nil {
		return 0, err
	}
	s, err := framework.Start(framework.ServerConfig{Binary: binary, Dir: filepath.Join(dir, "data")})
	if err != nil {
		return 0, err
	}
	defer s.Kill()
	os.Setenv("KAHUNA_ADDR", s.Listen)
	return m.Run(), nil
}
