package bucket_test

import (
	"context"
	"crypto/md5"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/store/bucket"
)

func open(t *testing.T, c config.Backups) bucket.Bucket {
	t.Helper()
	b, err := bucket.Open(&c, virtualtest.Host(t), nil, base.SystemClock, base.NopLogger{})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// service starts a fake S3 service that responds with answer, and returns its configuration.
func service(t *testing.T, answer http.HandlerFunc) config.Backups {
	server := virtualtest.ServeHTTP(t, dated(answer))
	return config.Backups{To: "s3://bucket/folder", Endpoint: server.URL, AccessKey: "id", SecretKey: "hush"}
}

// dated adds the Last-Modified header, which every object has.
func dated(answer http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Last-Modified", base.SystemClock.Now().UTC().Format(http.TimeFormat))
		answer(w, r)
	}
}

func refuse(w http.ResponseWriter, status int, code, message string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, message)
}

// TestRefusals checks that errors include the service's own answer, and that only requests with a
// temporary error are retried.
func TestRefusals(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		for _, c := range []struct {
			status        int
			code, message string
			want          string
			requests      int32
		}{
			{403, "AccessDenied", "Access Denied.", "cannot write: the service answered: Access Denied. (AccessDenied)", 1},
			{404, "NoSuchBucket", "The specified bucket does not exist", "cannot write: the service answered: The specified bucket does not exist (NoSuchBucket)", 1},
			{503, "SlowDown", "Please reduce your request rate.", "cannot write: the service answered: Please reduce your request rate. (SlowDown)", 7},
			{400, "RequestTimeout", "Too slow.", "cannot write: the service answered: Too slow. (RequestTimeout)", 3},
		} {
			var requests atomic.Int32
			b := open(t, service(t, func(w http.ResponseWriter, _ *http.Request) {
				requests.Add(1)
				refuse(w, c.status, c.code, c.message)
			}))
			if err := bucket.Check(context.Background(), b); err == nil || err.Error() != c.want {
				t.Errorf("%s gives %v", c.code, err)
			}
			if n := requests.Load(); n != c.requests {
				t.Errorf("%s: %d requests", c.code, n)
			}
		}
	})
}

// TestRepeats checks that a request is retried after a broken connection.
func TestRepeats(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var requests atomic.Int32
		b := open(t, service(t, func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1) == 1 {
				panic(http.ErrAbortHandler) // closes the connection
			}
			fmt.Fprint(w, "data")
		}))
		if data, err := b.Get(context.Background(), "x"); err != nil || string(data) != "data" {
			t.Errorf("got %q, %v", data, err)
		}
	})
}

// TestPageOfProxy checks that Put fails if a proxy's login page arrives instead of the service's
// answer.
func TestPageOfProxy(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		b := open(t, service(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>Please log in</html>") }))
		if err := b.Put(context.Background(), "x", []byte("data")); err == nil || !strings.Contains(err.Error(), "no ETag") {
			t.Error(err)
		}
	})
}

// TestGivesUp checks that a request times out if the service does not respond or stops in the
// middle of its answer, and that the error says so.
func TestGivesUp(t *testing.T) {
	for name, answer := range map[string]func(http.ResponseWriter){
		"hangs": func(http.ResponseWriter) {},
		"hangs in the answer": func(w http.ResponseWriter) {
			w.Header().Set("Content-Length", "1000")
			fmt.Fprint(w, "half")
			w.(http.Flusher).Flush()
		},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			ended := make(chan struct{})
			var requests atomic.Int32
			c := service(t, func(w http.ResponseWriter, _ *http.Request) {
				requests.Add(1)
				answer(w)
				<-ended
			})
			defer close(ended)
			_, err := open(t, c).Get(context.Background(), "x")
			if err == nil || !strings.Contains(err.Error(), "did not respond within 30s") || requests.Load() != 3 {
				t.Errorf("after %d requests: %v", requests.Load(), err)
			}
			enough := errors.New("that is enough")
			ctx, cancel := context.WithTimeoutCause(context.Background(), 100*time.Millisecond, enough)
			defer cancel()
			if _, err := open(t, c).Get(ctx, "x"); !errors.Is(err, enough) {
				t.Error(err)
			}
		})
	}
}

// TestUploadHeaders: an upload has the checksum that Object Lock demands, and the session token.
func TestUploadHeaders(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		sum := md5.Sum([]byte("data"))
		server := virtualtest.NewHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum[:]) || r.Header.Get("X-Amz-Security-Token") != "session" {
				refuse(w, http.StatusBadRequest, "InvalidRequest", fmt.Sprint(r.Header))
				return
			}
			w.Header().Set("ETag", `"1"`)
		}))
		server.StartTLS()
		c := config.Backups{To: "s3://bucket", Endpoint: server.URL, AccessKey: "id", SecretKey: "hush", SessionToken: "session", CAs: []*x509.Certificate{server.Certificate()}}
		if err := open(t, c).Put(t.Context(), "x", []byte("data")); err != nil {
			t.Error(err)
		}
	})
}

// TestPrivateCA: a service with a certificate of a private authority needs ca_file.
func TestPrivateCA(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		server := virtualtest.NewHTTPServer(t, dated(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "data") }))
		server.Config.ErrorLog = log.New(io.Discard, "", 0)
		server.StartTLS()
		c := config.Backups{To: "s3://bucket", Endpoint: server.URL, AccessKey: "id", SecretKey: "hush"}
		if _, err := open(t, c).Get(context.Background(), "x"); err == nil || !strings.Contains(err.Error(), "set ca_file") {
			t.Errorf("without ca_file: %v", err)
		}
		c.CAs = []*x509.Certificate{server.Certificate()}
		if data, err := open(t, c).Get(context.Background(), "x"); err != nil || string(data) != "data" {
			t.Errorf("with ca_file: %q, %v", data, err)
		}
	})
}

// TestInstance: with credentials: instance, requests are signed as the machine's role.
func TestInstance(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		for _, name := range []string{"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_WEB_IDENTITY_TOKEN_FILE"} {
			t.Setenv(name, "")
		}
		const path = "/latest/meta-data/iam/security-credentials/"
		hasRole := true
		metadata := virtualtest.ServeHTTP(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/latest/api/token":
				fmt.Fprint(w, "token")
			case r.Header.Get("X-aws-ec2-metadata-token") != "token" || !hasRole:
				http.NotFound(w, r)
			case r.URL.Path == path:
				fmt.Fprint(w, "backups")
			case r.URL.Path == path+"backups":
				fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": "of-role", "SecretAccessKey": "hush", "Token": "session", "Expiration": %q}`,
					base.SystemClock.Now().Add(time.Hour).Format(time.RFC3339))
			}
		}))
		c := service(t, func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, "%t %s", strings.Contains(r.Header.Get("Authorization"), "Credential=of-role/"), r.Header.Get("X-Amz-Security-Token"))
		})
		b, err := bucket.OpenAsInstance(&c, virtualtest.Host(t), metadata.URL)
		if err != nil {
			t.Fatal(err)
		}
		if data, err := b.Get(context.Background(), "x"); err != nil || string(data) != "true session" {
			t.Errorf("the request had %q, %v", data, err)
		}
		hasRole = false
		if b, err = bucket.OpenAsInstance(&c, virtualtest.Host(t), metadata.URL); err != nil {
			t.Fatal(err)
		}
		if _, err := b.Get(context.Background(), "x"); err == nil || !strings.Contains(err.Error(), "the cloud gives this machine no role: 404") {
			t.Errorf("without a role: %v", err)
		}
	})
}

// TestBucketInHost: some services want the bucket's name in the host name, and not in the path.
func TestBucketInHost(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := service(t, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Host, r.URL.Path) })
		address := strings.TrimPrefix(c.Endpoint, "http://")
		c.Endpoint = "http://s3.test"
		for want, inHost := range map[string]bool{"s3.test/bucket/folder/x": false, "bucket.s3.test/folder/x": true} {
			c.BucketInHost = inHost
			b, err := bucket.SendTo(&c, virtualtest.Host(t), address)
			if err != nil {
				t.Fatal(err)
			}
			if data, err := b.Get(t.Context(), "x"); string(data) != want {
				t.Errorf("the request was for %q, want %q: %v", data, want, err)
			}
		}
	})
}

// A list that was cancelled must not look like an empty bucket.
func TestListAfterCancel(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		b := open(t, service(t, func(http.ResponseWriter, *http.Request) {}))
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		if err := b.List(ctx, "", func(bucket.Object) error { return nil }); !errors.Is(err, context.Canceled) {
			t.Errorf("the error is %v", err)
		}
	})
}

// A service that does not list by name has only its tokens to continue a listing. A page that fails
// or hangs is requested again.
func TestListInAnotherOrder(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const objects = 2500
		var requests atomic.Int32
		b := open(t, service(t, func(w http.ResponseWriter, r *http.Request) {
			switch requests.Add(1) {
			case 2:
				refuse(w, http.StatusServiceUnavailable, "SlowDown", "")
				return
			case 4:
				<-r.Context().Done()
				return
			}
			next, _ := strconv.Atoi(r.FormValue("continuation-token"))
			fmt.Fprint(w, "<ListBucketResult>")
			for listed := 0; next < objects && listed < 1000; next++ {
				if name := fmt.Sprintf("folder/%04d", objects-next); name > r.FormValue("start-after") {
					fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", name)
					listed++
				}
			}
			fmt.Fprintf(w, "<IsTruncated>%t</IsTruncated><NextContinuationToken>%d</NextContinuationToken></ListBucketResult>", next < objects, next)
		}))
		left := objects
		err := b.List(t.Context(), "", func(o bucket.Object) error {
			if want := fmt.Sprintf("%04d", left); o.Name != want {
				return fmt.Errorf("%s comes instead of %s", o.Name, want)
			}
			left--
			return nil
		})
		if err != nil || left != 0 || requests.Load() != 5 {
			t.Errorf("%d objects are missing after %d requests: %v", left, requests.Load(), err)
		}
	})
}
