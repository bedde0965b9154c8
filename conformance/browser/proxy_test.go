package browser

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/chromedp"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
	"weir/jobs"
)

// startNginx serves a console over HTTPS as docs/console.md says, and returns its address.
func startNginx(t *testing.T, n *procs.Node) string {
	t.Helper()
	program, err := exec.LookPath("nginx")
	if err != nil {
		t.Skip("no nginx: install Debian's package nginx-light")
	}
	dir, address := t.TempDir(), procs.FreeAddress(t)
	trial.Must(procs.NewCertificates(dir))
	block := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindSubmatch(trial.Must(os.ReadFile("../../docs/console.md")))[1]
	location := strings.Replace(string(block), "10.0.0.1:8222", fmt.Sprint("127.0.0.1:", n.Monitor), 1)
	config := fmt.Sprintf(`daemon off; master_process off; pid nginx.pid; events {}
		http {
			access_log off; client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
			server { listen %s ssl; ssl_certificate localhost.pem; ssl_certificate_key localhost.key; %s }
		}`, address, location)
	if err := os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), program, "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	cmd.Stderr, cmd.SysProcAttr = t.Output(), procs.ChildAttributes()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test kills it
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	trial.Eventually(ctx, t, "start nginx", func(context.Context) error {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err
	})
	return "https://" + address + "/nats/console/"
}

// TestBehindNginx uses each kind of request over HTTPS below a prefix. The tab fails the test if
// the page asks for anything outside that prefix.
func TestBehindNginx(t *testing.T) {
	a := startBilling(t, accounts+"console { actions: true, plain_http: true }\n")
	store := trial.Must(a.js.CreateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "files", Replicas: 3}))
	a.add("declined", "card declined", jobs.AddOptions{})
	a.awaitCounts(func(n jobs.Counts) bool { return n.Dead == 1 })
	a.mend(true)
	p := openAt(t, startNginx(t, a.cluster.Nodes[0]), 1280, call(security.SetIgnoreCertificateErrors, security.SetIgnoreCertificateErrorsParams{Ignore: true}))
	p.login("app")
	p.do("allow changes", click(".top .changes"))
	p.wait(".letters", "1 dead letter of queue billing.eu")
	p.visit(a.page("queues")+"?tab=dead", "billing.eu")
	p.press("Retry all")
	p.confirm("This runs 1 dead job", "")
	p.wait(".outcome", "Retried 1 dead job.")
	a.awaitDone("declined")

	p.visit("#/objects/APP/files", "files")
	p.press("Upload")
	large := strings.Repeat("x", 1100_000) // more than nginx takes by default
	p.chooseFile("report.txt", large)
	p.submit()
	p.wait("td a", "report.txt")
	if got := trial.Must(store.GetString(t.Context(), "report.txt")); got != large {
		t.Errorf("the object has %d bytes", len(got))
	}
	saved := p.download("td a[download]", "report.txt")
	if saved != large {
		t.Errorf("the download has %d bytes", len(saved))
	}

	p.visit("#/streams/APP/OBJ_files", "OBJ_files")
	p.press("Purge")
	p.beforeChange(func() { p.confirm("This deletes", "OBJ_files") }, a.cluster.Nodes[0].Kill)
	p.wait(".confirm [role=alert]", "It is not known whether the change was made, so check before you repeat it. A proxy in front of the server answers with the status 502.")
}

// download clicks on a link, and returns the file that the browser saves.
func (p *tab) download(selector, name string) string {
	p.t.Helper()
	dir := p.t.TempDir()
	p.do("download", call(cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{
		Behavior: cdpbrowser.SetDownloadBehaviorBehaviorAllow, DownloadPath: dir, BrowserContextID: chromedp.FromContext(p.ctx).BrowserContextID,
	}), click(selector))
	ctx, cancel := context.WithTimeout(p.ctx, waitLimit)
	defer cancel()
	var saved []byte
	err := procs.Until(ctx, "save the file", func() (err error) {
		saved, err = os.ReadFile(filepath.Join(dir, name))
		if err == nil && len(saved) == 0 {
			err = errors.New("the browser has only reserved its name")
		}
		return err
	})
	if err != nil {
		p.fail("download", err)
	}
	return string(saved)
}
