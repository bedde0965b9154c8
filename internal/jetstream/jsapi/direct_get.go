package jsapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strconv"
	"time"

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/state/msg"
)

// directGet answers $JS.API.DIRECT.GET.<stream> with raw messages, whose headers give their
// position, or with a status. The stream's leader answers, because it is never behind. If it may
// have been replaced, it first asks a majority. No other replica answers, because it may
// lack confirmed writes. The leader of a mirror in another cluster may answer, too, from the
// mirror's messages: see Node.DirectReader. A stream that has neither allow_direct nor such a
// mirror gives no answer, like a stream that does not exist.
func (c *call) directGet() *apierr.Error {
	st, err := c.directStream()
	if st == nil {
		return err
	}
	d := directRead{call: c, st: st}
	req := &d.req
	if len(c.Body) > 0 && json.Unmarshal(c.Body, req) != nil {
		return c.status(408, "Malformed Request")
	}
	switch {
	case isScan(req) && c.movesToScanners():
		return nil
	case len(req.MultiFor) > 0:
		return d.lastOfEach()
	case req.Seq == 0 && req.LastFor == "" && req.NextFor == "" && req.StartTime == nil:
		return c.status(408, "Empty Request")
	case !selects(req) || req.Batch > 0 && req.LastFor != "":
		return c.status(408, "Bad Request")
	case req.Batch != 0:
		return d.batch()
	}
	return d.one()
}

// directGetLast answers $JS.API.DIRECT.GET.<stream>.<subject>: the last message of
// the subject. The body may only say that no headers are wanted.
func (c *call) directGetLast() *apierr.Error {
	st, err := c.directStream()
	if st == nil {
		return err
	}
	d := directRead{call: c, st: st}
	req := &d.req
	if len(c.Body) > 0 && (json.Unmarshal(c.Body, req) != nil || !reflect.DeepEqual(*req, api.StreamMsgGetRequest{NoHeaders: req.NoHeaders})) {
		return c.status(408, "Bad Request")
	}
	req.LastFor = c.arg(1)
	if isScan(req) && c.movesToScanners() {
		return nil
	}
	return d.one()
}

// directStream returns the replica to read from. If it returns nil and no error, the call has
// already been held or answered.
func (c *call) directStream() (*replica.Stream, *apierr.Error) {
	if st := c.node.DirectReplica(c.Account, c.stream()); st != nil {
		if !st.MayBeReplaced() {
			return st, nil
		}
		if !st.Confirm(func() { c.later(c.routeNow) }) {
			c.svc.requests.Hold(c.Request)
		}
		return nil, nil
	}
	st, err := c.replica(nil)
	switch {
	case st == nil:
		return nil, err
	case st.AllowsDirect() || st.WillAllowDirect():
		c.svc.requests.Hold(c.Request)
	default:
		c.svc.requests.NoResponders(c.Request)
	}
	return nil, nil
}

// directRead is a direct get, and the replica that it reads from.
type directRead struct {
	*call
	st  *replica.Stream
	req api.StreamMsgGetRequest
}

// one answers with one message.
func (d *directRead) one() *apierr.Error {
	var m msg.Message
	ok, err := d.loadMessage(d.st, &d.req, &m)
	switch {
	case errors.Is(err, errNeedsFetcher):
		d.enqueueFetch(d.routeNow)
		return nil
	case err != nil:
		return d.failed(err)
	case !ok:
		return d.status(404, "Message Not Found")
	}
	d.sendMessage(&m, nil)
	return nil
}

// failed ends a request with status 500 after an error from the store.
func (d *directRead) failed(err error) *apierr.Error {
	d.st.ReportCorruption(err)
	d.svc.cfg.Logger.Errorf("JetStream direct get from %s > %s: %v", d.Account, d.st.Name(), err)
	return d.status(500, "Internal Error")
}

// batchPlace is the position of a message in a batch.
type batchPlace struct {
	pending uint64 // messages that match and were not yet sent
	last    uint64 // sequence of the previous message; 0 for the first
}

// sendMessage answers with a message. at is nil unless the message is part of a batch.
func (d *directRead) sendMessage(m *msg.Message, at *batchPlace) {
	if d.req.NoHeaders {
		d.publish(nil, m.Data)
		return
	}
	pairs := []string{
		"Nats-Stream", d.st.Name(),
		"Nats-Subject", m.Subject,
		"Nats-Sequence", strconv.FormatUint(m.Seq, 10),
		"Nats-Time-Stamp", time.Unix(0, m.Time).UTC().Format(time.RFC3339Nano),
	}
	if at != nil {
		pairs = append(pairs, at.headers()...)
	}
	d.publish(joinHeader(m.Header, pairs), m.Data)
}

func (p *batchPlace) headers() []string {
	return []string{
		"Nats-Num-Pending", strconv.FormatUint(p.pending, 10),
		"Nats-Last-Sequence", strconv.FormatUint(p.last, 10),
	}
}

// joinHeader returns the header block hdr with the given pairs appended. hdr comes from a client,
// so it may have any length and may lack its final empty line.
func joinHeader(hdr []byte, pairs []string) []byte {
	more := wire.HeaderBlock(pairs...)
	if len(hdr) == 0 {
		return more
	}
	const first, end = "NATS/1.0\r\n", "\r\n"
	joined := make([]byte, 0, len(hdr)+len(more))
	joined = append(joined, bytes.TrimSuffix(hdr, []byte(end))...)
	return append(joined, more[len(first):]...)
}
