package jsapi

import (
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// streamMsgReturn answers $JS.API.STREAM.MSG.RETURN.<stream> on the stream's leader. It returns
// dead letters, in order, to the streams that their messages came from. After a few seconds the
// answer reports the progress so far, and the server continues. nats-server has no such request.
func (c *call) streamMsgReturn() *apierr.Error {
	var req api.StreamMsgReturnRequest
	var wrong *apierr.Error
	if !isEmpty(c.Body) {
		wrong = c.read(&req)
	}
	selectsMany := req.From > 0 || req.UpTo > 0 || req.Filter != "" || req.Letters != api.LetterSelection{}
	if wrong == nil && ((req.Seq > 0 && selectsMany) || !isFilter(req.Letters.Subject)) {
		wrong = apierr.JSBadRequestErr
	}
	st, wrong := c.confirmed(wrong)
	if st == nil {
		return wrong
	}
	if req.Seq > 0 {
		if refused := st.Letters().Return(req.Seq, req.ToConsumer); refused != nil {
			return refused
		}
		return c.answer(api.StreamMsgReturnResponse{Response: c.response(), Returned: 1})
	}
	doc, err := st.Letters().ReturnAll(&req)
	if err != nil {
		return c.readFailed(st, err)
	}
	doc.Response = c.response()
	return c.answer(doc)
}
