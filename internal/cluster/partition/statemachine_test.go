package partition

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

func (w *rig) hostRefuses(refused string) {
	w.hook(hooks{host: func(method string) error {
		if method == refused {
			return errInjected
		}
		return nil
	}})
}

// A snapshot may overlap the range of another local replica, so the host decides and clears the way.
func TestHostDecidesOnSnapshots(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.hostRefuses("AdmitSnapshot")
		if err := w.raft.Admit(w.snapshot()); !errors.Is(err, errInjected) {
			t.Errorf("Admit: %v", err)
		}
		w.hostRefuses("PrepareSnapshot")
		restores := w.machine.Restores()
		if err := w.raft.Machine.Restore(w.snapshot(), 0); !errors.Is(err, errInjected) || w.machine.Restores() != restores {
			t.Errorf("Restore without preparation: %v", err)
		}
		w.hook(hooks{})
		if err := w.raft.Machine.Restore(w.snapshot(), 0); err != nil || w.takeEvents() != "[range snapshot]" {
			t.Errorf("Restore: %v", err)
		}
	})
}

func TestSnapshotGoesToTheSpoolAfterAFailedIngestion(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.hostRefuses("CheckDiskSpace")
		if err := w.raft.Ingest(w.snapshot(), io.Discard); err == nil {
			t.Error("a snapshot was ingested although the disk is nearly full")
		}
		var spool bytes.Buffer
		if err := w.raft.Ingest(w.snapshot(), &spool); err != nil || !bytes.Equal(spool.Bytes(), w.snapshot().Bytes()) {
			t.Errorf("%v after %d bytes", err, spool.Len())
		}
	})
}

// Splits and merges are applied with the members of their entry, so the cache must follow every change.
func TestMembersFollowTheConfiguration(t *testing.T) {
	var m members
	both := []raftgroup.Peer{{ID: "self", Voter: true}, {ID: "b"}}
	for _, peers := range [][]raftgroup.Peer{nil, both, both[:1], {{ID: "c", Voter: true}}, both, nil} {
		m.update("self", peers)
		same := slices.EqualFunc(m.all, peers, func(m fsm.Member, p raftgroup.Peer) bool { return m.ID == p.ID && m.Voter == p.Voter })
		if !same || m.self != (len(peers) > 0 && peers[0].ID == "self") {
			t.Errorf("%+v for %+v", m, peers)
		}
	}
}
