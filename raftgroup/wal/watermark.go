package wal

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

const watermarkName = "mark"

// watermark records bounds that the log must satisfy when it is opened.
type watermark struct {
	seq   uint64 // last batch known to be durable
	first uint64 // number of the oldest segment; older files are leftovers
	clean bool   // the log was closed cleanly and ends exactly at seq
}

func (m watermark) encode() []byte {
	b := make([]byte, watermarkBytes)
	if m.clean {
		b[12] = 1
	}
	le.PutUint64(b[16:], m.seq)
	le.PutUint64(b[24:], m.first)
	seal(b, watermarkMagic)
	return b
}

func decodeWatermark(b []byte) (watermark, error) {
	if err := unseal(b, watermarkMagic); err != nil {
		return watermark{}, err
	}
	return watermark{seq: le.Uint64(b[16:]), first: le.Uint64(b[24:]), clean: b[12] == 1}, nil
}

// watermarkFile is the open watermark. It is overwritten in place within one sector, so it needs no
// space on a full disk. Open, the maintainer and Close use it one after another.
type watermarkFile struct {
	f       *os.File
	sync    func(*os.File) error
	current watermark // contents of the file
}

func (m *watermarkFile) save(to watermark) error {
	if to == m.current {
		return nil
	}
	if err := writeSynced(m.f, to.encode(), 0, m.sync); err != nil {
		return err
	}
	m.current = to
	return nil
}

// openWatermark reads the watermark. It returns fs.ErrNotExist if the file is missing.
func openWatermark(o Options) (*watermarkFile, error) {
	path := filepath.Join(o.Dir, watermarkName)
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	got, err := decodeWatermark(b)
	if err == nil && len(b) != watermarkBytes {
		err = errors.New("wrong length")
	}
	if errors.Is(err, ErrNewerFormat) {
		return nil, err
	}
	if err != nil {
		return nil, &CorruptError{Reason: `watermark file "mark": ` + err.Error()}
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	return &watermarkFile{f: f, sync: o.Sync, current: got}, err
}

// createWatermark creates the watermark of an empty log, before the first segment exists.
func createWatermark(o Options) error {
	return o.createFile(filepath.Join(o.Dir, watermarkName), watermark{first: 1}.encode(), 0)
}

// openOrCreateWatermark rejects a directory with segments but no watermark, because data loss could
// no longer be detected. It syncs an existing watermark, whose writer may have crashed before the
// sync, because Open removes the segments below it.
func openOrCreateWatermark(o Options, segments int) (*watermarkFile, error) {
	m, err := openWatermark(o)
	if err == nil {
		if err = o.Sync(m.f); err != nil {
			m.f.Close()
			return nil, err
		}
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return m, err
	}
	if segments > 0 {
		return nil, &CorruptError{Reason: `watermark file "mark" is missing`}
	}
	if err := createWatermark(o); err != nil {
		return nil, err
	}
	return openWatermark(o)
}
