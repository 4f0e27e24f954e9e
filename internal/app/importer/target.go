package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kahuna/client"
	"kahuna/internal/app/remote"
)

// target is a connection to one database of Kahuna.
type target struct{ *remote.Conn }

func newTarget(o client.Options, db int, timeout time.Duration) *target {
	o.DB = db
	return &target{remote.New(remote.Server{Options: o, Timeout: timeout})}
}

// send runs commands that may be repeated, until none fails for a temporary reason. Other error
// replies, except NOAUTH, are returned among the replies.
func (t *target) send(ctx context.Context, commands ...[]string) (replies []client.Reply, err error) {
	err = t.Try(ctx, t.Timeout, client.Policy{Repeatable: true}, func(ctx context.Context) (err error) {
		replies, err = t.Client.Pipeline(ctx, commands...)
		for _, r := range replies {
			if err := r.Err(); client.Unchanged(err) || client.Uncertain(err) || remote.HasPrefix(err, "NOAUTH") {
				return err
			}
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("target: %w", err)
	}
	return replies, nil
}

// transact runs commands in a MULTI and returns their replies. The first error reply becomes a
// *refusedError. A missing permission or the cluster port would refuse every key, so these do not.
func (t *target) transact(ctx context.Context, commands ...[]string) ([]client.Reply, error) {
	replies, err := t.send(ctx, slices.Concat([][]string{{"MULTI"}}, commands, [][]string{{"EXEC"}})...)
	if err != nil {
		return nil, err
	}
	results := replies[len(replies)-1].Parts
	if err := t.checkExpiries(ctx, commands, results); err != nil {
		return nil, err
	}
	for _, r := range slices.Concat(replies, results) {
		switch err := r.Err(); {
		case remote.HasPrefix(err, "NOPERM", "MOVED"):
			return nil, fmt.Errorf("target: %w", err)
		case err != nil:
			return nil, &refusedError{"target", r.Text}
		}
	}
	if len(results) != len(commands) {
		return nil, fmt.Errorf("target: EXEC returned %d replies for %d commands; check that --addr names a Kahuna server", len(results), len(commands))
	}
	return results, nil
}

// checkExpiries fails if the target has refused an expiry time because its cluster time is ahead, which
// it would do for most keys. It first deletes the collections that were written without their expiry time.
func (t *target) checkExpiries(ctx context.Context, commands [][]string, results []client.Reply) (err error) {
	var deletions [][]string
	for i, r := range results[:min(len(results), len(commands))] {
		if r.Err() == nil || !strings.HasPrefix(r.Text, "ERR cluster time is ahead") {
			continue
		}
		reason, _, _ := strings.Cut(r.Text, ";")
		err = fmt.Errorf("target: %s; run kahuna status, and import again when cluster time is right", reason)
		if commands[i][0] == "PEXPIREAT" {
			deletions = append(deletions, []string{"DEL", commands[i][1]})
		}
	}
	if len(deletions) == 0 {
		return err
	}
	_, sendErr := t.send(ctx, deletions...)
	return errors.Join(err, sendErr)
}
