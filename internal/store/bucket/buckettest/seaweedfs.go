package buckettest

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"weir/internal/base/basetest"
	"weir/internal/config"
)

// Users of the service that SeaweedFS starts, with one secret key.
const (
	User   = "backups"
	Reader = "reader" // may not write
	Secret = "hush"

	owner = "owner" // owns the bucket
)

const identities = `{"identities": [
	{"name": "owner", "credentials": [{"accessKey": "` + owner + `", "secretKey": "` + Secret + `"}], "actions": ["Admin"]},
	{"name": "backups", "credentials": [{"accessKey": "` + User + `", "secretKey": "` + Secret + `"}], "actions": ["Read", "List", "Write"]},
	{"name": "reader", "credentials": [{"accessKey": "` + Reader + `", "secretKey": "` + Secret + `"}], "actions": ["Read", "List"]}
]}`

// SeaweedFS starts a real S3 service on this machine, for as long as the test runs, and returns the
// configuration for an empty bucket there. Without the program weed the test is skipped.
func SeaweedFS(t testing.TB) config.Backups {
	t.Helper()
	program, err := exec.LookPath("weed")
	if err != nil {
		t.Skip("SKIPPED: there is no S3 service. The program weed, of SeaweedFS, has to be in PATH")
	}
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	if err := os.WriteFile(file("s3.json"), []byte(identities), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{
		"-logdir=" + dir, "server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=" + dir, "-filer", "-s3", "-s3.config=" + file("s3.json"), "-s3.port.iceberg=0",
		"-filer.localSocket=" + file("filer.sock"), "-s3.localSocket=" + file("s3.sock"), "-master.peers=none", "-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=100",
	}
	addresses := basetest.FreeAddresses(t, 8)
	var sockets []string // which it leaves behind, and which have no option for their place
	for i, service := range []string{"s3", "master", "volume", "filer"} {
		for j, port := range []string{".port=", ".port.grpc="} {
			_, number, _ := net.SplitHostPort(addresses[2*i+j])
			args = append(args, "-"+service+port+number)
			sockets = append(sockets, fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%s.sock", service, number))
		}
	}
	var output bytes.Buffer
	server := exec.Command(program, args...)
	server.Env = append(os.Environ(), "HOME="+dir)
	server.Stdout, server.Stderr = &output, &output
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
		if t.Failed() {
			t.Logf("the S3 service says:\n%s", output.Bytes()[max(0, output.Len()-4<<10):])
		}
		for _, file := range sockets {
			_ = os.Remove(file) // most are not there
		}
	})
	client, err := minio.New(addresses[0], &minio.Options{Creds: credentials.NewStaticV4(owner, Secret, ""), Region: "us-east-1"})
	if err != nil {
		t.Fatal(err)
	}
	basetest.Until(t, "the S3 service makes a bucket", func() bool {
		return client.MakeBucket(context.Background(), "backups", minio.MakeBucketOptions{}) == nil
	})
	return config.Backups{To: "s3://backups/of/weir", Endpoint: "http://" + addresses[0], AccessKey: User, SecretKey: Secret}
}
