package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
)

// Limits on the messages that the page gets in one answer.
const (
	maxMessages = 100
	maxShown    = 64 << 10 // bytes of one payload; all of it can be downloaded
	maxText     = 1000     // bytes of the search text
)

// searched asks for up to Limit messages of a stream. With Before, it asks for the messages before
// that sequence, newest first. Otherwise it asks for the messages from the sequence From or the
// time Since on, oldest first.
type searched struct {
	Login  string `json:"login"`
	Stream string `json:"stream"`
	// Subject is a filter, which may have wildcards; empty is all.
	Subject string `json:"subject"`
	// Text must be in the payload, the headers or the subject, in upper or lower case.
	Text string `json:"text"`
	// Direct means that the stream allows direct gets.
	Direct bool `json:"direct"`
	// First and Last are the stream's first and last sequences.
	First  uint64     `json:"first"`
	Last   uint64     `json:"last"`
	Before uint64     `json:"before"`
	From   uint64     `json:"from"`
	Since  *time.Time `json:"since"`
	Limit  int        `json:"limit"`
}

// foundMessages holds the messages that a search found. The next search continues before or from
// the sequence Reached. There may be more messages unless Done is set.
type foundMessages struct {
	Messages []*shownMessage `json:"messages"`
	Reached  uint64          `json:"reached"`
	Done     bool            `json:"done"`
}

// storedMessage is a message as the API has it.
type storedMessage struct {
	Subject string    `json:"subject"`
	Seq     uint64    `json:"seq"`
	Header  []byte    `json:"hdrs,omitempty"`
	Data    []byte    `json:"data"`
	Time    time.Time `json:"time"`
	NextRun time.Time `json:"next_run,omitzero"` // of a schedule
}

// shownMessage is a message whose payload may have been cut off.
type shownMessage struct {
	storedMessage
	Size int `json:"size"` // the size of the whole payload
}

func (c *Console) serveMessages(_ http.ResponseWriter, r *http.Request, q *searched) (any, error) {
	if q.Limit <= 0 || q.Limit > maxMessages || len(q.Text) > maxText || q.Subject != "" && !subject.Valid(q.Subject) {
		return nil, failure{http.StatusBadRequest, "This is not a subject, or the search is too long."}
	}
	s, err := c.streamReader(r, q.Login, q.Stream)
	if err != nil {
		return nil, err
	}
	return s.search(r.Context(), c.opts.Clock, q)
}

// servePayload sends one payload to keep as a file. Browsers never show it as a page.
func (c *Console) servePayload(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	seq, _ := strconv.ParseUint(q.Get("seq"), 10, 64)
	s, err := c.streamReader(r, q.Get("login"), q.Get("stream"))
	var m *storedMessage
	if err == nil {
		m, err = s.get(r.Context(), map[string]any{"seq": seq})
	}
	if err == nil && m == nil {
		err = failure{http.StatusNotFound, "The message was deleted."}
	}
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="message-%d"`, seq))
	_, _ = w.Write(m.Data) // the browser may be gone
}

// streamReader reads single messages of a stream, as users can. It creates no consumer, so no
// client misses a message for it.
type streamReader struct {
	login  *login
	to     string
	direct string // subject of direct gets
}

func (c *Console) streamReader(r *http.Request, id, stream string) (*streamReader, error) {
	l, err := c.login(r, id)
	if err != nil {
		return nil, err
	}
	to := l.inDomain(apiPrefix + "STREAM.MSG.GET." + stream)
	if !mayRead(to) {
		return nil, failure{http.StatusBadRequest, "This is not the name of a stream."}
	}
	return &streamReader{login: l, to: to, direct: l.inDomain(apiPrefix + "DIRECT.GET." + stream)}, nil
}

// get reads a message; nil if there is none.
func (s *streamReader) get(ctx context.Context, request map[string]any) (*storedMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	var doc struct {
		Message *storedMessage `json:"message"`
	}
	err := s.login.api(ctx, s.to, request, &doc)
	if errors.Is(err, apierr.JSNoMessageFoundErr) {
		return nil, nil
	}
	return doc.Message, err
}
