package target

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/op"
)

// Selection says how to read locations, and which chain to take from a target.
type Selection struct {
	S3      S3Options
	At      op.Timestamp // The time that the chain must cover. Zero selects the newest chain.
	Cluster string       // The cluster's ID or its start. It is needed if several have a matching chain.
}

// Sources returns the files at some locations. A location is a file, an S3 object, "-" for standard
// input, or a target, which stands for one chain of its backups.
func Sources(ctx context.Context, locations []string, s Selection) (all []archive.Source, err error) {
	for _, location := range locations {
		found, err := s.sources(ctx, location)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

func (s *Selection) sources(ctx context.Context, location string) ([]archive.Source, error) {
	if location == "-" {
		open := func() (io.ReadCloser, error) { return io.NopCloser(os.Stdin), nil }
		return []archive.Source{{Name: "on standard input", Open: open, Once: true}}, nil
	}
	if !IsURL(location) {
		info, err := os.Stat(location)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", archive.ErrFile, err)
		}
		if !info.IsDir() {
			open := func() (io.ReadCloser, error) { return os.Open(location) }
			return []archive.Source{{Name: location, Bytes: info.Size(), Open: open, Once: !info.Mode().IsRegular()}}, nil
		}
	}
	t, err := New(location, "", s.S3)
	if err != nil {
		return nil, err
	}
	clusters, err := ListBackups(ctx, t)
	if err != nil {
		return nil, err
	}
	if len(clusters) == 0 {
		return singleObject(ctx, t)
	}
	chain, err := s.choose(clusters)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", t, err)
	}
	all := make([]archive.Source, len(chain))
	for i, b := range chain {
		all[i] = source(ctx, t, b.Object)
	}
	return all, nil
}

func source(ctx context.Context, t Target, o Object) archive.Source {
	return archive.Source{Name: Path(t, o.Name), Bytes: o.Bytes, Open: func() (io.ReadCloser, error) { return t.Open(ctx, o.Name) }}
}

// singleObject returns the S3 object that has the URL of a target without backups.
func singleObject(ctx context.Context, t Target) ([]archive.Source, error) {
	b, isBucket := t.(*bucket)
	if !isBucket {
		return nil, fmt.Errorf("%w %s: this is a directory without scheduled backups; name the backup files instead", archive.ErrFile, t)
	}
	parent, name := *b, ""
	parent.prefix, name = path.Split(strings.TrimSuffix(b.prefix, "/"))
	objects, err := parent.List(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot list %s: %w", &parent, err)
	}
	if i := slices.IndexFunc(objects, func(o Object) bool { return o.Name == name }); i >= 0 {
		return []archive.Source{source(ctx, &parent, objects[i])}, nil
	}
	return nil, fmt.Errorf("%s is neither an object nor a prefix with scheduled backups; check the URL", t)
}

// choose returns the selected chain. It does not guess between clusters, because the newest backup
// may be that of an empty cluster that replaced the lost one.
func (s *Selection) choose(clusters map[string]Backups) (chain Backups, err error) {
	var present []string
	var matching []Backups
	for _, id := range slices.Sorted(maps.Keys(clusters)) {
		all := clusters[id]
		present = append(present, fmt.Sprintf("cluster %s from %s to %s", id, archive.FormatTime(all[0].ID), archive.FormatTime(all[len(all)-1].ID)))
		if strings.HasPrefix(id, ShortID(s.Cluster)) && (s.At == 0 || all.Covering(s.At) != nil) {
			matching = append(matching, all)
		}
	}
	summary := "there are backups of " + strings.Join(present, " and of ")
	switch {
	case len(matching) > 1:
		return nil, errors.New(summary + "; choose one with --cluster")
	case len(matching) == 0 && s.At == 0:
		return nil, fmt.Errorf("no backup belongs to cluster %q; %s", s.Cluster, summary)
	case len(matching) == 0:
		return nil, fmt.Errorf("no complete chain covers %s; %s", archive.FormatTime(s.At), summary)
	case s.At > 0:
		return matching[0].Covering(s.At), nil
	}
	if chain, err = matching[0].Chain(len(matching[0]) - 1); err != nil {
		return nil, fmt.Errorf("%w; use --to-time or name the files to restore an earlier state", err)
	}
	return chain, nil
}
