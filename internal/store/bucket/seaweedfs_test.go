package bucket_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/store/bucket"
	"weir/internal/store/bucket/buckettest"
)

// TestSeaweedFS uses a real S3 service.
func TestSeaweedFS(t *testing.T) {
	basetest.Long(t)
	service := buckettest.SeaweedFS(t)
	ctx := context.Background()
	t.Run("contract", func(t *testing.T) { testContract(t, open(t, service)) })
	t.Run("check", func(t *testing.T) {
		other := func(change func(*config.Backups)) config.Backups {
			c := service
			change(&c)
			return c
		}
		for _, c := range []struct {
			config config.Backups
			want   string // empty: no error
		}{
			{service, ""},
			{other(func(c *config.Backups) { c.To = "s3://backups" }), ""},
			{other(func(c *config.Backups) { c.AccessKey = "stranger" }), "(InvalidAccessKeyId)"},
			{other(func(c *config.Backups) { c.SecretKey = "wrong" }), "(SignatureDoesNotMatch)"},
			{other(func(c *config.Backups) { c.AccessKey = buckettest.Reader }), "cannot write: the service answered: Access Denied. (AccessDenied)"},
			// This bucket does not exist. The service would create it for its owner.
			{other(func(c *config.Backups) { c.To = "s3://elsewhere" }), "(AccessDenied)"},
		} {
			err := bucket.Check(ctx, open(t, c.config))
			if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("%s with %s: %v, not %q", c.config.To, c.config.AccessKey, err, c.want)
			}
		}
	})
	t.Run("pages", func(t *testing.T) {
		b := open(t, service)
		// Services disagree about the order of these.
		folders := []string{"a", "a-", "a.b", "a0", "a=2e"}
		const files = 450
		var puts sync.WaitGroup
		for _, folder := range folders {
			puts.Go(func() {
				for file := range files {
					if err := b.Put(ctx, fmt.Sprintf("pages/%s/%03d", folder, file), []byte("x")); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		puts.Wait()
		next := map[string]int{}
		err := b.List(ctx, "pages/", func(o bucket.Object) error {
			folder := strings.Split(o.Name, "/")[1]
			if want := fmt.Sprintf("pages/%s/%03d", folder, next[folder]); o.Name != want {
				return fmt.Errorf("%s comes instead of %s", o.Name, want)
			}
			next[folder]++
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		for _, folder := range folders {
			if next[folder] != files {
				t.Errorf("%q has %d objects", folder, next[folder])
			}
		}
	})
}
