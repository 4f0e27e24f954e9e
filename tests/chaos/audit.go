package main

import (
	"fmt"
	"path/filepath"
	"time"

	"kahuna/tests/chaos/round"
	"kahuna/tests/checker/audit"
	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
)

// keptMilli is the default of transaction-record-ms.
const keptMilli = 15 * 60 * 1000

// auditTime bounds the attempts to find no leftovers and all replicas at the same index. The nodes may be killed in the
// middle of a change. An abandoned transaction takes 30 seconds to clean up, and the receipts of shared commits are
// deleted one by one for two minutes. The barriers of locks are deleted in the same way for ten minutes.
const auditTime = 12 * time.Minute

// audit kills all nodes, checks their stores, and restarts them. A quick run has no time for that.
func (r *runner) audit() error {
	if r.o.quick {
		return nil
	}
	began := time.Now()
	var report audit.Report
	for {
		if err := r.awaitPlaced(); err != nil {
			return err
		}
		r.nemesis.Pause(2000, 500)
		var err error
		if report, err = r.readStores(); err != nil {
			return err
		}
		if len(report.Violations) > 0 {
			return round.Violation(report.Violations)
		}
		unfinished := append(report.Left, report.Behind...)
		if len(unfinished) == 0 {
			break
		}
		if time.Since(began) > auditTime {
			return round.Violation(unfinished)
		}
		r.logf("audit: %d items are unfinished, retrying; the first: %.150s", len(unfinished), unfinished[0])
		if err := r.restart(); err != nil {
			return err
		}
		if err := r.awaitPlaced(); err != nil {
			return err
		}
		r.nemesis.Pause(10_000, 1000) // clean-up starts once all nodes serve
	}
	text := fmt.Sprintf("audit: %d keys in %d partitions, %d replicas identical, no leftovers", report.Keys, report.Partitions, report.Replicas)
	r.audits = append(r.audits, text)
	r.logf("%s (%.1f s)", text, time.Since(began).Seconds())
	if err := r.restart(); err != nil {
		return err
	}
	return r.awaitPlaced()
}

// readStores kills all nodes and audits their stores. It runs SAVE first, because the audit does
// not replay the log.
func (r *runner) readStores() (audit.Report, error) {
	members := r.cluster.Members()
	for _, i := range members {
		if _, err := r.cluster.Do(i, nemesis.RecoverMax, "SAVE"); err != nil {
			return audit.Report{}, err
		}
	}
	r.cluster.Kill(members...)
	var stores []*audit.Store
	for _, i := range members {
		s, err := audit.Read(framework.Name(i), filepath.Join(r.cluster.DataDir(i), "store"), r.cluster.BootID(i))
		if err != nil {
			return audit.Report{}, err
		}
		stores = append(stores, s)
	}
	return audit.Check(stores, keptMilli), nil
}

func (r *runner) restart() error {
	for _, i := range r.cluster.Members() {
		if err := r.cluster.Start(i); err != nil {
			return err
		}
	}
	return nil
}
