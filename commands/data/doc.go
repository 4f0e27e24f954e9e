// Package data implements the commands of Redis's data types, and those that apply to keys of any type.
package data

import (
	"slices"

	"kahuna/commands/command"
)

// Rows returns the rows of the package's commands.
func Rows() []command.Row {
	return slices.Concat(stringRows(), counterRows(), bitmapRows(), hashRows(), listRows(), setRows(), sortedSetRows(), sortRows(),
		streamRows(), genericRows(), keyspaceRows(), scanRows(), expiryRows(), objectRows(), databaseRows())
}
