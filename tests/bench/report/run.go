package report

import (
	"cmp"
	"fmt"
	"time"

	"kahuna/tests/bench/floor"
	"kahuna/tests/bench/system"
)

// The parts of a run, as named in --parts.
const (
	Recipes     = "recipes"
	Calls       = "calls"
	Java        = "java"
	Compare     = "compare"
	Partitions  = "partitions"
	Scale       = "scale"
	Delay       = "delay"
	Stores      = "stores"
	Pessimistic = "pessimistic"
	Sustained   = "sustained"
	Cloud       = "cloud"
	Fleet       = "fleet"
	Growth      = "growth"
)

// Setup describes the clusters of a report.
type Setup struct {
	Nodes int `json:"nodes"`
	// Clusters, if it is not 0, is the number of independent clusters with this setup that run at once.
	Clusters    int           `json:"clusters,omitempty"`
	Partitions  int           `json:"partitions"` // at the start
	Keys        int           `json:"keys"`
	ValueBytes  int           `json:"value_bytes,omitempty"`   // 0: workload.ValueBytes
	MemoryBytes int           `json:"memory_bytes,omitempty"`  // Kahuna's budget; 0: its default
	RoundTrip   time.Duration `json:"round_trip_ns,omitempty"` // added between the nodes
	Splits      bool          `json:"splits"`                  // Kahuna may split and merge partitions
	SyncDelay   time.Duration `json:"sync_delay_ns,omitempty"` // added to each sync
	CappedDisks bool          `json:"capped_disks,omitempty"`  // each node has a disk of package disk
	LogVolume   bool          `json:"log_volume,omitempty"`    // and a second one for its log
	Retention   time.Duration `json:"retention_ns,omitempty"`  // of Kahuna's history; 0: its default
	Rate        float64       `json:"rate,omitempty"`          // random arrivals per second in the parts Cloud and Fleet
	Instances   int           `json:"instances,omitempty"`     // the size of the fleet
	Spread      bool          `json:"spread,omitempty"`        // Kahuna's instances set client.Options.Spread
	TLS         bool          `json:"tls,omitempty"`           // Kahuna requires TLS and a password
}

// String describes the setup, for example "3 nodes, 1 partition, 10,000 keys".
func (s Setup) String() string {
	text := count(s.Nodes, "node") + ", " + count(s.Partitions, "partition")
	if s.Clusters > 0 {
		text = count(s.Clusters, "cluster") + " of " + text
	}
	if s.Splits {
		text += " at the start"
	}
	if s.Instances > 0 {
		return text + ", " + s.fleet()
	}
	return text + ", " + s.store() + s.volumes() + s.history() + s.delays()
}

func (s Setup) volumes() string {
	if s.LogVolume {
		return ", a volume for the log"
	}
	return ""
}

func (s Setup) history() string {
	if s.Retention > 0 {
		return fmt.Sprintf(", %g minutes of history", s.Retention.Minutes())
	}
	return ""
}

func (s Setup) fleet() string {
	text := count(s.Instances, "instance")
	if s.Spread {
		text += ", spread"
	}
	if s.TLS {
		text += ", TLS and a password for Kahuna"
	}
	return text
}

// delays describes the added delays, each after a comma.
func (s Setup) delays() (text string) {
	if s.RoundTrip > 0 {
		text += ", " + s.roundTrip() + " round trip"
	}
	if s.SyncDelay > 0 {
		text += fmt.Sprintf(", %g ms per sync", float64(s.SyncDelay)/float64(time.Millisecond))
	}
	return text
}

func (s Setup) store() string {
	if s.ValueBytes == 0 {
		return count(s.Keys, "key")
	}
	return count(s.Keys, "key") + " of " + count(s.ValueBytes, "byte")
}

func (s Setup) roundTrip() string {
	return fmt.Sprintf("%g ms", float64(s.RoundTrip)/float64(time.Millisecond))
}

func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return thousands(int64(n)) + " " + noun
}

// Run holds all results of one invocation.
type Run struct {
	Machine Machine      `json:"machine"`
	Command []string     `json:"command"`
	Floor   floor.Result `json:"floor"`
	Reports []*Report    `json:"reports"`
}

// Part returns the reports of a part. Reports with the same setup are merged into one.
func (r *Run) Part(part string) (reports []*Report) {
	bySetup := map[Setup]*Report{}
	for _, one := range r.Reports {
		if one.Part != part {
			continue
		}
		merged := bySetup[one.Setup]
		if merged == nil {
			merged = &Report{Part: part, Setup: one.Setup, Rounds: one.Rounds, SecondsS: one.SecondsS}
			bySetup[one.Setup], reports = merged, append(reports, merged)
		}
		merged.GrownS = cmp.Or(merged.GrownS, one.GrownS)
		merged.Systems = append(merged.Systems, one.Systems...)
		merged.Cells = append(merged.Cells, one.Cells...)
	}
	return reports
}

// Sustained returns the report of Kahuna's sustained run, or nil.
func (r *Run) Sustained() *Report { return r.sustained(system.Kahuna) }

func (r *Run) sustained(program string) *Report {
	for _, one := range r.Reports {
		if one.Sustained != nil && system.Program(one.Sustained.System) == program {
			return one
		}
	}
	return nil
}

// Failures returns the reasons why the run failed. A run without any cell fails.
func (r *Run) Failures() (out []string) {
	ran := 0
	for _, one := range r.Reports {
		for _, s := range one.Systems {
			if s.Failure != "" {
				out = append(out, fmt.Sprintf("%s, %s: %s", one.Setup, s.Name, s.Failure))
			}
		}
		for _, c := range one.allCells() {
			ran += len(c.Rounds)
			if c.Failure != "" {
				out = append(out, fmt.Sprintf("%s, %s, %s: %s", one.Setup, c.System, c.Title, c.Failure))
			}
		}
	}
	if ran == 0 {
		out = append(out, "no cell was run")
	}
	return out
}

// Warnings lists the systems that may not have been warm, and the rounds during which partitions or leaders changed.
func (r *Run) Warnings() (out []string) {
	for _, one := range r.Reports {
		for _, s := range one.Systems {
			if s.Warmup != nil && !s.Warmup.Level {
				out = append(out, fmt.Sprintf("%s, %s: the rate was %s", one.Setup, s.Name, s.Warmup))
			}
		}
		for _, c := range one.allCells() {
			for n, round := range c.Rounds {
				if round.LayoutChange != "" {
					out = append(out, fmt.Sprintf("%s, %s, %s, round %d: %s", one.Setup, c.System, c.Title, n+1, round.LayoutChange))
				}
			}
		}
	}
	return out
}
