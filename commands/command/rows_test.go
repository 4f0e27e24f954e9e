package command_test

import (
	"testing"

	"kahuna/commands"
	"kahuna/commands/command"
)

func TestRowsAreConsistent(t *testing.T) {
	command.NewTable(commands.Rows()).Each(func(row *command.Row) { command.CheckRow(t, row) })
}
