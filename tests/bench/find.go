package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"kahuna/tests/bench/system"
)

// errMissing means that a program is not installed. Its system is skipped without failing the run.
var errMissing = errors.New("not installed")

// find returns how to run a system. Kahuna and etcd are built unless a binary was named.
func (b *bench) find(ctx context.Context, name string) (system.System, error) {
	switch system.Program(name) {
	case system.Kahuna:
		program, err := b.kahunaProgram(ctx)
		return system.NewKahuna(program), err
	case system.Baseline:
		program, err := filepath.Abs(b.options.baseline)
		return system.NewKahuna(program), err
	case system.Redis:
		program, err := inPath("redis-server")
		return system.NewRedis(program), err
	case system.Etcd:
		program, err := b.etcdProgram(ctx)
		return system.NewEtcd(program), err
	case system.ZooKeeper:
		if _, err := os.Stat(system.ZooKeeperJar); err != nil && b.options.zooKeeper == "" {
			return system.System{}, fmt.Errorf("%s: %w", system.ZooKeeperJar, errMissing)
		}
		java, err := inPath("java")
		return system.NewZooKeeper(java, cmp.Or(b.options.zooKeeper, system.ZooKeeperJar)), err
	}
	return system.System{}, fmt.Errorf("unknown system %q", name)
}

func inPath(program string) (string, error) {
	path, err := exec.LookPath(program)
	if err != nil {
		return "", fmt.Errorf("%s: %w", program, errMissing)
	}
	return filepath.Abs(path)
}

func (b *bench) kahunaProgram(ctx context.Context) (string, error) {
	if b.options.kahuna != "" {
		return filepath.Abs(b.options.kahuna)
	}
	program := filepath.Join(b.dir, "kahuna-under-test")
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}
	b.say("building kahuna")
	return program, system.Build(ctx, program)
}

// etcdProgram builds the pinned etcd version, and falls back to the one in PATH.
func (b *bench) etcdProgram(ctx context.Context) (string, error) {
	if b.options.etcd != "" {
		return filepath.Abs(b.options.etcd)
	}
	program := filepath.Join(b.dir, "etcd-under-test")
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}
	b.say("building etcd; the first time its modules are fetched")
	built := system.BuildEtcd(ctx, program)
	if built == nil {
		return program, nil
	}
	installed, err := inPath("etcd")
	if err != nil {
		return "", fmt.Errorf("%w, and it can't be built: %w", err, built)
	}
	b.say("measuring the etcd in PATH, because the pinned version does not build: %v", built)
	return installed, nil
}
