// Package growth defines the jobs of the benchmark's part "growth", which finds the operations whose cost grows with
// data that they do not return. The caller measures each job at two sizes.
//
// A job's run returns a figure of its result, such as the number of listed keys that have the right value. The job
// fails unless that figure is the expected one.
package growth

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kahuna/tests/bench/resp"
	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

// The bounds of the usual size. The smallest gives each job at least one unit. At ten times the largest, a whole hash
// still fits into a reply of package resp.
const (
	SizeMin = 200
	SizeMax = 100_000
)

// ErrUnavailable means that a job cannot run on this machine or at this size. It does not fail the run.
var ErrUnavailable = errors.New("unavailable")

// step runs a job once and returns the figure of its result.
type step func(*Env) int

// Job is one row of the report.
type Job struct {
	// Name begins with the group of the commands in COMMAND DOCS, or with "cli", "console" or "client".
	Name string
	// Unit is what the cost is divided by. A run has one unit if that is perCall, and otherwise as many as its figure.
	Unit string
	// Once is set if a run uses up its data, and so cannot be repeated.
	Once bool
	// Foreground is set if the cost ends with the last reply, and so omits the background work that follows.
	Foreground bool

	want    func(size int) int // the figure of a right result
	prepare func(*Env)         // runs before the measurement; may be nil
	run     step
	peer    string // system.Redis, system.Etcd, or empty if neither has the job
	peerRun step   // nil if the peer uses run
}

// call returns a job whose runs are one unit each, and must have the figure want.
func call(name string, want int, run step) Job { return each(name, perCall, exactly(want), run) }

// each returns a job whose figure depends on the size.
func each(name, unit string, want func(size int) int, run step) Job {
	return Job{Name: name, Unit: unit, want: want, run: run}
}

// redis returns j with Redis as its peer, which runs the same commands.
func (j Job) redis() Job { return j.redisWith(nil) }

func (j Job) redisWith(run step) Job {
	j.peer, j.peerRun = system.Redis, run
	return j
}

func (j Job) etcd(run step) Job {
	j.peer, j.peerRun = system.Etcd, run
	return j
}

func (j Job) after(prepare func(*Env)) Job {
	j.prepare = prepare
	return j
}

func (j Job) once() Job {
	j.Once = true
	return j
}

func (j Job) foreground() Job {
	j.Foreground = true
	return j
}

// RunsOn reports whether the named system has the job.
func (j Job) RunsOn(name string) bool {
	return name == system.Kahuna || name == system.Baseline || name == j.peer
}

// DataSet is the contents of a store, with the jobs that run on it in turn. No job depends on an earlier one.
type DataSet struct {
	load func(*Env)
	Jobs []Job
}

// Names returns the names of all jobs.
func Names() (names []string) {
	for _, set := range DataSets {
		for _, j := range set.Jobs {
			names = append(names, j.Name)
		}
	}
	return names
}

// DataSetOf returns the data set of a job, which must exist.
func DataSetOf(name string) DataSet {
	return DataSets[slices.IndexFunc(DataSets, func(set DataSet) bool {
		return slices.ContainsFunc(set.Jobs, func(j Job) bool { return j.Name == name })
	})]
}

// Target is the node on which jobs run.
type Target struct {
	System  string   // the name of its system
	Program string   // its executable
	Listen  []string // its addresses, as in system.Instance.Listen
	Size    int
	Dir     string // for the files of the jobs
	// Source returns the address of a Redis server to import from.
	Source func() (string, error)
}

// Env runs the jobs of one data set on a target. It keeps the first error of a job, after which its methods send
// nothing and return zero values.
type Env struct {
	Target
	ctx     context.Context
	err     error
	loaded  bool
	loadErr error

	conn    *resp.Conn       // nil on etcd
	etcd    *clientv3.Client // nil on other systems
	crowd   []*resp.Conn     // further connections of the current job
	closers []io.Closer      // all connections of the current job

	marks     map[string]string // the values of placeholders such as $past
	runs      int               // of the current job, including the one in progress
	clientCPU time.Duration     // used by subcommands and clients in the current run
}

// NewEnv returns an Env that the caller must close.
func NewEnv(ctx context.Context, t Target) *Env {
	return &Env{Target: t, ctx: ctx, marks: map[string]string{}}
}

// Close closes the connections of the current job.
func (e *Env) Close() {
	for _, c := range e.closers {
		_ = c.Close() // No reply is outstanding, unless the job has failed.
	}
	e.closers, e.crowd = nil, nil
}

// Prepare opens new connections and sets the job up. The first call also loads the data set.
func (e *Env) Prepare(set DataSet, j Job) error {
	e.Close()
	e.err, e.runs = e.loadErr, 0
	if e.System != system.Etcd {
		e.conn = e.dial(e.Listen[0])
	} else if c, err := workload.ConnectEtcd(e.Listen[0]); e.ok(err) {
		e.etcd = c
		e.closers = append(e.closers, c)
	}
	if e.err == nil && !e.loaded && set.load != nil {
		set.load(e)
		e.loaded, e.loadErr = true, e.err
	}
	if e.err == nil && j.prepare != nil {
		j.prepare(e)
	}
	return e.err
}

// Result describes a run with a right result.
type Result struct {
	Units     int
	ClientCPU time.Duration // of a subcommand or one of Kahuna's clients
}

// Run runs a prepared job once, and returns an error unless its result is right.
func (e *Env) Run(j Job) (Result, error) {
	run := j.run
	if e.System == j.peer && j.peerRun != nil {
		run = j.peerRun
	}
	e.runs++
	e.clientCPU = 0
	got, want := run(e), j.want(e.Size)
	switch {
	case e.err != nil:
		return Result{}, e.err
	case got != want || got == 0:
		return Result{}, fmt.Errorf("wrong result: its figure is %d, want %d", got, want)
	case j.Unit == perCall:
		return Result{1, e.clientCPU}, nil
	}
	return Result{got, e.clientCPU}, nil
}

// ok keeps err if it is the first error, and reports whether the job has none.
func (e *Env) ok(err error) bool {
	if e.err == nil {
		e.err = err
	}
	return e.err == nil
}
