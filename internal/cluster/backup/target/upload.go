package target

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	// partBytes is the size of the first parts of an upload. S3 allows 10,000 parts, so the size
	// grows by as much after every partsPerSize parts, for objects of up to 430 GiB.
	partBytes    = 8 << 20
	partsPerSize = 1000
	abortTimeout = 5 * time.Second
)

// upload writes an object of unknown size. It holds one part in memory, which the client sends
// again if a request fails. An object that fits in one part needs only one request.
type upload struct {
	ctx    context.Context
	bucket *bucket
	key    string
	id     string // The ID of the multipart upload, once it has begun.
	parts  []minio.CompletePart
	buffer []byte
}

func (u *upload) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		size := partBytes * (1 + len(u.parts)/partsPerSize)
		n := min(len(rest), size-len(u.buffer))
		if u.buffer, rest = append(u.buffer, rest[:n]...), rest[n:]; len(u.buffer) < size {
			break
		}
		if err := u.sendPart(); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// checksum returns the Content-MD5 of the buffer, which all S3 servers verify.
func (u *upload) checksum() string {
	sum := md5.Sum(u.buffer)
	return base64.StdEncoding.EncodeToString(sum[:])
}

func (u *upload) sendPart() (err error) {
	api, number := u.bucket.api, len(u.parts)+1
	if u.id == "" {
		if u.id, err = api.NewMultipartUpload(u.ctx, u.bucket.name, u.key, minio.PutObjectOptions{}); err != nil {
			return err
		}
	}
	part, err := api.PutObjectPart(u.ctx, u.bucket.name, u.key, u.id, number, bytes.NewReader(u.buffer), int64(len(u.buffer)),
		minio.PutObjectPartOptions{Md5Base64: u.checksum(), DisableContentSha256: true})
	if err != nil {
		return fmt.Errorf("uploading part %d: %w", number, err)
	}
	u.parts, u.buffer = append(u.parts, minio.CompletePart{PartNumber: number, ETag: part.ETag}), u.buffer[:0]
	return nil
}

// complete makes the object visible.
func (u *upload) complete() (err error) {
	api := u.bucket.api
	if u.id == "" {
		_, err = api.PutObject(u.ctx, u.bucket.name, u.key, bytes.NewReader(u.buffer), int64(len(u.buffer)), u.checksum(), "",
			minio.PutObjectOptions{DisableContentSha256: true})
		return err
	}
	if len(u.buffer) > 0 {
		if err := u.sendPart(); err != nil {
			return err
		}
	}
	_, err = api.CompleteMultipartUpload(u.ctx, u.bucket.name, u.key, u.id, u.parts, minio.PutObjectOptions{})
	return err
}

// abort frees the uploaded parts. If that fails, DiscardUploads frees them later.
func (u *upload) abort() {
	if u.id == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.ctx), abortTimeout)
	defer cancel()
	_ = u.bucket.api.AbortMultipartUpload(ctx, u.bucket.name, u.key, u.id)
}
