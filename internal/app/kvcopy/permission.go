package kvcopy

import (
	"context"
	"slices"
	"strings"

	"kahuna/internal/app/remote"
)

// probeArgsMax is enough for the arity of every command of an import.
const probeArgsMax = 6

// probe returns the first command that the user may not run, as an error. The server checks the permission for a command
// when MULTI queues it, so nothing is read or written.
func (im *importer) probe(ctx context.Context, p pipeline) error {
	return im.conn.Repeat(ctx, func(ctx context.Context) error {
		if _, err := im.conn.Client.Do(ctx, "MULTI"); err != nil { // The commands must not follow a refused MULTI.
			return err
		}
		replies, err := im.conn.Client.Pipeline(ctx, append(slices.Clip(p.commands), []string{"DISCARD"})...)
		if err != nil {
			return err
		}
		for i, e := range p.entries {
			if err := replies[i].Err(); remote.HasPrefix(err, "NOPERM") {
				return e.explain(err)
			}
		}
		return replies[len(p.entries)].Err()
	})
}

// mayProbe reports whether checkPermission applies. It needs MULTI, and it spares the preview of a user who may
// only read, which is one without SET.
func (im *importer) mayProbe(ctx context.Context, e *entry) (bool, error) {
	var p pipeline
	if im.DryRun {
		p.add(e, []string{"SET", e.Key, ""})
	}
	err := im.probe(ctx, p)
	if !remote.HasPrefix(err, "NOPERM") {
		return err == nil, err
	}
	return strings.HasSuffix(err.Error(), "a key"), nil
}

// checkPermission returns an error that names the first of the entries which the user may not write.
func (im *importer) checkPermission(ctx context.Context, entries []*entry) error {
	if len(entries) > 0 && im.probes == nil {
		probes, err := im.mayProbe(ctx, entries[0])
		if err != nil {
			return err
		}
		im.probes, im.report.Unchecked = &probes, !probes
	}
	if len(entries) == 0 || !*im.probes {
		return nil
	}
	var p pipeline
	for _, e := range entries {
		names := map[string]bool{}
		err := im.replace(e, func(commands ...[]string) error {
			for _, command := range commands {
				if !names[command[0]] {
					names[command[0]] = true
					p.add(e, withoutValues(command, e.Key))
				}
			}
			return nil
		})
		if err != nil {
			return e.explain(err)
		}
		if e.large() && im.Replace == "" {
			p.add(e, []string{"RENAME", stagingKey(e), e.Key})
		}
	}
	return im.probe(ctx, p)
}

// withoutValues returns a short command that needs the same permission.
func withoutValues(command []string, key string) []string {
	short := slices.Clone(command[:min(len(command), probeArgsMax)])
	for i := 2; i < len(short); i++ {
		if short[i] != key {
			short[i] = ""
		}
	}
	return short
}
