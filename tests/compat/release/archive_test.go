package release

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// sizeRecord is the PAX record with a file's real size. Preallocated files end in long runs of
// zeros, which the archives omit.
const sizeRecord = "KAHUNA.size"

func pack(t *testing.T, dir, archive string) {
	t.Helper()
	var out bytes.Buffer
	zipped := gzip.NewWriter(&out)
	w := tar.NewWriter(zipped)
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		whole, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		data := bytes.TrimRight(whole, "\x00")
		header := &tar.Header{Name: name, Mode: 0o600, Size: int64(len(data)), PAXRecords: map[string]string{sizeRecord: strconv.Itoa(len(whole))}}
		if err := w.WriteHeader(header); err != nil {
			return err
		}
		_, err = w.Write(data)
		return err
	})
	if err := errors.Join(err, w.Close(), zipped.Close(), os.WriteFile(archive, out.Bytes(), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// unpack extracts an archive into a new temporary directory and returns that.
func unpack(t *testing.T, archive string) string {
	t.Helper()
	packed, err := os.ReadFile(archive)
	if err != nil {
		t.Fatal(err)
	}
	zipped, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for r := tar.NewReader(zipped); ; {
		header, err := r.Next()
		if err == io.EOF {
			return dir
		} else if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, header.Name)
		data, readErr := io.ReadAll(r)
		size, sizeErr := strconv.ParseInt(header.PAXRecords[sizeRecord], 10, 64)
		err = errors.Join(readErr, sizeErr, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600), os.Truncate(path, size))
		if err != nil {
			t.Fatal(err)
		}
	}
}
