package target

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

// fakeS3 is an http.RoundTripper that stores one object. It uses no network, so tests run in virtual
// time.
type fakeS3 struct {
	object []byte
	parts  map[int][]byte // nil unless an upload is open
	// fault can replace the handling of a request. It returns nil and nil to leave it to serve.
	fault func(*http.Request) (*http.Response, error)
	// cutAfter ends the body of each download after that many bytes, unless it is 0.
	cutAfter  int64
	partSizes []int // of the last completed upload
	last      *http.Request
}

var errReset = errors.New("connection reset")

func errorReply(status int, code string) *http.Response {
	w := httptest.NewRecorder()
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
	return w.Result()
}

func (s *fakeS3) RoundTrip(r *http.Request) (*http.Response, error) {
	s.last = r
	if s.fault != nil {
		if reply, err := s.fault(r); reply != nil || err != nil {
			return reply, err
		}
	}
	return s.serve(r), nil
}

func (s *fakeS3) serve(r *http.Request) *http.Response {
	w, query := httptest.NewRecorder(), r.URL.Query()
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(s.object)))
	switch {
	case query.Has("list-type"):
		fmt.Fprintf(w, "<ListBucketResult><Contents><Key>file</Key><Size>%d</Size></Contents></ListBucketResult>", len(s.object))
	case query.Has("uploads"):
		s.parts = map[int][]byte{}
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case query.Has("uploadId") && s.parts == nil:
		return errorReply(http.StatusNotFound, "NoSuchUpload")
	case query.Has("partNumber"):
		number, _ := strconv.Atoi(query.Get("partNumber"))
		s.parts[number], _ = io.ReadAll(r.Body)
	case r.Method == http.MethodPost:
		s.object, s.partSizes = nil, nil
		for _, number := range slices.Sorted(maps.Keys(s.parts)) {
			s.object = append(s.object, s.parts[number]...)
			s.partSizes = append(s.partSizes, len(s.parts[number]))
		}
		s.parts = nil
		fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>backups</Bucket></CompleteMultipartUploadResult>")
	case r.Method == http.MethodPut:
		s.object, _ = io.ReadAll(r.Body)
	case r.Method == http.MethodDelete:
		s.parts = nil
		w.WriteHeader(http.StatusNoContent)
	default:
		http.ServeContent(w, r, "", time.Unix(1, 0), bytes.NewReader(s.object))
	}
	reply := w.Result()
	if s.cutAfter > 0 && reply.ContentLength > s.cutAfter {
		reply.Body = io.NopCloser(io.MultiReader(io.LimitReader(reply.Body, s.cutAfter), iotest.ErrReader(io.ErrUnexpectedEOF)))
	}
	return reply
}

// outage makes all requests fail for a time, starting with the nth. It replies SlowDown, or drops the
// connection.
func (s *fakeS3) outage(nth int, length time.Duration, drop bool) {
	var end time.Time
	s.fault = func(*http.Request) (*http.Response, error) {
		nth--
		if nth == 0 {
			end = time.Now().Add(length)
		}
		switch {
		case !time.Now().Before(end):
			return nil, nil
		case drop:
			return nil, errReset
		}
		return errorReply(http.StatusServiceUnavailable, "SlowDown"), nil
	}
}

// withBucket runs a test with a bucket whose uploads have at most 5 parts, of at least 10 bytes.
func withBucket(t *testing.T, o S3Options, test func(*testing.T, *bucket, *fakeS3)) {
	synctest.Test(t, func(t *testing.T) {
		o.Endpoint, o.Region, o.AccessKey, o.SecretKey = "http://localhost:1", "region", "access", "secret"
		s := new(fakeS3)
		b, err := newBucket("s3://backups", o, s)
		if err != nil {
			t.Fatal(err)
		}
		b.partBytesMin, b.partsMax = 10, 5
		test(t, b, s)
	})
}

// content returns n bytes in which no two neighbouring parts are equal.
func content(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i)
	}
	return b
}

func put(t *testing.T, b *bucket, expected int64, data []byte) error {
	return b.Put(t.Context(), "file", expected, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

func get(t *testing.T, b *bucket) ([]byte, error) {
	in, err := b.Open(t.Context(), "file")
	if err != nil {
		return nil, err
	}
	defer in.Close()
	return io.ReadAll(in)
}

func TestTransfersOutlastAnOutage(t *testing.T) {
	// A small file takes 2 requests. A large one takes 5 for the upload and 3 for the download.
	for size, requests := range map[int]int{5: 2, 25: 8} {
		for nth := 1; nth <= requests; nth++ {
			for _, drop := range []bool{false, true} {
				withBucket(t, S3Options{}, func(t *testing.T, b *bucket, s *fakeS3) {
					s.cutAfter = 9
					s.outage(nth, 2*time.Minute, drop)
					began := time.Now()
					failed := put(t, b, 0, content(size))
					got, err := get(t, b)
					if err = cmp.Or(failed, err); err != nil || !bytes.Equal(got, content(size)) || time.Since(began) < 2*time.Minute {
						t.Errorf("%d bytes, request %d, drop %t: got %v, %v after %v", size, nth, drop, got, err, time.Since(began))
					}
				})
			}
		}
	}
}

func TestTransfersGiveUp(t *testing.T) {
	withBucket(t, S3Options{}, func(t *testing.T, b *bucket, s *fakeS3) {
		s.outage(3, time.Hour, true)
		began := time.Now()
		err := put(t, b, 0, content(25))
		if took := time.Since(began); !errors.Is(err, errReset) || s.object != nil || took < s3RetryFor || took > s3RetryFor+time.Minute {
			t.Errorf("upload: %v after %v, leaving %v", err, took, s.object)
		}
		s.object, s.cutAfter = content(25), 9
		s.outage(2, time.Hour, true)
		if _, err := get(t, b); err == nil || !strings.Contains(err.Error(), "after 9 bytes") || errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("download: %v", err)
		}
	})
}

func TestOnlyTransfersWait(t *testing.T) {
	withBucket(t, S3Options{}, func(t *testing.T, b *bucket, s *fakeS3) {
		began := time.Now()
		s.fault = func(*http.Request) (*http.Response, error) {
			return errorReply(http.StatusForbidden, "AccessDenied"), nil
		}
		denied := put(t, b, 0, content(25))
		s.outage(1, time.Minute, true)
		_, unreachable := b.List(t.Context())
		checked := Check(t.Context(), b, true)
		if took := time.Since(began); denied == nil || unreachable == nil || checked == nil || took > 10*time.Second {
			t.Errorf("after %v: %v; %v; %v", took, denied, unreachable, checked)
		}
		s.outage(1, time.Minute, false)
		if all, err := b.List(t.Context()); err != nil || len(all) != 1 {
			t.Errorf("listing an overloaded server: %v, %v", all, err)
		}
	})
}

func TestLostReplyToCompletion(t *testing.T) {
	for _, completed := range []bool{true, false} {
		withBucket(t, S3Options{}, func(t *testing.T, b *bucket, s *fakeS3) {
			s.fault = func(r *http.Request) (*http.Response, error) {
				if r.Method != http.MethodPost || s.parts == nil {
					return nil, nil
				}
				if completed {
					s.serve(r)
				}
				s.parts = nil
				return nil, errReset
			}
			if err := put(t, b, 0, content(25)); (err == nil) != completed {
				t.Errorf("completed %t: %v", completed, err)
			}
		})
	}
}

func isCompletion(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Query().Has("uploadId")
}

func TestCompletionFailsAfterStatus200(t *testing.T) {
	for code, repeated := range map[string]bool{"": true, "InternalError": true, "ServiceUnavailable": true, "Unheard": true, "InvalidPart": false} {
		withBucket(t, S3Options{}, func(t *testing.T, b *bucket, s *fakeS3) {
			end := time.Now().Add(time.Minute)
			s.fault = func(r *http.Request) (*http.Response, error) {
				if !isCompletion(r) || time.Now().After(end) {
					return nil, nil
				}
				reply := errorReply(http.StatusOK, code)
				if code == "" {
					reply.Body = io.NopCloser(strings.NewReader("\n   "))
				}
				return reply, nil
			}
			if err := put(t, b, 0, content(25)); (err == nil) != repeated || bytes.Equal(s.object, content(25)) != repeated {
				t.Errorf("%q: %v, leaving %v", code, err, s.object)
			}
		})
	}
}

func TestOutageAfterLostReplyToCompletion(t *testing.T) {
	withBucket(t, S3Options{}, func(t *testing.T, b *bucket, s *fakeS3) {
		end := time.Now().Add(time.Minute)
		s.fault = func(r *http.Request) (*http.Response, error) {
			switch {
			case isCompletion(r) && s.parts != nil:
				s.serve(r)
				return nil, errReset
			case r.Method == http.MethodHead && time.Now().Before(end):
				return nil, errReset
			}
			return nil, nil
		}
		if err := put(t, b, 0, content(25)); err != nil {
			t.Error(err)
		}
	})
}

func TestUploadUsesRenewedCredentials(t *testing.T) {
	for name, test := range map[string]struct {
		location, endpoint string
		code               string        // the reply to an old token
		late               time.Duration // from the expiry of a token to its renewal
		completes          bool
	}{
		"revoked during a request": {"s3://backups/other", "http://localhost:1", "InvalidToken", 0, true},
		"renewed late":             {"s3://backups", "http://localhost:1", "ExpiredToken", time.Minute, true},
		"other bucket":             {"s3://other", "http://localhost:1", "ExpiredToken", 0, false},
		"other server":             {"s3://backups", "http://localhost:2", "ExpiredToken", 0, false},
	} {
		withBucket(t, S3Options{SessionToken: "1"}, func(t *testing.T, b *bucket, s *fakeS3) {
			latest, valid, renewAt := b, 1, time.Time{}
			s.fault = func(r *http.Request) (*http.Response, error) {
				if r.URL.Query().Get("partNumber") == strconv.Itoa(valid) { // Each part outlasts a token.
					valid++
					renewAt = time.Now().Add(test.late)
				}
				if r.Header.Get("X-Amz-Security-Token") == strconv.Itoa(valid) {
					return nil, nil
				}
				if !time.Now().Before(renewAt) {
					o := S3Options{Endpoint: test.endpoint, Region: "region", AccessKey: "access", SecretKey: "secret", SessionToken: strconv.Itoa(valid)}
					next, err := newBucket(test.location, o, s)
					if err != nil {
						return nil, err
					}
					Supersede(latest, next)
					latest = next
				}
				return errorReply(http.StatusBadRequest, test.code), nil
			}
			if err := put(t, b, 0, content(25)); (err == nil) != test.completes || bytes.Equal(s.object, content(25)) != test.completes {
				t.Errorf("%s: %v, leaving %v", name, err, s.object)
			}
		})
	}
}

func TestPartsHaveOneSize(t *testing.T) {
	for _, test := range []struct {
		expected int64
		size     int
		want     []int
	}{
		{0, 50, []int{10, 10, 10, 10, 10}},
		{100, 130, []int{40, 40, 40, 10}},
		{0, 170, []int{80, 80, 10}}, // The upload starts again.
	} {
		withBucket(t, S3Options{}, func(t *testing.T, b *bucket, s *fakeS3) {
			err := put(t, b, test.expected, content(test.size))
			if err != nil || !slices.Equal(s.partSizes, test.want) || !bytes.Equal(s.object, content(test.size)) {
				t.Errorf("%+v: parts %v, %v", test, s.partSizes, err)
			}
		})
	}
}

func TestDownloadResumesTheSameObject(t *testing.T) {
	for _, ignored := range []string{"", "If-Match", "Range"} {
		for _, replaced := range []bool{false, true} {
			withBucket(t, S3Options{}, func(t *testing.T, b *bucket, s *fakeS3) {
				s.object, s.cutAfter = content(25), 9
				s.fault = func(r *http.Request) (*http.Response, error) {
					if r.Header.Get("Range") == "" {
						return nil, nil
					}
					s.cutAfter = 0
					if replaced {
						s.object = make([]byte, 25)
					}
					r.Header.Del(ignored)
					return nil, nil
				}
				got, err := get(t, b)
				if replaced && !strings.Contains(fmt.Sprint(err), "replaced") || !replaced && (err != nil || !bytes.Equal(got, content(25))) {
					t.Errorf("ignoring %q, replaced %t: %v, %v", ignored, replaced, got, err)
				}
			})
		}
	}
}

func TestAddressingAndSessionToken(t *testing.T) {
	for addressing, want := range map[string]string{
		AddressingAuto: "localhost:1/backups/file", AddressingPath: "localhost:1/backups/file", AddressingHost: "backups.localhost:1/file",
	} {
		withBucket(t, S3Options{Addressing: addressing, SessionToken: "token"}, func(t *testing.T, b *bucket, s *fakeS3) {
			if err := put(t, b, 0, content(5)); err != nil {
				t.Fatal(err)
			}
			if got, token := s.last.URL.Host+s.last.URL.Path, s.last.Header.Get("X-Amz-Security-Token"); got != want || token != "token" {
				t.Errorf("%s: sent to %s with the token %q", addressing, got, token)
			}
		})
	}
}

func TestEndpointOfAWSKeepsItsForm(t *testing.T) {
	for _, endpoint := range []string{"s3.eu-west-1.amazonaws.com", "s3.dualstack.eu-west-1.amazonaws.com"} {
		s := new(fakeS3)
		b, err := newBucket("s3://backups", S3Options{Endpoint: "https://" + endpoint, Region: "eu-west-1", AccessKey: "a", SecretKey: "b"}, s)
		if err == nil {
			err = put(t, b, 0, content(5))
		}
		if err != nil || s.last.URL.Host != "backups."+endpoint {
			t.Errorf("%s: error %v, request %+v", endpoint, err, s.last)
		}
	}
}
