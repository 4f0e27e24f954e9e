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

	"kahuna/tests/bench/fleet"
	"kahuna/tests/bench/growth"
	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

// Upper bounds of the flags.
const (
	roundsMax      = 100
	clientsMax     = 10_000
	secondsMax     = 3600
	valueBytesMax  = 1 << 20
	instancesMax   = 100_000
	partitionsMax  = 64
	nodesMax       = 9
	rateMax        = 10_000_000
	poissonRateMax = 20_000 // the parts "cloud" and "fleet" keep all planned arrivals in memory
	sustainMax     = time.Hour
	roundTripMax   = 200 * time.Millisecond // a fifth of the election timeout
)

// options holds the flags.
type options struct {
	parts         []string
	systems       []string
	workloads     *regexp.Regexp // nil: the defaults of each part
	measure       time.Duration  // measured time of a cell in one round; 0: the default of each part
	rounds        int            // 0: the default of each part
	clients       int
	nodes         []int // cluster sizes of the parts "compare" and "growth"
	scaleNodes    int
	warmup        time.Duration // the longest warm-up of a system
	grow          time.Duration
	rest          time.Duration
	roundTrips    []time.Duration
	manyKeys      int
	largeKeys     int
	size          int // the usual size of the part "growth"
	sustain       time.Duration
	rate          float64
	valueBytes    int           // of the part "cloud"; 0: the default of each row
	retention     time.Duration // of the part "cloud"; 0: the default of Kahuna
	quick         bool
	noIdle        bool
	kahuna        string // path of a built binary; empty: build it
	etcd          string // path of a built binary; empty: build it
	zooKeeper     string // class path; empty: that of Debian's package
	baseline      string // path of a second Kahuna binary; empty: none
	baselineParts []string
	noCollection  bool
	dir           string
	tables        string
	json          string
	plots         string
	profiles      string

	// The remaining options belong to the part "fleet".
	instances  int
	partitions int
	cpuPercent int
	spread     bool
	tls        bool
	faults     []string
}

// rawOptions holds the flags that parseOptions converts.
type rawOptions struct {
	parts, baselineParts string
	systems, workloads   string
	nodes, roundTrips    string
	faults               string
	seconds              float64
}

var allSystems = []string{system.Kahuna, system.KahunaLeader, system.Redis, system.Etcd, system.EtcdLeader,
	system.EtcdShared, system.ZooKeeper}

const partsHelp = `comma-separated parts to run:
recipes:     locks, sessions, fenced writes and watches on 3 nodes of Kahuna, ZooKeeper and etcd
calls:       transactions and elections of the Go clients, also with the delays of --round-trips
java:        the locks of the Java library beside Curator's; needs a JDK and Maven
compare:     the systems side by side, at the sizes of --nodes
stores:      Kahuna and etcd with values of 4,000 bytes, with --many-keys, and with scans of three nodes
pessimistic: BEGIN PESSIMISTIC on one node, with and without contention
partitions:  3 nodes with one partition and with six, also with transactions that contend across them
delay:       3 nodes with the delays of --round-trips between them
scale:       the capacity of --scale-nodes nodes for SET, GET, locks and fenced writes, against as many nodes in clusters of three,
             with --clients routed or plain clients per node; one cluster starts from default settings, and grows
             under SET, or under all that --workloads selects
sustained:   pipelined SET on 3 nodes with --large-keys for the time of --sustain, and again ten minutes later
             while the cluster collects those versions; other parts run in between
cloud:       the latency of writes that arrive at random, on capped disks: the workloads disk-1 and disk-3 write large values
             to 1 and 3 nodes, log-1 and log-3 do so with a second volume for each system's log, and zones delays syncs
             and messages; needs Linux, root, loop devices and cgroups
fleet:       what --instances idle clients cost 3 nodes of Kahuna, etcd and ZooKeeper, and what they lose in --faults;
             its workloads are idle and the names of the faults; needs Linux
growth:      the CPU time of every family of commands, the subcommands and the clients at --size and at ten times that size,
             on the clusters of --nodes; several nodes have four partitions and are addressed through a follower; needs Linux`

// parseOptions parses the flags and prints any error to out.
func parseOptions(args []string, out io.Writer) (options, error) {
	var o options
	var raw rawOptions
	fs := flag.NewFlagSet("bench", flag.ContinueOnError)
	fs.SetOutput(out)
	fs.StringVar(&raw.parts, "parts", strings.Join(defaultParts, ","), partsHelp)
	fs.StringVar(&raw.systems, "systems", "kahuna-leader,redis,etcd-leader,zookeeper", "comma-separated systems of the part compare: "+
		strings.Join(allSystems, ", ")+"; the other parts use the same programs")
	fs.StringVar(&raw.workloads, "workloads", "", "regular expression; only workloads with a matching id run (default: a selection per part): "+
		strings.Join(workload.IDs(), " ")+"; in the part growth: "+strings.Join(growth.Names(), " "))
	fs.Float64Var(&raw.seconds, "seconds", 0, "measured seconds per cell and round, after a warm-up of one eighth (default: 1 to 2, by part; 20 to 120 in the part cloud; 15 in the part fleet; 0.1 in the part growth)")
	fs.IntVar(&o.rounds, "rounds", 0, "rounds; the result is the median (default: 1 to 3, by part)")
	fs.DurationVar(&o.warmup, "warmup", 3*time.Minute, "longest time for which a system is kept under load until its rate is level; 0 measures cold systems")
	fs.IntVar(&o.clients, "clients", 50, "number of clients, except in workloads that fix it")
	fs.StringVar(&raw.nodes, "nodes", "1,3", "comma-separated cluster sizes of the parts compare and growth; Redis runs only with 1")
	fs.IntVar(&o.scaleNodes, "scale-nodes", 9, "size of the large cluster in the part scale: 6 or 9")
	fs.DurationVar(&o.grow, "grow", 7*time.Minute, "longest time for which the part scale lets a cluster with default settings split under load; 0 omits that cluster")
	fs.DurationVar(&o.rest, "rest", 90*time.Second, "time without load in which the large clusters of the part scale spread their replicas")
	fs.StringVar(&raw.roundTrips, "round-trips", "20ms", "comma-separated round-trip times between the nodes in the parts delay and calls")
	fs.IntVar(&o.manyKeys, "many-keys", 1_000_000, "number of keys of the large store in the part stores")
	fs.IntVar(&o.largeKeys, "large-keys", 1_000_000, "number of keys in the part sustained")
	fs.IntVar(&o.size, "size", 10_000, "usual number of keys in the part growth; the other sizes of its jobs are proportional")
	fs.DurationVar(&o.sustain, "sustain", 40*time.Second, "duration of each pass of the part sustained, in whole seconds")
	fs.BoolVar(&o.noCollection, "no-collection", false, "skip the second pass of the part sustained")
	fs.Float64Var(&o.rate, "rate", 0, "open-loop rate of all clients together, in operations or pipelines per second; 0 runs a closed loop, or the default rates of the parts cloud and fleet")
	fs.IntVar(&o.valueBytes, "value-bytes", 0, "size of the large values in the part cloud (default: 8,000 or 20,000, by workload)")
	fs.DurationVar(&o.retention, "retention", 0, "Kahuna's history retention in the part cloud; a longer round then includes the collection of old values (default: that of the server)")
	fs.IntVar(&o.instances, "instances", 1000, "number of instances in the part fleet")
	fs.IntVar(&o.partitions, "partitions", 1, "number of Kahuna's partitions in the part fleet")
	fs.IntVar(&o.cpuPercent, "cpu-percent", 50, "the share of its idle CPU time that a node keeps in the fault cpu")
	fs.BoolVar(&o.spread, "spread", false, "set the option Spread of Kahuna's clients in the part fleet")
	fs.BoolVar(&o.tls, "tls", false, "make Kahuna require TLS and a password in the part fleet")
	fs.StringVar(&raw.faults, "faults", "", "comma-separated faults of Kahuna in the part fleet: kill (of the leader), freeze (of the leader), "+
		"restart (rolling), cpu (a shortage; needs root and cgroups)")
	fs.BoolVar(&o.quick, "quick", false, "smoke test: one round of 0.5 s per cell, --sustain 2s, --warmup 0, --grow 0, --rest 0, --no-collection, a tenth of the times of a fleet, and one run of each job of the part growth")
	fs.BoolVar(&o.noIdle, "no-idle", false, "do not measure an idle node in the part compare")
	fs.StringVar(&o.kahuna, "kahuna", "", "path of a kahuna binary (default: build this module)")
	fs.StringVar(&o.baseline, "baseline", "", "path of a second kahuna binary; each kahuna system gets a counterpart that runs it in the same rounds")
	fs.StringVar(&raw.baselineParts, "baseline-parts", strings.Join(allParts, ","), "comma-separated parts in which --baseline runs")
	fs.StringVar(&o.etcd, "etcd", "", "path of an etcd binary (default: build the one of tests/bench/etcd, or else the one in PATH)")
	fs.StringVar(&o.zooKeeper, "zookeeper", "", "Java class path of ZooKeeper and its dependencies (default: "+system.ZooKeeperJar+")")
	fs.StringVar(&o.dir, "dir", ".", "directory for the data of all servers, on the disk to be measured")
	fs.StringVar(&o.tables, "tables", "", "also write the tables to this file; like --json and --plots, it is updated after each part")
	fs.StringVar(&o.json, "json", "", "write all measurements to this JSON file")
	fs.StringVar(&o.plots, "plots", "", "write SVG and PNG plots to this directory")
	fs.StringVar(&o.profiles, "profiles", "", "write profiles of each kahuna node and round to this directory, which slows the servers; "+
		"for allocations, run go tool pprof -sample_index=alloc_space -base X.before.pprof X.after.pprof")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	err := errors.Join(o.checkNumbers(raw.seconds), o.convert(raw))
	hasFleet := slices.Contains(o.parts, report.Fleet)
	hasPoisson := hasFleet || slices.Contains(o.parts, report.Cloud)
	switch {
	case fs.NArg() > 0:
		err = fmt.Errorf("unexpected argument %q", fs.Arg(0))
	case hasPoisson && o.rate > poissonRateMax:
		err = fmt.Errorf("--rate must be at most %d in the parts cloud and fleet, got %g", poissonRateMax, o.rate)
	case err == nil && len(o.stages()) == 0:
		err = errors.New("--parts, --systems, --nodes and --workloads leave nothing to measure; see --help")
	case err == nil && hasFleet:
		err = fleet.CheckFileLimit(o.instances)
	}
	if err != nil {
		fmt.Fprintln(out, "bench:", err)
	}
	return o, err
}

func (o *options) checkNumbers(seconds float64) error {
	switch {
	case o.rounds < 0 || o.rounds > roundsMax:
		return fmt.Errorf("--rounds must be 1 to %d, got %d", roundsMax, o.rounds)
	case seconds != 0 && !(seconds >= 0.1 && seconds <= secondsMax):
		return fmt.Errorf("--seconds must be 0.1 to %d, got %g", secondsMax, seconds)
	case !(o.rate >= 0 && o.rate <= rateMax):
		return fmt.Errorf("--rate must be 0 to %d, got %g", int64(rateMax), o.rate)
	case o.valueBytes != 0 && (o.valueBytes < workload.ValueBytes || o.valueBytes > valueBytesMax):
		return fmt.Errorf("--value-bytes must be %d to %d, got %d", workload.ValueBytes, valueBytesMax, o.valueBytes)
	case o.retention < 0:
		return fmt.Errorf("--retention must not be negative, got %v", o.retention)
	case o.clients < 1 || o.clients > clientsMax:
		return fmt.Errorf("--clients must be 1 to %d, got %d", clientsMax, o.clients)
	case o.instances < 1 || o.instances > instancesMax:
		return fmt.Errorf("--instances must be 1 to %d, got %d", instancesMax, o.instances)
	case o.cpuPercent < 1:
		return fmt.Errorf("--cpu-percent must be at least 1, got %d", o.cpuPercent)
	case o.partitions < 1 || o.partitions > partitionsMax:
		return fmt.Errorf("--partitions must be 1 to %d, got %d", partitionsMax, o.partitions)
	case o.scaleNodes != 6 && o.scaleNodes != 9:
		return fmt.Errorf("--scale-nodes must be 6 or 9, got %d", o.scaleNodes)
	case o.warmup < 0 || o.warmup > sustainMax:
		return fmt.Errorf("--warmup must be 0 to %v, got %v", sustainMax, o.warmup)
	case o.grow < 0 || o.grow > sustainMax:
		return fmt.Errorf("--grow must be 0 to %v, got %v", sustainMax, o.grow)
	case o.rest < 0 || o.rest > sustainMax:
		return fmt.Errorf("--rest must be 0 to %v, got %v", sustainMax, o.rest)
	case o.manyKeys <= workload.Keys || o.manyKeys > workload.KeysMax:
		return fmt.Errorf("--many-keys must be %d to %d, got %d", workload.Keys+1, workload.KeysMax, o.manyKeys)
	case o.largeKeys < 1 || o.largeKeys > workload.KeysMax:
		return fmt.Errorf("--large-keys must be 1 to %d, got %d", workload.KeysMax, o.largeKeys)
	case o.size < growth.SizeMin || o.size > growth.SizeMax:
		return fmt.Errorf("--size must be %d to %d, got %d", growth.SizeMin, growth.SizeMax, o.size)
	case o.sustain < time.Second || o.sustain > sustainMax || o.sustain%time.Second != 0:
		return fmt.Errorf("--sustain must be whole seconds from 1s to %v, got %v", sustainMax, o.sustain)
	}
	return nil
}

// convert validates the raw flags and derives the remaining options.
func (o *options) convert(raw rawOptions) error {
	if o.quick {
		raw.seconds, o.rounds = 0.5, 1
		o.sustain, o.noCollection = 2*time.Second, true
		o.warmup, o.grow, o.rest = 0, 0, 0
	}
	o.measure = time.Duration(raw.seconds * float64(time.Second))
	var errs [7]error
	o.parts, errs[0] = parseList("--parts", raw.parts, oneOf(allParts))
	o.systems, errs[1] = parseList("--systems", raw.systems, oneOf(allSystems))
	o.nodes, errs[2] = parseList("--nodes", raw.nodes, parseNodes)
	o.roundTrips, errs[4] = parseList("--round-trips", raw.roundTrips, parseRoundTrip)
	o.baselineParts, errs[3] = parseList("--baseline-parts", raw.baselineParts, oneOf(allParts))
	if raw.faults != "" {
		o.faults, errs[6] = parseList("--faults", raw.faults, oneOf(allFaults))
	}
	if raw.workloads != "" {
		if o.workloads, errs[5] = regexp.Compile(raw.workloads); errs[5] != nil {
			errs[5] = fmt.Errorf("--workloads: %w", errs[5])
		}
	}
	if o.baseline != "" {
		o.systems = withBaselines(o.systems)
	}
	return errors.Join(errs[:]...)
}

// withBaselines adds the counterpart of each Kahuna system after it.
func withBaselines(systems []string) (all []string) {
	for _, name := range systems {
		if all = append(all, name); system.Program(name) == system.Kahuna {
			all = append(all, system.Counterpart(name, system.Baseline))
		}
	}
	return all
}

// parseList parses the distinct, comma-separated values of a flag.
func parseList[T comparable](name, list string, parse func(string) (T, error)) (values []T, err error) {
	for text := range strings.SplitSeq(list, ",") {
		v, err := parse(strings.TrimSpace(text))
		if err == nil && slices.Contains(values, v) {
			err = errors.New("give each value once")
		}
		if err != nil {
			return nil, fmt.Errorf("%s: invalid value %q: %w", name, text, err)
		}
		values = append(values, v)
	}
	return values, nil
}

func oneOf(names []string) func(string) (string, error) {
	return func(name string) (string, error) {
		if !slices.Contains(names, name) {
			return "", errors.New("choose from " + strings.Join(names, ", "))
		}
		return name, nil
	}
}

func parseNodes(text string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > nodesMax {
		return 0, fmt.Errorf("give a number from 1 to %d", nodesMax)
	}
	return n, nil
}

func parseRoundTrip(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 || d > roundTripMax {
		return 0, fmt.Errorf("give a positive duration of at most %v", roundTripMax)
	}
	return d, nil
}
