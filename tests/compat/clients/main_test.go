package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"kahuna/tests/framework"
)

// addr is where the server of all tests listens, and binary the program.
var addr, binary string

func TestMain(m *testing.M) {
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
	if binary, err = framework.Build("../../..", dir); err != nil {
		return 0, err
	}
	one, err := framework.Start(framework.ServerConfig{Binary: binary, Dir: filepath.Join(dir, "data")})
	if err != nil {
		return 0, err
	}
	defer one.Kill()
	addr = one.Listen
	return m.Run(), nil
}

// connect gives a client of go-redis that is closed with the test.
func connect(t *testing.T) *redis.Client {
	t.Helper()
	c := redis.NewClient(&redis.Options{Addr: addr, ReadTimeout: time.Minute})
	t.Cleanup(func() { c.Close() })
	return c
}
