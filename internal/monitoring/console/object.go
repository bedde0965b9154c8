package console

import (
	"context"
	"errors"
	"io"
	"mime"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
)

const (
	// transferTime is how long an object may take in either direction, and partTime how long the
	// browser may take for the next part of it.
	transferTime = time.Hour
	partTime     = 30 * time.Second
)

// serveObject reads, stores or deletes the object that a request names: ?login=&store=&name=. The
// client library does all of it, on the connection of the login.
func (c *Console) serveObject(w http.ResponseWriter, r *http.Request) {
	err := c.checkWay(r)
	if err == nil && r.Method != http.MethodGet && !c.opts.Actions {
		err = errReadOnly
	}
	if err == nil {
		err = c.object(w, r)
	}
	if err != nil {
		writeError(w, err)
	}
}

func (c *Console) object(w http.ResponseWriter, r *http.Request) (err error) {
	q := r.URL.Query()
	l, err := c.login(r, q.Get("login"))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), transferTime)
	defer cancel()
	stream := ".OBJ_" + q.Get("store")
	ctx, forget := l.refusals.watchParts(ctx, stream+".", stream+`"`, "$O."+q.Get("store")+".")
	defer forget()
	defer func() {
		if err != nil {
			err = explain(ctx, err)
		}
	}()
	js, err := jetstream.New(l.nc, jetstream.WithDefaultTimeout(2*patience))
	if l.domain != "" {
		js, err = jetstream.NewWithDomain(l.nc, l.domain, jetstream.WithDefaultTimeout(2*patience))
	}
	if err != nil {
		return err
	}
	known, done := context.WithTimeout(ctx, 2*patience)
	defer done()
	store, err := js.ObjectStore(known, q.Get("store"))
	if err != nil {
		return err
	}
	name := q.Get("name")
	browser := &patientBrowser{w, r.Body, http.NewResponseController(w), c.opts.Clock}
	if r.Method == http.MethodGet {
		return download(ctx, store, name, browser)
	}
	from, _, _ := net.SplitHostPort(r.RemoteAddr)
	c.opts.Logger.Noticef("Console: user %q of account %q from %s: %s object %q in %q", l.user, l.account, from, r.Method, name, q.Get("store"))
	if r.Method == http.MethodDelete {
		return store.Delete(ctx, name)
	}
	_, err = store.Put(ctx, jetstream.ObjectMeta{Name: name}, browser)
	return err
}

// download sends an object to be saved as a file; browsers never show it as a page. If a chunk is
// missing or wrong, the answer ends too early, and the browser reports that.
func download(ctx context.Context, store jetstream.ObjectStore, name string, to *patientBrowser) error {
	found, err := store.Get(ctx, name)
	if err != nil {
		return err
	}
	info, err := found.Info()
	if err != nil {
		return errors.Join(err, found.Close())
	}
	// The library waits for the next chunk until the deadline, even if ctx is cancelled, as it is
	// when the server refuses the flow control. The pipe ends the answer at once.
	chunks, feed := io.Pipe()
	context.AfterFunc(ctx, func() { chunks.Close() })
	go func() {
		defer found.Close()
		_, err := io.Copy(feed, found)
		feed.CloseWithError(err)
	}()
	h := to.ResponseWriter.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name[strings.LastIndexAny(name, `/\`)+1:]}))
	h.Set("Content-Length", strconv.FormatUint(info.Size, 10))
	_, _ = io.Copy(struct{ io.Writer }{to}, chunks) // the browser notices a short answer
	return nil
}

// patientBrowser sets a deadline for each part of a transfer instead of one for the whole.
type patientBrowser struct {
	http.ResponseWriter
	body       io.Reader
	connection *http.ResponseController
	clock      base.Clock
}

func (b *patientBrowser) Write(part []byte) (int, error) {
	if err := b.connection.SetWriteDeadline(b.clock.Now().Add(partTime)); err != nil {
		return 0, err
	}
	return b.ResponseWriter.Write(part)
}

func (b *patientBrowser) Read(part []byte) (int, error) {
	if err := b.connection.SetReadDeadline(b.clock.Now().Add(partTime)); err != nil {
		return 0, err
	}
	return b.body.Read(part)
}
