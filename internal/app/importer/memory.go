package importer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// Redis counts the replies that it has not sent yet against maxmemory, and evicts keys to make room for
// them. The import therefore limits the replies in flight, and fails if the source evicts anyway.
const (
	// The replies in flight get 1/replyShare of the source's free memory, within these bounds. Only one
	// element or one small key can exceed that.
	replyShare    = 4
	replyBytesMin = 64 << 10
	replyBytesMax = 512 << 10
	// assumedFreeBytes is the free memory of a source without maxmemory.
	assumedFreeBytes = 256 << 20
	// memoryInterval is the time between two readings of the source's memory.
	memoryInterval = 250 * time.Millisecond
)

// ErrEviction means that the source has evicted keys, or has no room for replies.
var ErrEviction = errors.New("raise its maxmemory or set its maxmemory-policy to noeviction, or use --allow-evictions if it is a cache that may lose keys")

// evictions follows the counters of evicted keys. All passes share it, so that starting again does not
// hide an eviction.
type evictions struct {
	allowed bool
	last    map[string]int64 // the last value of evicted_keys, by run_id
	total   int64
}

// observe records the counter of a server. It returns an error if that has grown.
func (e *evictions) observe(now info) error {
	if !now.countsEvictions() {
		return nil
	}
	evicted := now.number("evicted_keys")
	last, known := e.last[now["run_id"]]
	e.last[now["run_id"]] = evicted
	switch {
	case !known:
		return nil
	case evicted >= last: // Otherwise CONFIG RESETSTAT has cleared the counter.
		evicted -= last
	}
	e.total += evicted
	if evicted == 0 || e.allowed {
		return nil
	}
	return fmt.Errorf("the server has evicted %d keys during the import, and Kahuna may lack them too; %w", evicted, ErrEviction)
}

func (i info) countsEvictions() bool { return i["evicted_keys"] != "" }

// freeBytes returns the memory that is left below maxmemory. It is 0 if INFO is denied.
func (i info) freeBytes() int64 {
	switch {
	case i.denied():
		return 0
	case i.number("maxmemory") == 0:
		return assumedFreeBytes
	}
	return max(i.number("maxmemory")-i.number("used_memory")+i.number("mem_not_counted_for_evict"), 0)
}

// checkRoom returns an error if even the smallest requests of an import could make the server evict keys.
// A replica leaves eviction to its master.
func (i info) checkRoom() error {
	var all keyspace
	for _, db := range i.databases() {
		all.add(db)
	}
	policy := i["maxmemory_policy"]
	evicts := strings.HasPrefix(policy, "allkeys") || strings.HasPrefix(policy, "volatile") && all.keys > all.persistent
	if !evicts || i["role"] != "master" || i.freeBytes() >= replyShare*replyBytesMin {
		return nil
	}
	return fmt.Errorf("the server has only %d bytes free, so it would evict keys to reply; %w", i.freeBytes(), ErrEviction)
}

// watchMemory reads the server's memory and its evictions, if that is due.
func (s *source) watchMemory(ctx context.Context) error {
	if !s.info.countsEvictions() || time.Since(s.memoryRead) < memoryInterval {
		return nil
	}
	replies, err := s.pipeline(ctx, []string{"INFO"})
	if err != nil {
		return err
	}
	return s.observeMemory(parseInfo(replies...))
}

func (s *source) observeMemory(now info) error {
	s.freeBytes, s.memoryRead = now.freeBytes(), time.Now()
	return s.evictions.observe(now)
}

// replyBytes returns the size that the replies in flight may have.
func (s *source) replyBytes() int64 {
	return min(max(s.freeBytes/replyShare, replyBytesMin), replyBytesMax)
}

// unmeasuredElements returns how many elements of unknown size may be in flight. It assumes that each is
// as large as Kahuna allows.
func (s *source) unmeasuredElements() int {
	return int(max(s.freeBytes/replyShare/stringBytesMax, 1))
}
