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

	"kahuna/internal/base/clock/backoff"
)

// The S3 client repeats a request only for about a second. A transfer can take hours, so it must
// outlast a longer outage. The pause between two calls of the client doubles.
const (
	s3RetryFor      = 3 * time.Minute
	s3RetryPauseMin = 250 * time.Millisecond
	s3RetryPauseMax = 10 * time.Second
)

// retry calls request until it succeeds, its error is not temporary, or b.retryFor has passed. It
// returns the last error of request. Every error counts as temporary if the credentials were replaced
// during the request.
func (b *bucket) retry(ctx context.Context, temporary func(error) bool, request func() error) error {
	began := time.Now()
	for pauses := backoff.New(s3RetryPauseMin, s3RetryPauseMax); ; {
		api := b.api.Load()
		err := request()
		superseded := b.api.Load() != api
		switch {
		case err == nil || b.retryFor == 0 || !temporary(err) && !superseded:
			return err
		case time.Since(began) >= b.retryFor:
			return fmt.Errorf("still failing after %v: %w", b.retryFor, err)
		case !pauses.Pause(ctx):
			return err
		}
	}
}

// Error codes of S3, which servers send with various statuses.
var (
	// overloadCodes ask the client to try later.
	overloadCodes = []string{"InternalError", "OperationAborted", "RequestLimitExceeded", "RequestThrottled", "RequestTimeout",
		"ServiceUnavailable", "SlowDown", "SlowDownRead", "SlowDownWrite", "Throttling", "ThrottlingException"}
	// resendCodes mean that a body was damaged in transit, or that the session token must be renewed.
	resendCodes = []string{"BadDigest", "IncompleteBody", "ExpiredToken", "ExpiredTokenException", "TokenRefreshRequired"}
	// rejectedCompletionCodes mean that an upload can never be completed.
	rejectedCompletionCodes = []string{"AccessDenied", "EntityTooLarge", "EntityTooSmall", "InvalidPart", "InvalidPartOrder",
		"NoSuchBucket", "NoSuchUpload"}
)

// overloaded reports whether err is a reply by which the server asks to be tried later.
func overloaded(err error) bool {
	reply, _ := errors.AsType[minio.ErrorResponse](err)
	switch reply.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return false
	}
	return reply.StatusCode >= http.StatusInternalServerError || slices.Contains(overloadCodes, reply.Code)
}

// interrupted reports whether a transfer should repeat a request that has failed with err.
func interrupted(err error) bool {
	if reply, replied := errors.AsType[minio.ErrorResponse](err); replied {
		return overloaded(err) || slices.Contains(resendCodes, reply.Code)
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return !untrusted && !errors.Is(err, errReplaced)
}

// completionInterrupted is interrupted for the completion of an upload. S3 sends the status 200 before
// it assembles the object. If it then fails, the body has any error or only white space.
func completionInterrupted(err error) bool {
	reply, replied := errors.AsType[minio.ErrorResponse](err)
	if replied && reply.StatusCode <= http.StatusOK { // The client does not always set the status.
		return !slices.Contains(rejectedCompletionCodes, reply.Code)
	}
	return interrupted(err)
}
