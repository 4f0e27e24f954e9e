package data

import (
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/op"
)

// versioned is a backend that only knows its cluster version.
type versioned struct {
	command.Backend
	version op.ClusterVersion
}

func (b versioned) ClusterVersion() op.ClusterVersion { return b.version }

func TestShortValueReadNeedsVersion10(t *testing.T) {
	for version, want := range map[op.ClusterVersion]uint32{op.V9: 0, op.V10: embeddedBytes} {
		if got := readShortValue(versioned{version: version}, []byte("k"), 1).StringBytesMax; got != want {
			t.Errorf("at version %s, the limit is %d, want %d", version, got, want)
		}
	}
}
