package commands

import (
	"slices"

	"kahuna/commands/admin"
	"kahuna/commands/command"
	"kahuna/commands/coordination"
	"kahuna/commands/data"
)

// Rows returns the rows of all commands.
func Rows() []command.Row {
	return slices.Concat(data.Rows(), coordination.Rows(), admin.Rows(), replicaReadRows(),
		transactionRows(), beginRows(), connectionRows(), serverRows(), scriptingRows(), pubsubRows())
}
