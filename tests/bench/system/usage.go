package system

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"kahuna/tests/bench/disk"
)

// clockTicksPerSecond is USER_HZ, the unit of times in /proc/PID/stat; it is 100 on every Linux
// that Go runs on.
const clockTicksPerSecond = 100

// Usage is what processes have used since they began.
type Usage struct {
	CPU      time.Duration // user and system time
	RSSBytes int64         // resident now
}

// Usage sums what the processes of the instance have used.
func (i *Instance) Usage() (Usage, error) { return ReadUsage(i.PIDs()...) }

// Written returns the counter of package disk for the devices of all nodes. Systems that share a device must take turns.
func (i *Instance) Written() (bytes int64, ok bool) {
	var dirs []string
	for n := range i.processes {
		dirs = append(dirs, i.dataPath(n))
		if i.System.LogVolume {
			dirs = append(dirs, logVolumePath(i.dataPath(n)))
		}
	}
	bytes, err := disk.Written(dirs...)
	return bytes, err == nil
}

// ReadUsage sums over processes. It is an error where there is no /proc, or when one of the
// processes is gone.
func ReadUsage(pids ...int) (Usage, error) {
	var sum Usage
	for _, pid := range pids {
		u, err := readProcess(pid)
		if err != nil {
			return Usage{}, err
		}
		sum.CPU += u.CPU
		sum.RSSBytes += u.RSSBytes
	}
	return sum, nil
}

func readProcess(pid int) (Usage, error) {
	base := fmt.Sprintf("/proc/%d/", pid)
	stat, err := os.ReadFile(base + "stat")
	if err != nil {
		return Usage{}, err
	}
	u, err := parseStat(stat)
	if err != nil {
		return Usage{}, err
	}
	if cpu, ok := exactCPU(pid); ok {
		u.CPU = cpu
	}
	return u, nil
}

// parseStat reads utime, stime and rss (fields 14, 15 and 24, see proc(5)). The command name before
// them may hold anything.
func parseStat(stat []byte) (Usage, error) {
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	const utime, stime, rss = 14 - 3, 15 - 3, 24 - 3
	if len(fields) <= rss {
		return Usage{}, errors.New("/proc/PID/stat is too short")
	}
	var n [3]int64
	for i, at := range []int{utime, stime, rss} {
		v, err := strconv.ParseInt(fields[at], 10, 64)
		if err != nil {
			return Usage{}, fmt.Errorf("/proc/PID/stat: %w", err)
		}
		n[i] = v
	}
	cpu := time.Duration(n[0]+n[1]) * (time.Second / clockTicksPerSecond)
	return Usage{CPU: cpu, RSSBytes: n[2] * int64(os.Getpagesize())}, nil
}

// syncCounters names the Prometheus counters that count syncs of files: those of Kahuna's
// log, those of etcd with fsync in their name, and etcd's commits of its backend, each of which syncs
// once.
var syncCounters = regexp.MustCompile(
	`(?m)^(?:kahuna_\w*fsync\w*_total|etcd_\w*fsync\w*_count|etcd_disk_backend_commit_duration_seconds_count)(?:\{[^}]*\})? (\S+)$`)

// Syncs returns the number of file syncs that the instance's metrics report, if they do.
func (i *Instance) Syncs(ctx context.Context) (n float64, ok bool) {
	if i.metricsURL == "" {
		return 0, false
	}
	body, err := httpGet(ctx, i.metricsURL)
	if err != nil {
		return 0, false
	}
	return sumSamples(syncCounters, body)
}

var loggedCounter = regexp.MustCompile(`(?m)^kahuna_operations_written_total (\S+)$`)

// Logged returns the number of operations in all logs of Kahuna, or of transactions in the log of ZooKeeper.
// Replicas of one log count once. ok is false for other systems, and if a node does not answer.
func (i *Instance) Logged(ctx context.Context) (sum float64, ok bool) {
	if i.System.Name == ZooKeeper {
		status, _ := zooKeeperStatus(i.Addrs[0]) // After an error, the status has no zxid.
		return parseTransactions(status)
	}
	return i.sumOverNodes(ctx, loggedCounter)
}

var storeGauge = regexp.MustCompile(`(?m)^kahuna_store_bytes (\S+)$`)

// Stored returns the size of the stores of all Kahuna nodes, without what they have only in memory.
func (i *Instance) Stored(ctx context.Context) (bytes float64, ok bool) {
	return i.sumOverNodes(ctx, storeGauge)
}

var pointReadsCounter = regexp.MustCompile(`(?m)^kahuna_listing_point_reads_total (\S+)$`)

// ListingPointReads returns the number of records that Kahuna's listings have read one by one, or 0 if that is unknown.
func (i *Instance) ListingPointReads(ctx context.Context) float64 {
	sum, _ := i.sumOverNodes(ctx, pointReadsCounter)
	return sum
}

// sumOverNodes adds up a metric of all Kahuna nodes. ok is false for other systems, and if a node does not have it.
func (i *Instance) sumOverNodes(ctx context.Context, metric *regexp.Regexp) (sum float64, ok bool) {
	if !i.System.kahuna {
		return 0, false
	}
	for _, addrs := range i.Listen {
		body, _ := httpGet(ctx, "http://"+addrs[i.System.metrics]+"/metrics") // After an error, the body has no sample.
		n, ok := sumSamples(metric, body)
		if !ok {
			return 0, false
		}
		sum += n
	}
	return sum, true
}

// sumSamples adds up the values that the first group of pattern matches.
func sumSamples(pattern *regexp.Regexp, metrics string) (sum float64, ok bool) {
	for _, m := range pattern.FindAllStringSubmatch(metrics, -1) {
		if v, err := strconv.ParseFloat(m[1], 64); err == nil {
			sum, ok = sum+v, true
		}
	}
	return sum, ok
}
