package cli

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/rollout"
	"kahuna/internal/base/text"
)

func rolloutCommand() *cli.Command {
	flags := []cli.Flag{
		&cli.DurationFlag{Name: "settle", Usage: "how long the other nodes must have been healthy before each eviction", Value: rollout.SettleDefault},
		&cli.StringFlag{Name: "service-account", Usage: "directory with the files token, ca.crt and namespace", Value: rollout.ServiceAccountDir},
		&cli.StringFlag{Name: "tls-cert", Usage: "client certificate for admin ports that require one (PEM file)", DefaultText: "none"},
		&cli.StringFlag{Name: "tls-key", Usage: "private key of --tls-cert (PEM file)", DefaultText: "the file of --tls-cert"},
	}
	command := clientCommand("rollout", "STATEFULSET", "replace outdated Kubernetes pods one at a time", flags, counted(1, 1, runRollout))
	command.Description = "Evicts each pod that lacks the StatefulSet's current template, but only while all other nodes are up and\n" +
		"caught up. The Helm chart runs it in a Job if updateStrategy.type is OnDelete."
	return command
}

func runRollout(c *invocation) error {
	host, port := c.getenv("KUBERNETES_SERVICE_HOST"), c.getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return usage(errors.New("KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set; run kahuna rollout in a pod"))
	}
	api, err := rollout.NewAPI(net.JoinHostPort(host, port), c.String("service-account"))
	if err != nil {
		return exit.With(exit.Config, err)
	}
	var own client.Options
	if err := c.setTLS(&own, "", false); err != nil {
		return usage(err)
	}
	var certificates []tls.Certificate
	if own.TLS != nil {
		certificates = own.TLS.Certificates
	}
	r := rollout.Rollout{API: api, Admin: rollout.NewAdmin(certificates), StatefulSet: c.args[0], Settle: c.Duration("settle"),
		Report: func(line string) { fmt.Fprintln(c.log, text.Escape(line)) }}
	if err := r.Run(c.ctx); err != nil {
		return err
	}
	_, err = fmt.Fprintln(c.out, "all pods are up to date and ready")
	return err
}
