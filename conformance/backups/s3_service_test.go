package backups

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weir/conformance/procs"
)

// seaweedFS starts a real S3 service for as long as the test runs. It returns the backups block for
// an empty bucket there. Without the program weed the test is skipped.
func seaweedFS(ctx context.Context, t *testing.T) string {
	t.Helper()
	weed, err := exec.LookPath("weed")
	if err != nil {
		t.Skip("SKIPPED: there is no S3 service. The program weed, of SeaweedFS, has to be in PATH")
	}
	dir := t.TempDir()
	identity := filepath.Join(dir, "s3.json")
	const owner = `{"identities": [{"name": "o", "credentials": [{"accessKey": "owner", "secretKey": "hush"}], "actions": ["Admin"]}]}`
	if err := os.WriteFile(identity, []byte(owner), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{
		"-logtostderr", "server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=" + dir, "-filer", "-s3", "-s3.config=" + identity, "-s3.port.iceberg=0",
		"-filer.localSocket=" + filepath.Join(dir, "filer.sock"), "-s3.localSocket=" + filepath.Join(dir, "s3.sock"),
		"-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=100",
	}
	ports, err := procs.FreePorts(8)
	if err != nil {
		t.Fatal(err)
	}
	for i, service := range []string{"s3", "master", "volume", "filer"} {
		args = append(args, fmt.Sprintf("-%s.port=%d", service, ports[2*i]), fmt.Sprintf("-%s.port.grpc=%d", service, ports[2*i+1]))
		// Weed has no option for this path.
		socket := fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%d.sock", service, ports[2*i+1])
		t.Cleanup(func() { os.Remove(socket) })
	}
	var output strings.Builder
	server := exec.Command(weed, args...)
	server.Stdout, server.Stderr, server.SysProcAttr = &output, &output, procs.ChildAttributes()
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
		if t.Failed() {
			t.Logf("the S3 service says:\n%s", output.String()[max(0, output.Len()-4000):])
		}
	})
	err = procs.Until(ctx, "the S3 service makes a bucket", func() error {
		shell := exec.CommandContext(ctx, weed, "-logtostderr", "shell", fmt.Sprintf("-master=127.0.0.1:%d.%d", ports[2], ports[3]),
			fmt.Sprintf("-filer=127.0.0.1:%d.%d", ports[6], ports[7]))
		shell.Stdin = strings.NewReader("s3.bucket.create -name backups\ns3.bucket.list\n")
		out, err := shell.CombinedOutput()
		if err == nil && !strings.Contains(string(out), "  backups") {
			err = errors.New(string(out))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf(`backups { to: "s3://backups/weir", endpoint: "http://127.0.0.1:%d", access_key: owner, secret_key: hush, every: 1s }`, ports[0])
}
