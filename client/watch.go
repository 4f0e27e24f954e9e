package client

import (
	"context"
	"iter"
	"time"
)

// watchBlock is how long each request of a watch waits for a change.
const watchBlock = 30 * time.Second

// Commit holds the changes of one transaction under a watched prefix.
type Commit struct {
	Timestamp int64 // a Watch since this timestamp resumes after this commit
	Changes   []Change
}

// Change is a write or a deletion of a key. An expiry and the end of a lease are deletions.
type Change struct {
	KeyValue
	Deleted bool
}

// Watch yields each commit that changes keys with a prefix, exactly once and in order, starting
// after the timestamp since. If since is 0, it starts when the iteration does. Once it has had a
// reply, it outlasts any outage. The iteration ends after an error, which includes the end of ctx.
// The error matches ErrCollected if the history is no longer retained; start again with List.
func (p *Pool) Watch(ctx context.Context, prefix string, since int64) iter.Seq2[Commit, error] {
	return func(yield func(Commit, error) bool) {
		args := []string{"KCHANGES", prefix}
		if since != 0 {
			args = append(args, "SINCE", decimal(since))
		}
		for started := false; ; started = true {
			r, err := p.call(ctx, true, args...)
			if started && (Unchanged(err) || Uncertain(err)) && p.open.Err() == nil && sleep(ctx, pauseFirst) {
				continue
			}
			if err == nil {
				err = r.checkPage("KCHANGES")
			}
			if err != nil {
				yield(Commit{}, err)
				return
			}
			for _, commit := range commits(r.Parts[1].Parts) {
				if !yield(commit, nil) {
					return
				}
			}
			args = []string{"KCHANGES", prefix, "SINCE", decimal(r.Parts[0].Int), "BLOCK", millis(watchBlock)}
		}
	}
}

// commits groups the entries of a page by timestamp. A page never splits a transaction.
func commits(entries []Reply) (all []Commit) {
	for _, entry := range entries {
		parts := entry.Parts
		change := Change{KeyValue: KeyValue{Key: parts[1].Text, Revision: parts[2].Int}}
		switch {
		case len(parts) > 3 && parts[3].Nil():
			change.Deleted = true
		case len(parts) > 3 && parts[3].Kind == '$':
			change.Value = parts[3].Text
		default:
			change.Omitted = true
		}
		if len(all) == 0 || all[len(all)-1].Timestamp != parts[0].Int {
			all = append(all, Commit{Timestamp: parts[0].Int})
		}
		last := &all[len(all)-1]
		last.Changes = append(last.Changes, change)
	}
	return all
}
