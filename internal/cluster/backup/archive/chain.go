package archive

import (
	"bytes"
	"fmt"
	"io"

	"kahuna/internal/op"
)

// Source is a place from which a backup file can be read.
type Source struct {
	Name  string
	Bytes int64 // The size, or 0 if it is unknown.
	Open  func() (io.ReadCloser, error)
	// Once is set if Open works only once, as for a pipe.
	Once bool
}

// File is a member of a Chain.
type File struct {
	Header
	Source
	secrets []string
	// in and reader are set while the file is open.
	in     io.Closer
	reader *Reader
}

// Chain is a full backup and the incremental backups that follow it. Its files are open only while
// they are read, so a long chain in object storage does not hold idle connections.
type Chain []*File

// OpenChain reads the headers of the sources, of which there is at least one, and checks that each
// backup is based on the previous one. The caller must close the chain.
func OpenChain(sources []Source, secrets ...string) (c Chain, err error) {
	var last Header
	for _, s := range sources {
		f := &File{Source: s, secrets: secrets}
		if err = f.open(); err == nil {
			f.Header = f.reader.Header
			c = append(c, f)
			if !f.Once {
				f.close()
			}
			err = f.checkFollows(&last)
		}
		if err != nil {
			c.Close()
			return nil, err
		}
		last = f.Header
	}
	return c, nil
}

func (f *File) checkFollows(last *Header) error {
	switch {
	case f.Since != last.ID && f.Since == 0:
		return fileError(f.Name, "this is a full backup, so it must be the first file")
	case f.Since != last.ID && last.ID == 0:
		return fileError(f.Name, "this is an incremental backup based on backup %d; list that backup's file first", f.Since)
	case f.Since != last.ID:
		return fileError(f.Name, "this backup is based on backup %d, but the previous file is backup %d", f.Since, last.ID)
	case last.ID != 0 && f.Cluster != last.Cluster:
		return fileError(f.Name, "this is a backup of cluster %s, but the previous file is one of cluster %s", f.Cluster, last.Cluster)
	}
	return nil
}

func (f *File) open() error {
	in, err := f.Open()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrFile, err)
	}
	f.reader, err = NewReader(in, f.Name, f.secrets...)
	if err != nil {
		in.Close()
		return err
	}
	f.in = in
	return nil
}

func (f *File) close() {
	if f.in != nil {
		f.in.Close() // Nothing was written.
	}
	f.in, f.reader = nil, nil
}

// Read calls fn with a Reader that is positioned after the header.
func (f *File) Read(fn func(*Reader) error) error {
	if f.reader == nil {
		if err := f.open(); err != nil {
			return err
		}
	}
	defer f.close()
	if f.reader.ID != f.ID || f.reader.Since != f.Since || !bytes.Equal(f.reader.Salt, f.Salt) {
		return fileError(f.Name, "the file was replaced while it was being read")
	}
	return fn(f.reader)
}

// Close closes the files that are still open.
func (c Chain) Close() {
	for _, f := range c {
		f.close()
	}
}

// Last returns the newest backup.
func (c Chain) Last() *File { return c[len(c)-1] }

// Covering returns the first backup at or after a timestamp. It returns an error unless the chain
// holds the state at that timestamp.
func (c Chain) Covering(ts op.Timestamp) (*File, error) {
	for _, f := range c {
		switch {
		case f.ID < ts:
		case f.ID == ts || f.Versions:
			return f, nil
		case f.Since > 0:
			return nil, fileError(f.Name, "it was written at cluster version 1 and has no versions from %s; restore to timestamp %d or %d",
				FormatTime(ts), f.Since, f.ID)
		default:
			return nil, fmt.Errorf("%s is before the full backup; %s", FormatTime(ts), c.Coverage())
		}
	}
	return nil, fmt.Errorf("%s is after the last backup; %s", FormatTime(ts), c.Coverage())
}

// Coverage describes the times to which the chain can be restored.
func (c Chain) Coverage() string {
	first, last := c[0].ID, c.Last().ID
	if first == last {
		return fmt.Sprintf("the backup holds the state at %s (timestamp %d)", FormatTime(last), last)
	}
	// The first time is rounded up, so that both can be passed to --to-time.
	return fmt.Sprintf("the backups cover %s to %s (timestamps %d to %d)", FormatTime(first.Add(1)), FormatTime(last), first, last)
}
