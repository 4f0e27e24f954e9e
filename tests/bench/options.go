package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

// Upper bounds of the flags.
const (
	roundsMax  = 100
	clientsMax = 10_000
	secondsMax = 600
	nodesMax   = 9
	rateMax    = 10_000_000
)

// options holds the flags.
type options struct {
	systems   []string
	workloads []workload.Workload
	measure   time.Duration // measured time of a cell in one round
	warmup    time.Duration
	rounds    int
	nodes     []int // cluster sizes
	rate      float64
	quick     bool
	kahuna    string // path of a built binary; empty: build it
	etcd      string // path of a built binary; empty: build it
	baseline  string // path of a second Kahuna binary; empty: none
	dir       string
	json      string
	plots     string
}

var (
	defaultSystems = []string{system.Kahuna, system.KahunaLeader, system.KahunaTwo, system.Redis, system.Etcd, system.EtcdLeader}
	allSystems     = append(slices.Clone(defaultSystems), system.EtcdShared)
)

// parseOptions parses the flags and prints any error to out.
func parseOptions(args []string, out io.Writer) (options, error) {
	var o options
	fs := flag.NewFlagSet("bench", flag.ContinueOnError)
	fs.SetOutput(out)
	systems := fs.String("systems", strings.Join(defaultSystems, ","), "comma-separated systems to compare; also available: "+system.EtcdShared)
	pattern := fs.String("workloads", "", "regular expression; only workloads with a matching id run: "+strings.Join(ids(), " "))
	seconds := fs.Float64("seconds", 1.5, "measured seconds per cell and round; a warm-up of one eighth comes before")
	clients := fs.Int("clients", 50, "number of clients, except in workloads that fix it")
	fs.IntVar(&o.rounds, "rounds", 3, "rounds; the result is the median")
	nodes := fs.String("nodes", "1,3", "comma-separated cluster sizes, all on this machine; Redis runs only with 1")
	fs.Float64Var(&o.rate, "rate", 0, "open-loop rate of all clients together, in operations or pipelines per second; 0 runs a closed loop")
	fs.BoolVar(&o.quick, "quick", false, "smoke test: one round of 0.5 s per cell")
	fs.StringVar(&o.kahuna, "kahuna", "", "path of a kahuna binary (default: build this module)")
	fs.StringVar(&o.baseline, "baseline", "", "path of a second kahuna binary, measured in the same rounds as the system \"baseline\"")
	fs.StringVar(&o.etcd, "etcd", "", "path of an etcd binary (default: build the one of tests/bench/etcd, or else the one in PATH)")
	fs.StringVar(&o.dir, "dir", ".", "directory for the data of all servers, on the disk to be measured")
	fs.StringVar(&o.json, "json", "", "write all measurements to this JSON file")
	fs.StringVar(&o.plots, "plots", "", "write SVG and PNG plots to this directory")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	err := o.chooseNodes(*nodes)
	if err == nil {
		err = o.fill(fs.Args(), *systems, *pattern, *seconds, *clients)
	}
	if err != nil {
		fmt.Fprintln(out, "bench:", err)
	}
	return o, err
}

// fill validates the flags and derives the remaining options.
func (o *options) fill(rest []string, systems, pattern string, seconds float64, clients int) error {
	if o.quick {
		seconds, o.rounds = 0.5, 1
	}
	switch {
	case len(rest) > 0:
		return fmt.Errorf("unexpected argument %q", rest[0])
	case o.rounds < 1 || o.rounds > roundsMax:
		return fmt.Errorf("--rounds must be 1 to %d", roundsMax)
	case !(seconds >= 0.1 && seconds <= secondsMax):
		return fmt.Errorf("--seconds must be 0.1 to %d", secondsMax)
	case o.rate < 0 || o.rate > rateMax:
		return fmt.Errorf("--rate must be 0 to %d", int64(rateMax))
	case clients < 1 || clients > clientsMax:
		return fmt.Errorf("--clients must be 1 to %d", clientsMax)
	}
	o.measure = time.Duration(seconds * float64(time.Second))
	o.warmup = o.measure / 8
	if err := o.chooseSystems(systems); err != nil {
		return err
	}
	if o.baseline != "" {
		o.systems = append(o.systems, system.Baseline)
	}
	return o.chooseWorkloads(pattern, clients)
}

func (o *options) chooseNodes(list string) error {
	for one := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(one))
		if err != nil || n < 1 || n > nodesMax || slices.Contains(o.nodes, n) {
			return fmt.Errorf("--nodes must be distinct comma-separated numbers from 1 to %d, got %q", nodesMax, list)
		}
		o.nodes = append(o.nodes, n)
	}
	return nil
}

// systemsOf returns the systems to run at a cluster size. Redis replication is not comparable with
// consensus, and a single node has no followers.
func (o *options) systemsOf(nodes int) []string {
	return slices.DeleteFunc(slices.Clone(o.systems), func(name string) bool {
		if nodes == 1 {
			return system.OnlyWithSeveralNodes(name)
		}
		return name == system.Redis
	})
}

func (o *options) chooseSystems(list string) error {
	for name := range strings.SplitSeq(list, ",") {
		name = strings.TrimSpace(name)
		if !slices.Contains(allSystems, name) {
			return fmt.Errorf("unknown system %q; choose from %s", name, strings.Join(allSystems, ", "))
		}
		if !slices.Contains(o.systems, name) {
			o.systems = append(o.systems, name)
		}
	}
	return nil
}

func (o *options) chooseWorkloads(pattern string, clients int) error {
	re, err := regexp.Compile(pattern)
	if err != nil {
		return fmt.Errorf("--workloads: %w", err)
	}
	for _, w := range workload.All(clients) {
		if re.MatchString(w.ID) {
			o.workloads = append(o.workloads, w)
		}
	}
	if len(o.workloads) == 0 {
		return errors.New("--workloads matches none of " + strings.Join(ids(), " "))
	}
	return nil
}

func ids() []string {
	var out []string
	for _, w := range workload.All(1) {
		out = append(out, w.ID)
	}
	return out
}
