package daemon

import (
	"fmt"
	"math"
	"strconv"

	"kahuna/commands"
	"kahuna/internal/cluster/settings"
)

// A restore advances the sequences of its backup, but the old cluster may have created others since. So the new cluster
// stores the skip as a setting, and each sequence that it creates begins that far after its start. The node that parses a
// command puts the skip into the operation, so the partitions need no state for it.
//
// Only a restore sets the skip, before any other node has joined and at the newest cluster version. CONFIG SET can only end
// it. A node that has loaded its cluster's settings once therefore never skips too few values, however outdated it is.

const sequenceSkipSetting = "sequence-skip"

// sequenceSkip connects the setting to the commands.
func sequenceSkip(h *commands.Handler) settings.Setting {
	apply := func(value string) { h.SequenceSkip.Store(parseSequenceSkip(value)) }
	return settings.Setting{Name: sequenceSkipSetting, Default: "0", Local: true, Apply: apply}
}

func parseSequenceSkip(value string) uint64 {
	n, _ := strconv.ParseUint(value, 10, 64) // Only valid values are stored. A missing one is 0.
	return n
}

// addSequenceSkip returns the setting of a restored cluster. If the old cluster still had a skip, the sequences that it
// created after the backup began that far after their start, so the two skips add up.
func addSequenceSkip(old string, skip uint64) string {
	return strconv.FormatUint(min(parseSequenceSkip(old), math.MaxUint64-skip)+skip, 10)
}

func (k *kahunaNode) sequenceSkipTunable() commands.Tunable {
	get := func() string { return k.settings.Get(sequenceSkipSetting) }
	return commands.Tunable{Name: sequenceSkipSetting, Shared: true, Get: get, Check: func(value string) (func(), string) {
		if value != "0" {
			return nil, "argument must be 0, which ends the skip; only kahuna restore and kahuna recover begin one"
		}
		return nil, ""
	}}
}

// DescribeSequenceSkip tells an operator the effect of a skip, and how to end it.
func DescribeSequenceSkip(skip uint64) string {
	return fmt.Sprintf("each new sequence skips its first %d values, because the cluster before the restore or recovery may have issued them; "+
		"once all sequences of that cluster exist again, end this with CONFIG SET %s 0", skip, sequenceSkipSetting)
}
