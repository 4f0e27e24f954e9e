package target

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/minio/minio-go/v7"
)

var errReplaced = errors.New("the object was replaced during the download")

// download reads an object. If the connection fails, it requests the rest of the same object.
type download struct {
	ctx    context.Context
	bucket *bucket
	key    string
	object minio.ObjectInfo // from the first reply
	offset int64            // the bytes read so far
	body   io.ReadCloser    // nil after a failure
}

// request opens the body at the offset.
func (d *download) request() error {
	var options minio.GetObjectOptions
	if d.offset > 0 {
		_ = options.SetRange(d.offset, 0)       // The range is valid.
		_ = options.SetMatchETag(d.object.ETag) // It fails if the server sends no ETags.
	}
	body, object, header, err := d.bucket.api.Load().GetObject(d.ctx, d.bucket.name, d.key, options)
	switch {
	case minio.ToErrorResponse(err).Code == minio.PreconditionFailed:
		return errReplaced
	case err != nil:
		return err
	case d.offset == 0:
		d.object = object
	case object.ETag != d.object.ETag: // The server has ignored If-Match.
		err = errReplaced
	case header.Get("Content-Range") == "": // It has ignored Range.
		_, err = io.CopyN(io.Discard, body, d.offset)
	}
	if err != nil {
		body.Close()
		return err
	}
	d.body = body
	return nil
}

func (d *download) Read(b []byte) (n int, err error) {
	if d.offset == d.object.Size {
		return 0, io.EOF
	}
	err = d.bucket.retry(d.ctx, interrupted, func() (err error) {
		n, err = d.readOnce(b)
		return err
	})
	if err != nil { // It must not match io.EOF or io.ErrUnexpectedEOF, which mean a truncated file.
		return 0, fmt.Errorf("the download failed after %d bytes: %v", d.offset, err)
	}
	return n, nil
}

// readOnce returns an error only if it has read nothing, and is not at the end.
func (d *download) readOnce(b []byte) (int, error) {
	if d.body == nil {
		if err := d.request(); err != nil {
			return 0, err
		}
	}
	n, err := d.body.Read(b)
	d.offset += int64(n)
	switch {
	case err == nil:
		return n, nil
	case err == io.EOF && d.object.Size < 0: // The server has not sent the size.
		d.object.Size = d.offset
		return n, nil
	}
	d.Close()
	if n > 0 {
		return n, nil
	}
	return 0, err
}

func (d *download) Close() error {
	if d.body == nil {
		return nil
	}
	err := d.body.Close()
	d.body = nil
	return err
}
