package cli

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"

	"kahuna/internal/app/config"
	"kahuna/internal/app/demo"
)

const demoDescription = `Starts the nodes as processes on loopback, waits until they are ready, and prints their addresses. A node
that dies is restarted after a few seconds, and one that leaves (NODE LEAVE) is replaced. On exit the nodes
are stopped and their data is removed, unless --dir is given.`

func demoCommand() *cli.Command {
	flags := []cli.Flag{
		&cli.IntFlag{Name: "nodes", Usage: fmt.Sprintf("number of nodes, 1 to %d", demo.NodesMax), DefaultText: fmt.Sprintf("as many as --dir has, else %d", demo.NodesDefault)},
		&cli.StringFlag{Name: "dir", Usage: "keep the cluster in this directory, or resume the one stored there", DefaultText: "a temporary directory"},
		&cli.BoolFlag{Name: "load", Usage: "run a small workload of locks, keys and sequences, to look at in the console"},
		&cli.BoolFlag{Name: "sentinel", Usage: "give each node a Sentinel port: from 26379 if those are free, or after the ports of --port"},
		&cli.IntFlag{Name: "port", Usage: "first port; each node uses four; 0 picks free ports",
			DefaultText: "a server's default ports for the first node if they are free, and free ports otherwise"},
	}
	command := clientCommand("demo", "", "run a local cluster for experiments until Ctrl-C", flags, counted(0, 0, runDemo))
	command.Description = demoDescription
	return command
}

func runDemo(c *invocation) error {
	if c.IsSet("nodes") && c.Int("nodes") == 0 {
		return usage(errors.New("--nodes must be at least 1"))
	}
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	// A second signal is ignored, because stopping the nodes and removing their files takes bounded
	// time.
	ctx, release := signal.NotifyContext(c.ctx, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer release()
	o := demo.Options{Binary: binary, Environ: c.environ, Nodes: c.Int("nodes"), Dir: c.String("dir"), Port: c.Int("port"),
		Load: c.Bool("load"), Sentinel: c.Bool("sentinel"), Out: c.out, Notices: c.log}
	if !c.IsSet("port") { // Clients then need no address.
		server := config.Default()
		o.Preferred = []string{server.Listen, server.ClusterListen, server.PeerListen, server.AdminListen}
	}
	err = demo.Run(ctx, o)
	if errors.Is(err, demo.ErrOptions) {
		return usage(err)
	}
	return err
}
