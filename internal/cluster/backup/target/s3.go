package target

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"kahuna/internal/base/fs/reread"
)

const (
	s3Attempts    = 4 // The S3 client's own attempts for each request; see also retry.
	s3DialTimeout = 5 * time.Second
	s3IdleTimeout = time.Minute // A request fails if its connection makes no progress for this long.
)

// Values of S3Options.Addressing, which says where the name of the bucket goes in a request.
const (
	AddressingAuto = "auto" // AddressingHost for the services that the S3 client knows to need it
	AddressingPath = "path"
	AddressingHost = "host"
)

var bucketLookups = map[string]minio.BucketLookupType{AddressingPath: minio.BucketLookupPath, AddressingHost: minio.BucketLookupDNS}

// S3Options say how to reach object storage.
type S3Options struct {
	Endpoint             string // An http or https URL.
	Region               string // If it is empty, the client asks the server.
	AccessKey, SecretKey string
	SessionToken         string // It is set if the keys are temporary.
	Addressing           string // AddressingAuto, AddressingPath or AddressingHost. Empty means AddressingAuto.
	// InstanceCredentials selects the credentials of the machine or pod instead of static keys.
	InstanceCredentials bool
	CAFile              string // CA certificates to trust instead of the system's.
}

// Validate checks a location and, if it is a URL, the options. It accesses nothing.
func Validate(location string, o S3Options) error {
	if !IsURL(location) {
		return nil
	}
	if _, _, err := parseBucket(location); err != nil {
		return err
	}
	_, err := o.endpoint()
	switch static := o.AccessKey != "" || o.SecretKey != "" || o.SessionToken != ""; {
	case err != nil:
		return err
	case o.InstanceCredentials && static:
		return errors.New("backup-s3-instance-credentials cannot be combined with backup-s3-access-key, backup-s3-secret-key or backup-s3-session-token")
	case !o.InstanceCredentials && (o.AccessKey == "" || o.SecretKey == ""):
		return fmt.Errorf("%s needs backup-s3-access-key and backup-s3-secret-key, or backup-s3-instance-credentials", location)
	}
	return nil
}

func parseBucket(location string) (name, prefix string, err error) {
	scheme, rest, _ := strings.Cut(location, "://")
	if !strings.EqualFold(scheme, "s3") {
		return "", "", fmt.Errorf("the URL scheme %q is not supported for backups; use a directory or s3://BUCKET/PREFIX", scheme)
	}
	if strings.ContainsAny(rest, "@?") { // The URL is not shown, because it may contain a secret.
		return "", "", errors.New("an S3 URL must have the form s3://BUCKET/PREFIX; set credentials and options with the backup-s3 settings")
	}
	name, prefix, _ = strings.Cut(rest, "/")
	if err := s3utils.CheckValidBucketName(name); err != nil {
		return "", "", fmt.Errorf("%q is not a valid bucket name (%v); set the server's address with backup-s3-endpoint", name, err)
	}
	prefix = strings.Trim(prefix, "/")
	if prefix != "" {
		prefix += "/"
	}
	return name, prefix, nil
}

func (o *S3Options) endpoint() (*url.URL, error) {
	u, err := url.Parse(o.Endpoint)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "" {
		return nil, errors.New("S3 needs backup-s3-endpoint in the form https://HOST[:PORT] or http://HOST[:PORT], without credentials or a path")
	}
	return u, nil
}

func (o *S3Options) transport(secure bool) (*http.Transport, error) {
	t, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	dialer := net.Dialer{Timeout: s3DialTimeout}
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dialer.DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return idleConn{c}, nil
	}
	if !secure || o.CAFile == "" {
		return t, nil
	}
	pem, err := reread.File(o.CAFile)
	if err != nil {
		return nil, fmt.Errorf("backup-s3-ca-file: %w", err)
	}
	t.TLSClientConfig.RootCAs = x509.NewCertPool()
	if !t.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("backup-s3-ca-file: %s contains no PEM certificate", o.CAFile)
	}
	return t, nil
}

// idleConn fails when neither a read nor a write has started for s3IdleTimeout. Otherwise a server
// that stops responding would block a backup or a restore indefinitely.
type idleConn struct{ net.Conn }

func (c idleConn) Read(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(s3IdleTimeout)) // It fails only on a closed connection.
	return c.Conn.Read(b)
}

func (c idleConn) Write(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(s3IdleTimeout))
	return c.Conn.Write(b)
}

// bucket is a Target under a prefix of an S3 bucket.
type bucket struct {
	// api is the client for the next request. Supersede replaces it.
	api    *atomic.Pointer[minio.Core]
	name   string
	prefix string // It is empty or ends in a slash.

	retryFor               time.Duration // How long a failing request is repeated.
	partBytesMin, partsMax int
}

// newBucket uses transport for its requests, or, if that is nil, the network.
func newBucket(location string, o S3Options, transport http.RoundTripper) (b *bucket, err error) {
	if err := Validate(location, o); err != nil {
		return nil, err
	}
	b = &bucket{api: new(atomic.Pointer[minio.Core]), retryFor: s3RetryFor, partBytesMin: s3PartBytesMin, partsMax: s3PartsMax}
	b.name, b.prefix, _ = parseBucket(location)
	endpoint, _ := o.endpoint()
	options := minio.Options{
		Creds: credentials.NewStaticV4(o.AccessKey, o.SecretKey, o.SessionToken), Secure: endpoint.Scheme == "https",
		Region: o.Region, BucketLookup: bucketLookups[o.Addressing], MaxRetries: s3Attempts, Transport: transport,
	}
	if o.InstanceCredentials {
		options.Creds = credentials.NewIAM("")
	}
	if transport == nil {
		options.Transport, err = o.transport(options.Secure)
		if err != nil {
			return nil, err
		}
	}
	api, err := minio.NewCore(endpoint.Host, &options)
	if err != nil {
		return nil, fmt.Errorf("backup-s3-endpoint: %w", err)
	}
	// The library would replace each endpoint of AWS with its dual-stack form, which a private endpoint may not serve.
	api.SetS3EnableDualstack(strings.Contains(endpoint.Host, ".dualstack."))
	b.api.Store(api)
	return b, nil
}

// Supersede makes the running transfers of the target old use the credentials and the other options of
// the target next, if both are in the same bucket of the same server. A transfer can then outlast a
// session token. Either target may be nil, and next must not be in use yet.
func Supersede(old, next Target) {
	was, wasBucket := old.(*bucket)
	is, isBucket := next.(*bucket)
	if !wasBucket || !isBucket || was.name != is.name {
		return
	}
	api := is.api.Load()
	if was.api.Load().EndpointURL().String() != api.EndpointURL().String() {
		return
	}
	was.api.Store(api)
	is.api = was.api // A transfer of old must also follow the successors of next.
}

func (b *bucket) String() string { return strings.TrimSuffix("s3://"+b.name+"/"+b.prefix, "/") }

func (b *bucket) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &download{ctx: ctx, bucket: b, key: b.prefix + name}
	if err := b.retry(ctx, interrupted, d.request); err != nil {
		return nil, fmt.Errorf("%s: %w", Path(b, name), err)
	}
	return d, nil
}

// List does not wait for a server that it cannot reach. It precedes every transfer, so a wrong endpoint
// or a dead server is reported at once, and no work is lost.
func (b *bucket) List(ctx context.Context) (all []Object, err error) {
	err = b.retry(ctx, overloaded, func() error {
		all = nil
		for o := range b.api.Load().Client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix}) {
			if o.Err != nil {
				return o.Err
			}
			all = append(all, Object{strings.TrimPrefix(o.Key, b.prefix), o.Size})
		}
		return ctx.Err() // The iterator ends without an error if ctx does.
	})
	return all, err
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	return b.api.Load().RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
}

func (b *bucket) DiscardUploads(ctx context.Context, selected func(name string) bool) (err error) {
	for u := range b.api.Load().ListIncompleteUploads(ctx, b.name, b.prefix, true) {
		if err = cmp.Or(err, u.Err); u.Err == nil && selected(strings.TrimPrefix(u.Key, b.prefix)) {
			err = cmp.Or(err, b.api.Load().AbortMultipartUpload(ctx, b.name, u.Key, u.UploadID))
		}
	}
	return err
}
