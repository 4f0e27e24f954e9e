package target

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	// S3 allows 10,000 parts, and some servers require all but the last to have the same size. So the
	// size is chosen before the upload begins, within these bounds.
	s3PartsMax     = 10000
	s3PartBytesMin = 8 << 20
	s3PartBytesMax = 512 << 20
	// partGrowth is the factor by which parts grow when an upload has needed too many.
	partGrowth   = 8
	abortTimeout = 5 * time.Second
)

var errTooManyParts = errors.New("the file is too large for S3")

// Put chooses parts that leave room for twice the expected size. If that is too little, it starts again
// with larger ones.
func (b *bucket) Put(ctx context.Context, name string, expectedBytes int64, write func(io.Writer) error) error {
	partBytes := max(b.partBytesMin, int(2*expectedBytes/int64(b.partsMax)))
	for ; ; partBytes *= partGrowth {
		u := upload{ctx: ctx, bucket: b, key: b.prefix + name, partBytes: min(partBytes, s3PartBytesMax)}
		err := write(&u)
		if err == nil {
			err = u.complete()
		}
		if err != nil {
			u.abort()
		}
		if !errors.Is(err, errTooManyParts) || partBytes >= s3PartBytesMax {
			return err
		}
	}
}

// upload writes an object of unknown size. It holds one part in memory, which it sends again
// if a request fails. An object that fits in one part needs only one request.
type upload struct {
	ctx       context.Context
	bucket    *bucket
	key       string
	partBytes int
	bytes     int64  // The size of the object so far.
	id        string // The ID of the multipart upload, once it has begun.
	parts     []minio.CompletePart
	buffer    []byte
}

func (u *upload) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		n := min(len(rest), u.partBytes-len(u.buffer))
		u.buffer = append(u.buffer, rest[:n]...)
		rest = rest[n:]
		if len(u.buffer) < u.partBytes {
			break
		}
		if err := u.sendPart(); err != nil {
			return 0, err
		}
	}
	u.bytes += int64(len(b))
	return len(b), nil
}

// checksum returns the Content-MD5 of the buffer, which all S3 servers verify.
func (u *upload) checksum() string {
	sum := md5.Sum(u.buffer)
	return base64.StdEncoding.EncodeToString(sum[:])
}

func (u *upload) sendPart() error {
	b, number := u.bucket, len(u.parts)+1
	if number > b.partsMax {
		return errTooManyParts
	}
	var part minio.ObjectPart
	options := minio.PutObjectPartOptions{Md5Base64: u.checksum(), DisableContentSha256: true}
	err := b.retry(u.ctx, interrupted, func() (err error) {
		if u.id == "" {
			u.id, err = b.api.Load().NewMultipartUpload(u.ctx, b.name, u.key, minio.PutObjectOptions{})
			if err != nil {
				return err
			}
		}
		part, err = b.api.Load().PutObjectPart(u.ctx, b.name, u.key, u.id, number, bytes.NewReader(u.buffer), int64(len(u.buffer)), options)
		return err
	})
	if err != nil {
		return fmt.Errorf("uploading part %d: %w", number, err)
	}
	u.parts = append(u.parts, minio.CompletePart{PartNumber: number, ETag: part.ETag})
	u.buffer = u.buffer[:0]
	return nil
}

// complete makes the object visible.
func (u *upload) complete() error {
	b := u.bucket
	if u.id == "" {
		return b.retry(u.ctx, interrupted, func() error {
			_, err := b.api.Load().PutObject(u.ctx, b.name, u.key, bytes.NewReader(u.buffer), u.bytes, u.checksum(), "",
				minio.PutObjectOptions{DisableContentSha256: true})
			return err
		})
	}
	if len(u.buffer) > 0 {
		if err := u.sendPart(); err != nil {
			return err
		}
	}
	return b.retry(u.ctx, completionInterrupted, func() error {
		_, err := b.api.Load().CompleteMultipartUpload(u.ctx, b.name, u.key, u.id, u.parts, minio.PutObjectOptions{})
		if minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
			return err
		}
		// An attempt whose reply was lost may have completed the upload.
		object, unknown := b.api.Load().StatObject(u.ctx, b.name, u.key, minio.StatObjectOptions{})
		switch {
		case unknown == nil && object.Size == u.bytes:
			return nil
		case unknown != nil && interrupted(unknown):
			return unknown
		}
		return err
	})
}

// abort frees the uploaded parts. If that fails, DiscardUploads frees them later.
func (u *upload) abort() {
	if u.id == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.ctx), abortTimeout)
	defer cancel()
	_ = u.bucket.api.Load().AbortMultipartUpload(ctx, u.bucket.name, u.key, u.id)
}
