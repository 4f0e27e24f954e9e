package conformance

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"
)

// request is one call of a client. The ID of a request also names the object that it creates.
type request struct {
	ID int    `json:"id"`
	Op string `json:"op"`
	On int    `json:"on"` // the object whose method is called

	Name    string `json:"name"`
	Value   string `json:"value"`
	Count   int    `json:"count"`
	Since   int64  `json:"since,string"`
	TTL     int64  `json:"ttl"`  // in milliseconds
	Wait    int64  `json:"wait"` // in milliseconds, or forever
	Shared  bool   `json:"shared"`
	Permits int    `json:"permits"`
	Lease   int    `json:"lease"` // a lease, or 0
	Fence   int    `json:"fence"` // a hold, or 0
	// Cancellable announces a "cancel". A Python thread can be cancelled only if it is the main one.
	Cancellable bool `json:"cancellable"`
	Pessimistic bool `json:"pessimistic"`

	Addrs    []string `json:"addrs"`
	User     string   `json:"user"`
	Password string   `json:"password"`
	DB       int      `json:"db"`
	CA       string   `json:"ca"` // the file of the TLS certificate to trust
	// Key is the file of that certificate's key. With it, the client presents the certificate, and reads both for each connection.
	Key string `json:"key"`
}

const forever = -1

// response is the result of a request.
type response struct {
	ID      int    `json:"id"`
	Value   string `json:"value"`
	Error   string `json:"error"` // the kind of error, or empty
	Message string `json:"message"`
}

// The kinds of errors.
const (
	unavailable = "unavailable"
	uncertain   = "uncertain"
	rejected    = "server"
	collected   = "collected"
	condition   = "condition"
	held        = "held"
	lost        = "lost"
	cancelled   = "cancelled"
)

// agent is a process that runs a client. It is safe for concurrent use.
type agent struct {
	name    string
	process *os.Process
	exited  chan struct{}
	// small is set for the Java client. It has no watches, observers, transactions or adoptions, and all its holds are on leases.
	small bool

	mu      sync.Mutex
	input   *json.Encoder
	lastID  int
	pending map[int]chan response
}

// startAgents starts an agent for every client and every version of its Redis library.
func startAgents(t *testing.T) []*agent {
	self := exec.Command(os.Args[0])
	self.Env = append(os.Environ(), goAgentVariable+"=1")
	all := []*agent{startAgent(t, "go", self)}
	for _, in := range installed(t, pythons) {
		script := in.copy(t, "testdata/agent.py")
		for _, style := range []string{"threads", "asyncio"} {
			all = append(all, startAgent(t, in.name+"-"+style, exec.Command(in.interpreter, script, style)))
		}
	}
	for _, in := range installed(t, nodes) {
		all = append(all, startAgent(t, in.name, exec.Command(in.interpreter, in.copy(t, "testdata/agent.mjs"))))
	}
	for _, in := range installed(t, javas) {
		a := startAgent(t, in.name, exec.Command(in.interpreter, append(javaFlags(in.dir), "Agent")...))
		a.small = true
		all = append(all, a)
	}
	return all
}

// withoutSmall returns the agents whose clients have every feature.
func withoutSmall(agents []*agent) []*agent {
	return slices.DeleteFunc(slices.Clone(agents), func(a *agent) bool { return a.small })
}

func startAgent(t *testing.T, name string, cmd *exec.Cmd) *agent {
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	a := &agent{name: name, process: cmd.Process, exited: make(chan struct{}), input: json.NewEncoder(stdin), pending: map[int]chan response{}}
	go func() {
		defer close(a.exited)
		a.deliver(json.NewDecoder(stdout))
		cmd.Wait()
	}()
	t.Cleanup(func() {
		a.process.Kill()
		<-a.exited
	})
	return a
}

func (a *agent) deliver(output *json.Decoder) {
	for {
		var r response
		if output.Decode(&r) != nil {
			return
		}
		a.mu.Lock()
		to := a.pending[r.ID]
		delete(a.pending, r.ID)
		a.mu.Unlock()
		to <- r
	}
}

// call is a request that has been sent.
type call struct {
	request
	agent  *agent
	result chan response
}

// start sends a request and does not wait for its response.
func (a *agent) start(r request) *call {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lastID++
	r.ID = a.lastID
	c := &call{r, a, make(chan response, 1)}
	a.pending[r.ID] = c.result
	a.input.Encode(r) // wait reports an agent that has exited
	return c
}

// wait returns the response. It may be called once.
func (c *call) wait() response {
	select {
	case r := <-c.result:
		return r
	case <-c.agent.exited:
		return response{Error: "exited", Message: "the agent has exited"}
	case <-time.After(patience):
		return response{Error: "stuck", Message: fmt.Sprint("no response within ", patience)}
	}
}
