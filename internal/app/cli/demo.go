package cli

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"

	"kahuna/internal/app/demo"
)

func (p program) demoCommand() *cli.Command {
	return &cli.Command{
		Name:  "demo",
		Usage: "run a local cluster for experiments until Ctrl-C",
		Description: "Starts the nodes as processes on loopback, waits until they are ready, and prints their addresses. A node\n" +
			"that dies is restarted after a few seconds, and one that leaves (NODE LEAVE) is replaced. On exit the nodes\n" +
			"are stopped and their data is removed, unless --dir is given.",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "nodes", Usage: fmt.Sprintf("number of nodes, 1 to %d", demo.NodesMax), DefaultText: fmt.Sprintf("as many as --dir has, else %d", demo.NodesDefault)},
			&cli.StringFlag{Name: "dir", Usage: "keep the cluster in this directory, or resume the one stored there", DefaultText: "a temporary directory"},
			&cli.BoolFlag{Name: "load", Usage: "run a small workload of locks, keys and sequences, to look at in the console"},
			&cli.IntFlag{Name: "port", Usage: "first port; each node uses four", DefaultText: "free ports"},
		},
		OnUsageError: usageError,
		Action:       p.demo,
	}
}

func (p program) demo(c *cli.Context) error {
	if err := noArguments(c); err != nil {
		return err
	}
	if c.IsSet("nodes") && c.Int("nodes") == 0 {
		return usage(errors.New("--nodes must be at least 1"))
	}
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	// A second signal is ignored, because stopping the nodes and removing their files takes bounded
	// time.
	ctx, release := signal.NotifyContext(c.Context, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer release()
	err = demo.Run(ctx, demo.Options{Binary: binary, Environ: p.environ, Nodes: c.Int("nodes"), Dir: c.String("dir"), Port: c.Int("port"),
		Load: c.Bool("load"), Out: p.out, Notices: p.log})
	if errors.Is(err, demo.ErrOptions) {
		return usage(err)
	}
	return err
}
