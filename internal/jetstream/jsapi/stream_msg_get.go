package jsapi

import (
	"errors"
	"time"

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/msg"
)

// streamMsgGet answers $JS.API.STREAM.MSG.GET.<stream> on the stream's leader with one message as
// JSON. Unlike a direct get, it is guaranteed to see every publish that was acknowledged before the
// request. Only direct gets support batches.
func (c *call) streamMsgGet() *apierr.Error {
	if c.asksForLetters() {
		return c.listLetters()
	}
	var req api.StreamMsgGetRequest
	wrong := c.read(&req)
	if wrong == nil && (!selects(&req) || req.Batch > 0 || req.MaxBytes > 0 || len(req.MultiFor) > 0) {
		wrong = apierr.JSBadRequestErr
	}
	st, wrong := c.confirmed(wrong)
	if st == nil {
		return wrong
	}
	if isScan(&req) {
		return c.scan(st, func() *apierr.Error { return c.answerWithMessage(st, &req) })
	}
	return c.answerWithMessage(st, &req)
}

func (c *call) answerWithMessage(st *replica.Stream, req *api.StreamMsgGetRequest) *apierr.Error {
	var m msg.Message
	ok, err := c.loadMessage(st, req, &m)
	switch {
	case errors.Is(err, errNeedsFetcher):
		c.enqueueFetch(c.whileOpen(st, func() *apierr.Error { return c.answerWithMessage(st, req) }))
		return nil
	case err != nil:
		return c.readFailed(st, err)
	case !ok:
		return apierr.JSNoMessageFoundErr
	}
	found := &api.StoredMsg{Subject: m.Subject, Sequence: m.Seq, Data: m.Data, Time: time.Unix(0, m.Time).UTC()}
	if !req.NoHeaders {
		found.Header = m.Header
	}
	found.NextRun, err = st.NextRun(&m)
	if err == nil {
		found.Done, err = st.IsDone(m.Seq)
	}
	if err != nil {
		return c.readFailed(st, err)
	}
	c.quiet = true // an advisory would repeat every message that is read
	return c.answer(api.StreamMsgGetResponse{Response: c.response(), Message: found})
}

// confirmed is like replica, but also confirms that this node still leads the stream and has
// applied everything that was acknowledged before the request.
func (c *call) confirmed(wrong *apierr.Error) (*replica.Stream, *apierr.Error) {
	st, wrong := c.replica(wrong)
	if st == nil {
		return nil, wrong
	}
	if err := st.Await(replica.Committed); err != nil {
		c.svc.cfg.Logger.Debugf("JetStream API: %s: %v", c.Subject, err)
		return nil, apierr.JSClusterNotAvailErr
	}
	return st, nil
}
