package raftgroup

import (
	"context"
	"errors"
	"reflect"
	"sync"

	"github.com/hashicorp/raft"
)

// shutdownFields caches the index of the ShutdownCh field for each future type.
var shutdownFields sync.Map

// bindShutdown makes a future's Error method return raft.ErrRaftShutdown once done is closed.
// hashicorp/raft never completes futures that wait for the state machine when it shuts down, and
// offers no other way to stop waiting. ShutdownCh is an exported field of unexported types, hence
// the reflection. Only Error reads it, so it can be set until then.
func bindShutdown(f raft.Future, done chan struct{}) {
	if !enqueued(f) {
		return
	}
	v := reflect.ValueOf(f).Elem()
	path, ok := shutdownFields.Load(v.Type())
	if !ok {
		field, ok := v.Type().FieldByName("ShutdownCh")
		if !ok {
			return
		}
		path, _ = shutdownFields.LoadOrStore(v.Type(), field.Index)
	}
	v.FieldByIndex(path.([]int)).Set(reflect.ValueOf(done))
}

// enqueued reports whether Raft's main loop accepted the request. Otherwise f is a plain value that
// already holds its error.
func enqueued(f raft.Future) bool { return reflect.ValueOf(f).Kind() == reflect.Pointer }

// await waits for a future. If ctx or the instance ends first, it returns raft.ErrRaftShutdown,
// joined with the error of ctx, and the future must not be used again.
func await(ctx context.Context, inst *instance, f raft.Future) error {
	if ctx.Done() == nil {
		bindShutdown(f, inst.dead)
		return f.Error()
	}
	done := make(chan struct{})
	end := sync.OnceFunc(func() { close(done) })
	defer context.AfterFunc(ctx, end)()
	defer context.AfterFunc(inst.ctx, end)()
	bindShutdown(f, done)
	err := f.Error()
	if err != nil && ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	return err
}
