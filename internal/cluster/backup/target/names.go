package target

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"kahuna/internal/op"
)

// clusterDigits is how much of the cluster ID a file name has.
const clusterDigits = 8

// Backup is a backup file in a target. Its name has all that is needed to find chains, so a target
// needs no index that could disagree with its files.
type Backup struct {
	Object
	Cluster   string // The start of the cluster ID; see ShortID.
	ID, Since op.Timestamp
}

// ShortID returns the part of a cluster ID that appears in file names.
func ShortID(cluster string) string { return cluster[:min(len(cluster), clusterDigits)] }

// FileName returns the name of a backup. Names sort by time.
func FileName(cluster string, id, since op.Timestamp) string {
	kind := "full"
	if since > 0 {
		kind = fmt.Sprint("since-", since)
	}
	return fmt.Sprintf("%s-%s-%d-%s.kahuna", time.UnixMilli(id.UnixMilli()).UTC().Format("20060102T150405Z"), ShortID(cluster), id, kind)
}

var namePattern = regexp.MustCompile(`^\d{8}T\d{6}Z-(\w+)-(\d{1,16})-(?:full|since-(\d{1,16}))\.kahuna$`)

// ParseName is the inverse of FileName. ok is false for any other name.
func ParseName(name string) (b Backup, ok bool) {
	m := namePattern.FindStringSubmatch(name)
	if m == nil {
		return b, false
	}
	id, _ := strconv.ParseUint(m[2], 10, 64)
	since, _ := strconv.ParseUint(m[3], 10, 64) // It is 0 for a full backup.
	return Backup{Object{Name: name}, m[1], op.Timestamp(id), op.Timestamp(since)}, since < id
}

// Backups are the backups of one cluster, oldest first. An incremental backup that ends a chain
// precedes the full backup with the same ID.
type Backups []Backup

// ListBackups returns the backups in a target by the short ID of their cluster.
func ListBackups(ctx context.Context, t Target) (map[string]Backups, error) {
	objects, err := t.List(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot list %s: %w", t, err)
	}
	clusters := map[string]Backups{}
	for _, o := range objects {
		if b, ok := ParseName(o.Name); ok {
			b.Object = o
			clusters[b.Cluster] = append(clusters[b.Cluster], b)
		}
	}
	for _, all := range clusters {
		slices.SortFunc(all, func(a, b Backup) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(b.Since, a.Since)) })
	}
	return clusters, nil
}

// Chain returns the chain that ends with all[last]. It returns an error if a file is missing.
func (all Backups) Chain(last int) (Backups, error) {
	chain := Backups{all[last]}
	for i := last - 1; chain[len(chain)-1].Since > 0; i-- {
		next := &chain[len(chain)-1]
		if i < 0 {
			return nil, fmt.Errorf("%s is based on backup %d, which is missing", next.Name, next.Since)
		}
		if all[i].ID == next.Since {
			chain = append(chain, all[i])
		}
	}
	slices.Reverse(chain)
	return chain, nil
}

// Covering returns the longest chain that holds the state at a timestamp, or nil.
func (all Backups) Covering(ts op.Timestamp) Backups {
	for last := len(all) - 1; last >= 0 && all[last].ID >= ts; last-- {
		if chain, err := all.Chain(last); err == nil && chain[0].ID <= ts {
			return chain
		}
	}
	return nil
}

// LargestBytes returns the size of the largest file, or 0.
func (all Backups) LargestBytes() (largest int64) {
	for _, b := range all {
		largest = max(largest, b.Bytes)
	}
	return largest
}

// Expired returns the backups that are older than the newest keep full backups.
func (all Backups) Expired(keep int) Backups {
	for i, b := range slices.Backward(all) {
		if b.Since == 0 {
			if keep--; keep == 0 {
				return all[:i]
			}
		}
	}
	return nil
}
