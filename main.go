// Command kahuna is a coordination server that speaks the Redis protocol. It provides locks,
// versioned keys, sequences and transactions, replicated with Raft. Run `kahuna help` for its
// subcommands.
package main

import (
	"os"

	"kahuna/internal/app/cli"
	"kahuna/internal/app/lockrun"
)

func main() {
	if lockrun.IsGuardian() {
		os.Exit(lockrun.Guard())
	}
	os.Exit(cli.Run(os.Args))
}
