package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

// flag is the last known state of a feature flag. It keeps that state while no server is reachable.
type flag struct {
	on       bool
	revision int64
}

// refresh reads the flag and reports whether it has changed. A missing flag is off.
func (f *flag) refresh(ctx context.Context, rdb *redis.Client, name string) (changed bool, err error) {
	meta, err := rdb.Do(ctx, "KGET", "flag/"+name, "META").Result()
	if errors.Is(err, redis.Nil) {
		meta, err = map[any]any{"value": "off", "revision": int64(0)}, nil
	}
	if err != nil {
		return false, err
	}
	m, ok := meta.(map[any]any) // go-redis uses RESP3, which has maps
	if !ok {
		return false, fmt.Errorf("KGET answered %v", meta)
	}
	revision, _ := m["revision"].(int64)
	changed = revision != f.revision
	f.on, f.revision = m["value"] == "on", revision
	return changed, nil
}

// runFlags prints a flag whenever it changes, until it is interrupted.
func runFlags(ctx context.Context, rdb *redis.Client, args []string) error {
	f := flag{revision: -1}
	for {
		changed, err := f.refresh(ctx, rdb, args[0])
		if err == nil && changed {
			fmt.Println("on:", f.on)
		}
		if !pause(ctx, 200*time.Millisecond) {
			return nil
		}
	}
}
