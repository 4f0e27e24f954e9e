package target

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kahuna/internal/op"
)

func TestSourcesChooseAChain(t *testing.T) {
	dir := t.TempDir()
	create := func(cluster string, id, since op.Timestamp) {
		if err := os.WriteFile(filepath.Join(dir, FileName(cluster, id, since)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(s Selection, want string) {
		t.Helper()
		sources, err := Sources(t.Context(), []string{dir}, s)
		got := fmt.Sprint(err)
		if err == nil {
			got = "chain"
			for _, source := range sources {
				b, _ := ParseName(filepath.Base(source.Name))
				got += fmt.Sprint(" ", b.ID)
			}
		}
		if got != want && (err == nil || !strings.Contains(got, want)) {
			t.Errorf("%+v selects %q, want %q", s, got, want)
		}
	}
	// 25 is a fork, 30 both ends a chain and starts one, and the chain of 60 is broken.
	for _, b := range [][2]op.Timestamp{{10, 0}, {20, 10}, {25, 20}, {30, 20}, {30, 0}, {40, 30}} {
		create("aaaaaaaa11", b[0], b[1])
	}
	expect(Selection{}, "chain 30 40")
	expect(Selection{At: 29}, "chain 10 20 30")
	expect(Selection{At: 30}, "chain 30 40")
	expect(Selection{At: 9}, "no complete chain covers")
	create("aaaaaaaa11", 60, 50)
	expect(Selection{}, "based on backup 50, which is missing")
	expect(Selection{At: 35}, "chain 30 40")
	expect(Selection{At: 55}, "no complete chain covers")
	create("bbbbbbbb22", 100, 0)
	expect(Selection{}, "choose one with --cluster")
	expect(Selection{At: 35}, "chain 30 40")
	expect(Selection{Cluster: "bbbbbbbb22"}, "chain 100")
	expect(Selection{Cluster: "c"}, "no backup belongs to")
}

func TestValidate(t *testing.T) {
	good := S3Options{Endpoint: "http://127.0.0.1:9000", AccessKey: "id", SecretKey: "hidden"}
	for _, c := range []struct {
		location string
		o        S3Options
		want     string
	}{
		{"/backups", S3Options{}, "<nil>"},
		{"s3://bucket/a/b/", good, "<nil>"},
		{"gs://bucket", good, "not supported"},
		{"s3://id:hidden@bucket", good, "must have the form"},
		{"s3://", good, "bucket name"},
		{"s3://bucket", S3Options{AccessKey: "id", SecretKey: "hidden"}, "backup-s3-endpoint"},
		{"s3://bucket", S3Options{Endpoint: "http://id:hidden@127.0.0.1"}, "without credentials"},
		{"s3://bucket", S3Options{Endpoint: good.Endpoint, AccessKey: "id"}, "needs backup-s3-access-key and backup-s3-secret-key"},
	} {
		if got := fmt.Sprint(Validate(c.location, c.o)); !strings.Contains(got, c.want) || strings.Contains(got, "hidden") {
			t.Errorf("Validate(%q) = %s, want %q", c.location, got, c.want)
		}
	}
}
