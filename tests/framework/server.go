package framework

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// defaultTimeout bounds how long a server may take to become ready or to exit.
const defaultTimeout = 2 * time.Minute

// ServerConfig describes a server.
type ServerConfig struct {
	Binary string
	Dir    string   // data directory
	Args   []string // additional flags
	Env    []string // additional environment variables, as KEY=value
	// BootID, if not empty, replaces the kernel's boot id for the server. This needs root on Linux.
	BootID string
	// Timeout bounds the wait for readiness. Zero means two minutes.
	Timeout time.Duration
}

// Server is a Kahuna process on loopback ports.
type Server struct {
	*Process
	// The addresses are set once Ready is closed.
	Listen, ClusterListen, Peer, Admin string

	ready chan struct{}

	mu      sync.Mutex
	log     []byte
	scanned int // length of the prefix of log that was searched for the ready line
}

// ExitError is returned for a server that exited before it became ready.
type ExitError struct {
	Code int // -1 if a signal killed it
	Log  string
}

func (e *ExitError) Error() string {
	return fmt.Sprintf("the server exited with code %d:\n%s", e.Code, e.Log)
}

// Message returns the last error that the program printed outside its log.
func (e *ExitError) Message() string {
	for _, line := range slices.Backward(strings.Split(e.Log, "\n")) {
		if text, ok := strings.CutPrefix(line, "kahuna: "); ok {
			return text
		}
	}
	return ""
}

// Panicked reports whether the process died of a panic or a fatal runtime error.
func (e *ExitError) Panicked() bool {
	return strings.Contains("\n"+e.Log, "\npanic: ") || strings.Contains("\n"+e.Log, "\nfatal error: ")
}

// ErrNotReady means that a server kept running but did not become ready.
var ErrNotReady = errors.New("the server is not ready")

// ServerArgs returns the command line of a server with the given data directory and addresses.
func ServerArgs(dir, client, cluster, peer, admin string) []string {
	return []string{"server", "--data-dir", dir, "--log-format", "json",
		"--listen", client, "--cluster-listen", cluster, "--peer-listen", peer, "--admin-listen", admin}
}

// withBootID wraps a command line so that the program sees the given boot id. The wrapper mounts a
// temporary file in dir over the kernel's, so it must run in its own mount namespace.
func withBootID(id, dir string, argv []string) ([]string, error) {
	if id == "" {
		return argv, nil
	}
	f, err := os.CreateTemp(dir, "boot-id-")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	_, err = f.WriteString(id + "\n")
	const script = `mount --bind "$1" /proc/sys/kernel/random/boot_id && rm "$1" && shift && exec "$@"`
	return append([]string{"sh", "-c", script, "sh", f.Name()}, argv...), err
}

// Start starts a server and waits until it is ready. It returns an *ExitError if the server exits
// first. After the timeout it kills the server and returns an error that wraps ErrNotReady.
func Start(cfg ServerConfig) (*Server, error) {
	s, err := Spawn(cfg)
	if err != nil {
		return nil, err
	}
	timeout := cmp.Or(cfg.Timeout, defaultTimeout)
	select {
	case <-s.ready:
	case <-s.ended:
		return nil, &ExitError{s.ExitCode(), s.Log()}
	case <-time.After(timeout):
		s.Kill()
		return nil, fmt.Errorf("%w after %v:\n%s", ErrNotReady, timeout, s.Log())
	}
	if err := s.checkReady(); err != nil {
		s.Kill()
		return nil, err
	}
	return s, nil
}

// Spawn starts a server without waiting for it.
func Spawn(cfg ServerConfig) (*Server, error) {
	const free = "127.0.0.1:0"
	argv := slices.Concat([]string{cfg.Binary}, ServerArgs(cfg.Dir, free, free, free, free), cfg.Args)
	argv, err := withBootID(cfg.BootID, "", argv)
	if err != nil {
		return nil, err
	}
	s := &Server{ready: make(chan struct{})}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env, cmd.Stderr = append(os.Environ(), cfg.Env...), (*logWriter)(s)
	cmd.SysProcAttr = processAttr(cfg.BootID != "")
	if s.Process, err = StartProcess(cmd, ""); err != nil {
		return nil, err
	}
	return s, nil
}

// maxLogBytes bounds the retained log. The older half is dropped when the log exceeds it.
const maxLogBytes = 1 << 20

// logWriter retains a server's log and watches it for the ready line.
type logWriter Server

func (s *logWriter) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.log) > maxLogBytes {
		s.log, s.scanned = s.log[maxLogBytes/2:], max(0, s.scanned-maxLogBytes/2)
	}
	s.log = append(s.log, b...)
	for s.Listen == "" {
		line, _, complete := bytes.Cut(s.log[s.scanned:], []byte("\n"))
		if !complete {
			break
		}
		s.scanned += len(line) + 1
		var l struct {
			Message string `json:"message"`
			Listen  string `json:"listen"`
			Cluster string `json:"cluster-listen"`
			Peer    string `json:"peer-listen"`
			Admin   string `json:"admin-listen"`
		}
		if json.Unmarshal(line, &l) == nil && l.Message == "ready" {
			s.Listen, s.ClusterListen, s.Peer, s.Admin = l.Listen, l.Cluster, l.Peer, l.Admin
			close(s.ready)
		}
	}
	return len(b), nil
}

// checkReady waits until /readyz agrees with the log. On a busy machine a server can briefly lose
// its leader after it has logged that it is ready.
func (s *Server) checkReady() error {
	for deadline := time.Now().Add(defaultTimeout); ; <-time.After(10 * time.Millisecond) {
		status, body, err := s.Get("/readyz")
		if err != nil || status == http.StatusOK {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%w: it logged ready, but /readyz returns %d %s:\n%s", ErrNotReady, status, body, s.Log())
		}
	}
}

// Get requests a path from the admin listener.
func (s *Server) Get(path string) (status int, body string, err error) {
	client := http.Client{Timeout: defaultTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	r, err := client.Get("http://" + s.Admin + path)
	if err != nil {
		return 0, "", err
	}
	defer r.Body.Close()
	b, err := io.ReadAll(io.LimitReader(r.Body, 16<<20))
	return r.StatusCode, string(b), err
}

// Ready is closed when the server has logged that it is ready.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// Log returns the server's standard error output.
func (s *Server) Log() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return string(s.log)
}

// ExitCode returns the exit code of a server that has exited, or -1 if a signal killed it.
func (s *Server) ExitCode() int { return s.State().ExitCode() }

// Stop sends SIGTERM and calls Wait.
func (s *Server) Stop() (code int, err error) {
	if err := s.Signal(syscall.SIGTERM); err != nil {
		return 0, err
	}
	return s.Wait()
}

// Wait returns the server's exit code. It kills a server that does not exit, and returns an error.
func (s *Server) Wait() (code int, err error) {
	if err := s.WaitExit(defaultTimeout); err != nil {
		return 0, fmt.Errorf("%w:\n%s", err, s.Log())
	}
	return s.ExitCode(), nil
}

// MemoryKiB returns the current and peak resident memory of the process.
func (s *Server) MemoryKiB() (now, peak int, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.PID()))
	if err != nil {
		return 0, 0, err
	}
	return field(string(b), "VmRSS:"), field(string(b), "VmHWM:"), nil
}

func field(status, name string) int {
	for line := range strings.Lines(status) {
		if rest, ok := strings.CutPrefix(line, name); ok {
			n, _ := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(rest), "kB")))
			return n
		}
	}
	return 0
}
