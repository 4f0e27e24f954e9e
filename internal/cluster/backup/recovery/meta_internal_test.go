package recovery

import (
	"bytes"
	"testing"

	"kahuna/internal/cluster/backup/archive"
)

func TestLostMetaGroupIsReplaced(t *testing.T) {
	r := &recovery{o: Options{MetaIfLost: []archive.MetaEntry{{Key: "k", Value: []byte("v")}}}, survivors: []*survivor{{}}, end: 10}
	var file bytes.Buffer
	if err := r.writeBackup(t.Context(), &file); err != nil {
		t.Fatal(err)
	}
	in, err := archive.NewReader(&file, "salvaged", "")
	if err != nil {
		t.Fatal(err)
	}
	got := ""
	err = in.Contents(nil, func(e archive.MetaEntry) error {
		got += e.Key + "=" + string(e.Value)
		return nil
	})
	if err != nil || got != "k=v" {
		t.Errorf("the backup has the entries %q, %v", got, err)
	}
}
