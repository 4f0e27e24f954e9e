// Package coordination implements the commands that Redis lacks: locks, leases, sequences, snapshot
// holds, the change feed and the K commands.
package coordination

import (
	"slices"

	"kahuna/commands/command"
)

// Rows returns the rows of the package's commands.
func Rows() []command.Row {
	return slices.Concat(lockRows(), leaseRows(), keyRows(), changeRows(), watchRows(), sequenceRows(), snapshotRows())
}
