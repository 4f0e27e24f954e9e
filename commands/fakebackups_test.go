package commands

import (
	"context"
	"fmt"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/op"
)

// fakeBackups makes backups of nothing.
type fakeBackups struct{ made []backup.Info }

func (b *fakeBackups) Save(_ context.Context, path string, since op.Timestamp) (backup.Info, error) {
	if path == "/full/disk" {
		return backup.Info{}, fmt.Errorf("%w: write /full/disk.part: no space left on device", backup.ErrFile)
	}
	b.made = append(b.made, backup.Info{ID: op.Timestamp(1000 + len(b.made)), Since: since, Node: "n1", Path: path, Names: 7, Bytes: 300, Running: path == "/under/way"})
	return b.made[len(b.made)-1], nil
}

func (b *fakeBackups) List(context.Context) ([]backup.Info, error) { return b.made, nil }
