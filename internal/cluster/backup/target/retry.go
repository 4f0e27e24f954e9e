package target

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"

	"kahuna/internal/base/clock"
)

// The S3 client repeats a request only for about a second. A transfer can take hours, so it must
// outlast a longer outage. The pause between two calls of the client doubles.
const (
	s3RetryFor      = 3 * time.Minute
	s3RetryPauseMin = 250 * time.Millisecond
	s3RetryPauseMax = 10 * time.Second
)

// retry calls request until it succeeds, its error is not temporary, or b.retryFor has passed. It
// returns the last error of request.
func (b *bucket) retry(ctx context.Context, temporary func(error) bool, request func() error) error {
	began := time.Now()
	for pause := s3RetryPauseMin; ; pause = min(2*pause, s3RetryPauseMax) {
		err := request()
		switch {
		case err == nil || b.retryFor == 0 || !temporary(err):
			return err
		case time.Since(began) >= b.retryFor:
			return fmt.Errorf("still failing after %v: %w", b.retryFor, err)
		case !clock.Pause(ctx, pause):
			return err
		}
	}
}

// overloaded reports whether err is a reply by which the server asks to be tried later.
func overloaded(err error) bool {
	reply, _ := errors.AsType[minio.ErrorResponse](err)
	switch reply.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return false
	}
	// These codes also come with other statuses.
	return reply.StatusCode >= http.StatusInternalServerError || slices.Contains([]string{"InternalError", "RequestTimeout", "SlowDown"}, reply.Code)
}

// interrupted reports whether the server is overloaded or the connection has failed.
func interrupted(err error) bool {
	if _, replied := errors.AsType[minio.ErrorResponse](err); replied {
		return overloaded(err)
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return !untrusted && !errors.Is(err, errReplaced)
}
