// Package browser tries the web console of the built program in Chromium. WEIR_BIN names the
// program; without it the tests build it. CHROMIUM names the browser; where there is none, the
// tests are skipped. SHOTS is a directory for pictures of the pages. The console warns when a disk
// is nearly full, which some tests take for a fault: TMPDIR names a directory on another one.
package browser

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

var (
	// The context of the browser that all tests share; nil if there is no browser.
	browser context.Context
)

// reboundName is the name of a site that has pointed it at this machine.
const reboundName = "rebound.example"

func TestMain(m *testing.M) { os.Exit(trial.Run(func() int { return run(m) })) }

func run(m *testing.M) int {
	program := findBrowser()
	if program == "" {
		return m.Run() // each test says why it is skipped
	}
	dir, err := os.MkdirTemp("", "weir-browser-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	// The browser reaches no host except 127.0.0.1, so that the tests stay on this machine.
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(program), chromedp.StartTimeout(waitLimit), chromedp.UserDataDir(filepath.Join(dir, "profile")), chromedp.NoSandbox,
		chromedp.Flag("host-resolver-rules", "MAP "+reboundName+" 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-domain-reliability", true))
	allocator, stop := chromedp.NewExecAllocator(context.Background(), options...)
	defer stop()
	ctx, end := chromedp.NewContext(allocator)
	defer end()
	if err := chromedp.Do(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "starting the browser:", err)
		return 1
	}
	browser, large.dir = ctx, dir
	defer stopLarge()
	return m.Run()
}

// needBrowser skips a test if there is no browser.
func needBrowser(t testing.TB) {
	t.Helper()
	if browser == nil {
		t.Skip("no browser: install Debian's package chromium, or name one in CHROMIUM")
	}
}

func findBrowser() string {
	if program := os.Getenv("CHROMIUM"); program != "" {
		return program
	}
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	return ""
}

// waitLimit is the timeout for one expected event. It is long enough for a busy machine.
const waitLimit = 90 * time.Second

// tab is one page in the browser. Its test fails if the page asks another host, logs an error, or
// opens a dialog.
type tab struct {
	t    testing.TB
	ctx  context.Context
	base string // address of the console, with a slash at its end

	mu     sync.Mutex
	faults []string
	asked  [][]byte // the bodies of the page's requests to /api/ask
}

// open opens a console in a browser window without cookies.
func open(t testing.TB, n *procs.Node, width int64) *tab {
	t.Helper()
	return openAt(t, fmt.Sprintf("http://127.0.0.1:%d/console/", n.Monitor), width)
}

// openAt is open for an address. The steps come before the page is loaded.
func openAt(t testing.TB, address string, width int64, steps ...chromedp.Action[chromedp.Void]) *tab {
	t.Helper()
	ctx, cancel := chromedp.NewContext(browser, chromedp.WithNewBrowserContext())
	t.Cleanup(cancel)
	p := &tab{t: t, ctx: ctx, base: address}
	if err := chromedp.Listen(ctx, p.observe); err != nil {
		t.Fatal(err)
	}
	p.do("prepare the window", steps...)
	p.do("open the console", call(log.Enable, cdp.Empty{}), call(network.Enable, network.EnableParams{}), chromedp.EmulateViewport(width, 900),
		chromedp.Navigate(p.base), chromedp.WaitVisible(chromedp.CSS("main h1")))
	t.Cleanup(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, f := range p.faults {
			t.Error(f)
		}
	})
	return p
}

// call turns a command of the DevTools protocol into a chromedp action.
func call[P, R any](command cdp.Command[P, R], params P) chromedp.Action[chromedp.Void] {
	return chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.Call(ctx, command, params)
		return err
	})
}

func (p *tab) observe(event any) {
	fault := ""
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		isOwnIcon := strings.HasPrefix(e.Request.URL, "data:image/svg+xml") // the browser draws fields for times with one
		if !isOwnIcon && !strings.HasPrefix(e.Request.URL, strings.TrimSuffix(p.base, "console/")) {
			fault = "the page asks for " + e.Request.URL
		}
		if strings.HasSuffix(e.Request.URL, "/api/ask") && len(e.Request.PostDataEntries) == 1 {
			p.mu.Lock()
			p.asked = append(p.asked, e.Request.PostDataEntries[0].Bytes)
			p.mu.Unlock()
		}
	case *log.EventEntryAdded:
		// A refused login is an answer of the server, which the browser logs, too.
		if e.Entry.Level == log.EntryLevelError && e.Entry.Source != log.EntrySourceNetwork {
			fault = "the browser logs: " + e.Entry.Text
		}
	case *runtime.EventExceptionThrown:
		fault = "the page throws: " + e.ExceptionDetails.Text
		if x := e.ExceptionDetails.Exception; x != nil {
			fault += " " + x.Description
		}
	case *runtime.EventConsoleAPICalled:
		if e.Type == runtime.ConsoleAPICalledTypeError {
			fault = fmt.Sprintf("the page logs an error: %s", e.Args[0].Value)
		}
	case *page.EventJavascriptDialogOpening:
		fault = "a dialog opens: " + e.Message
	}
	if fault != "" {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.faults = append(p.faults, fault)
	}
}

func (p *tab) do(what string, steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, waitLimit)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		p.fail(what, err)
	}
}

func (p *tab) fail(what string, err error) {
	p.t.Helper()
	p.shoot("failed-" + p.t.Name())
	// The text is empty if no page is loaded.
	text, _ := chromedp.Run(p.ctx, chromedp.Evaluate[string]("document.body.innerText"))
	p.t.Fatalf("%s: %v\nthe page says:\n%s", what, err, text)
}

// read evaluates a JavaScript expression and returns its value. It awaits a promise.
func read[T any](p *tab, expression string) T {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, waitLimit)
	defer cancel()
	value, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		p.fail(expression, err)
	}
	return value
}

// until waits until an expression is true.
func (p *tab) until(what, expression string) {
	p.t.Helper()
	late := time.After(waitLimit)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !read[bool](p, expression) {
		select {
		case <-tick.C:
		case <-late:
			p.fail(what, context.DeadlineExceeded)
		}
	}
}

// wait waits until the page shows a text within an element.
func (p *tab) wait(selector, text string) {
	p.t.Helper()
	p.until(fmt.Sprintf("wait for %q in %s", text, selector),
		fmt.Sprintf("Array.from(document.querySelectorAll(%q)).some((e) => e.innerText.includes(%q))", selector, text))
}

// visit goes to a page by its address, such as #/streams, and waits for its title.
func (p *tab) visit(address, title string) {
	p.t.Helper()
	read[string](p, fmt.Sprintf("location.hash = %q", address))
	p.until("wait for the page "+title, fmt.Sprintf("document.title.startsWith(%q)", title))
}

// typeIn types into the form field with the given name.
func typeIn(name, text string) chromedp.Action[chromedp.Void] {
	return typeInto("[name="+name+"]", text)
}

func typeInto(selector, text string) chromedp.Action[chromedp.Void] {
	return chromedp.SendKeys(chromedp.CSS(selector), text)
}

func click(selector string) chromedp.Action[chromedp.Void] {
	return chromedp.Click(chromedp.CSS(selector))
}

// escape encodes a text as one segment of a page's address.
func escape(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "+", "%20") }

func (p *tab) login(user string) {
	p.t.Helper()
	p.visit("#/login", "Log in")
	p.do("log in", typeIn("user", user), typeIn("password", "pw\r"))
	p.wait(".login-name", user)
}

// shoot saves a screenshot of the whole page in the directory SHOTS, if that is set.
func (p *tab) shoot(name string) {
	dir := os.Getenv("SHOTS")
	if dir == "" {
		return
	}
	png, err := chromedp.Run(p.ctx, chromedp.FullScreenshot(100))
	if err != nil {
		p.t.Logf("no picture: %v", err)
		return
	}
	if err := os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644); err != nil {
		p.t.Error(err)
	}
}

// prefer emulates the system's preferred colour scheme: light or dark.
func (p *tab) prefer(scheme string) {
	p.t.Helper()
	p.do("prefer "+scheme, call(emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
	}))
}
