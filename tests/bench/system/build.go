package system

import (
	"context"
	"path/filepath"

	"kahuna/tests/framework"
)

// Build compiles the kahuna binary to the file program.
func Build(ctx context.Context, program string) error { return build(ctx, ".", program) }

// BuildEtcd compiles the etcd version that the module tests/bench/etcd pins.
func BuildEtcd(ctx context.Context, program string) error {
	return build(ctx, "tests/bench/etcd", program)
}

func build(ctx context.Context, dir, program string) error {
	root, err := framework.Root()
	if err != nil {
		return err
	}
	return framework.GoBuild(ctx, filepath.Join(root, dir), program)
}
