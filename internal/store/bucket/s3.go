package bucket

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"weir/internal/base"
	"weir/internal/config"
)

// s3 is a folder of a bucket of S3, or of a service that is like it.
type s3 struct {
	client *minio.Core
	// options made the client. Each page of a listing needs a client of its own.
	options minio.Options
	clock   base.Clock
	bucket  string
	folder  string // empty, or with a slash at its end
}

const (
	awsEndpoint = "https://s3.amazonaws.com"
	// usualRegion is what services without regions expect.
	usualRegion = "us-east-1"

	tries = 3
	// slowTries is the number of tries when the service asks for fewer requests. The pauses between
	// them add up to 21 seconds.
	slowTries  = 7
	retryPause = time.Second // before the second try, and twice as long before the third
	pageSize   = 1000        // objects in one answer
)

func newS3(c *config.Backups, clock base.Clock, login *credentials.Credentials, via *http.Transport) (*s3, error) {
	endpoint, region := c.Endpoint, c.Region
	if endpoint == "" {
		endpoint = awsEndpoint
	}
	if region == "" {
		region = usualRegion // otherwise the client would ask the service for the region
	}
	u, err := url.Parse(endpoint)
	if err != nil {
		return nil, err
	}
	lookup := minio.BucketLookupAuto
	if c.BucketInHost {
		lookup = minio.BucketLookupDNS
	}
	s := &s3{clock: clock, options: minio.Options{
		BucketLookup: lookup, Creds: login, Secure: u.Scheme == "https", Region: region, Transport: via,
		MaxRetries: 1, // see do
	}}
	s.client, err = minio.NewCore(u.Host, new(s.options))
	if err != nil {
		return nil, err
	}
	s.bucket, s.folder = c.S3()
	if s.folder != "" {
		s.folder += "/"
	}
	return s, nil
}

// transport returns a transport that trusts the certificate authorities in cas, or the system's
// authorities if cas is nil.
func transport(network base.Network, cas []*x509.Certificate) *http.Transport {
	t := &http.Transport{
		DialContext:         func(ctx context.Context, _, address string) (net.Conn, error) { return network.Dial(ctx, address) },
		Proxy:               http.ProxyFromEnvironment,
		TLSClientConfig:     &tls.Config{MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout: requestTime,
		MaxIdleConnsPerHost: 8,
		IdleConnTimeout:     time.Minute,
		DisableCompression:  true,
	}
	if cas != nil {
		t.TLSClientConfig.RootCAs = x509.NewCertPool()
		for _, ca := range cas {
			t.TLSClientConfig.RootCAs.AddCert(ca)
		}
	}
	return t
}

// errNotStored is the error for an answer that no S3 service would give, such as a proxy's web
// page.
var errNotStored = errors.New("the answer has no ETag, so it does not come from an S3 service: check endpoint, and proxies on the way")

func (s *s3) Put(ctx context.Context, name string, data []byte) error {
	if err := checkName(name); err != nil {
		return err
	}
	// The service verifies each upload with the checksum. A bucket with Object Lock demands one.
	return s.do(ctx, len(data), func(r *request) error {
		stored, err := s.client.Client.PutObject(r.ctx, s.bucket, s.folder+name, bytes.NewReader(data), int64(len(data)),
			minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true, ContentType: "application/octet-stream"})
		if err == nil && stored.ETag == "" {
			return errNotStored
		}
		return err
	})
}

// maxTrusted is the most bytes that Get allocates before it has received them.
const maxTrusted = 64 << 20

func (s *s3) Get(ctx context.Context, name string) (data []byte, err error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	err = s.do(ctx, 0, func(r *request) error {
		body, info, _, err := s.client.GetObject(r.ctx, s.bucket, s.folder+name, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		r.allow(int(info.Size))
		var object bytes.Buffer
		object.Grow(int(min(max(info.Size, 0), maxTrusted)) + bytes.MinRead)
		_, err = object.ReadFrom(body)
		data = object.Bytes()
		return errors.Join(err, body.Close())
	})
	if err != nil {
		return nil, err
	}
	return data, nil
}

func (s *s3) Delete(ctx context.Context, name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	err := s.do(ctx, 0, func(r *request) error {
		return s.client.RemoveObject(r.ctx, s.bucket, s.folder+name, minio.RemoveObjectOptions{})
	})
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}

// List continues each page with the service's token. Asking for the names after the last one would
// skip objects of a service that does not list by name.
func (s *s3) List(ctx context.Context, prefix string, visit func(Object) error) error {
	for token := ""; ; {
		var page minio.ListBucketV2Result
		err := s.do(ctx, 0, func(r *request) (err error) {
			page, err = s.page(r.ctx, prefix, token)
			return err
		})
		if err != nil {
			return err
		}
		for _, o := range page.Contents {
			if err := visit(Object{Name: strings.TrimPrefix(o.Key, s.folder), Size: o.Size, Modified: o.LastModified}); err != nil {
				return err
			}
		}
		if !page.IsTruncated {
			return nil
		}
		if page.NextContinuationToken == token {
			return errors.New("the service sends the same page of a list again")
		}
		token = page.NextContinuationToken // the client refuses a truncated page without one
	}
}

// page returns one page of a listing. The client's only method that accepts a token takes no
// context, so the transport supplies it.
func (s *s3) page(ctx context.Context, prefix, token string) (minio.ListBucketV2Result, error) {
	options := s.options
	options.Transport = withContext{ctx, options.Transport}
	client, err := minio.NewCore(s.client.EndpointURL().Host, &options)
	if err != nil {
		return minio.ListBucketV2Result{}, err
	}
	return client.ListObjectsV2(s.bucket, s.folder+prefix, "", token, "", pageSize)
}

// withContext is a transport whose requests end with a context.
type withContext struct {
	ctx context.Context
	via http.RoundTripper
}

func (t withContext) RoundTrip(r *http.Request) (*http.Response, error) {
	return t.via.RoundTrip(r.WithContext(t.ctx))
}

// request is one try of a request. Its ctx ends when it takes too long.
type request struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	clock  base.Clock
	host   string
	timer  base.Timer
}

// allow restarts the request's timeout with enough time to transfer size bytes.
func (r *request) allow(size int) {
	if r.timer != nil && !r.timer.Stop() {
		return
	}
	limit := patience(size)
	r.timer = r.clock.AfterFunc(limit, func() { r.cancel(fmt.Errorf("%s did not respond within %s", r.host, limit)) })
}

// do makes a request that sends size bytes, and retries it a few times if the error is temporary.
func (s *s3) do(ctx context.Context, size int, send func(*request) error) error {
	for try := 1; ; try++ {
		err := s.try(ctx, size, send)
		if err == nil || !mayPass(err) {
			return explain(err)
		}
		if try >= triesFor(err) || !base.Sleep(s.clock, time.Duration(try)*retryPause, ctx.Done()) {
			return Passing{explain(err)}
		}
	}
}

func (s *s3) try(ctx context.Context, size int, send func(*request) error) error {
	r := &request{clock: s.clock, host: s.client.EndpointURL().Host}
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	defer r.cancel(nil)
	r.allow(size)
	defer func() { r.timer.Stop() }()
	err := send(r)
	if err != nil && r.ctx.Err() != nil {
		return context.Cause(r.ctx)
	}
	return err
}

func triesFor(err error) int {
	var answer minio.ErrorResponse
	if errors.As(err, &answer) && (answer.StatusCode == http.StatusServiceUnavailable || answer.StatusCode == http.StatusTooManyRequests) {
		return slowTries
	}
	return tries
}

// mayPass reports whether a request that failed may succeed when it is repeated.
func mayPass(err error) bool {
	var answer minio.ErrorResponse
	if errors.As(err, &answer) {
		return answer.StatusCode >= http.StatusInternalServerError || answer.StatusCode == http.StatusTooManyRequests ||
			answer.StatusCode == http.StatusRequestTimeout || answer.Code == "RequestTimeout" // AWS sends this code with status 400
	}
	var certificate *tls.CertificateVerificationError
	return !errors.As(err, &certificate) && !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded)
}

// explain turns the service's answer into an error that quotes the service's own words.
func explain(err error) error {
	var answer minio.ErrorResponse
	var unknown x509.UnknownAuthorityError
	switch {
	case errors.As(err, &unknown):
		return fmt.Errorf("%w: set ca_file if it is a private one", err)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("the service ended the connection in the middle of its answer: %w", err)
	case !errors.As(err, &answer):
		return err
	case answer.Code == minio.NoSuchKey:
		return fmt.Errorf("%s: %w", answer.Key, ErrNotFound)
	case answer.Code == "InvalidObjectState":
		return fmt.Errorf("%s is in an archive class: let no lifecycle rule move backups there", answer.Key)
	}
	return fmt.Errorf("the service answered: %s (%s)", answer.Error(), answer.Code)
}
