package jsapi

import (
	"bytes"
	"encoding/json"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
)

// lettersPage is the size of a page of letters in bytes. It passes links with the usual
// max_payload.
const lettersPage = 256 << 10

// asksForLetters reports whether a request to STREAM.MSG.GET is an api.LettersRequest.
func (c *call) asksForLetters() bool {
	var req struct{ Letters *struct{} }
	return bytes.Contains(c.Body, []byte(`"letters"`)) && json.Unmarshal(c.Body, &req) == nil && req.Letters != nil
}

// listLetters answers with a page of a stream's dead letters. nats-server has no such request.
func (c *call) listLetters() *apierr.Error {
	var req api.LettersRequest
	wrong := c.read(&req)
	if wrong == nil && !(isFilter(req.Filter) && isFilter(req.Letters.Subject)) {
		wrong = apierr.JSBadRequestErr
	}
	st, wrong := c.confirmed(wrong)
	if st == nil {
		return wrong
	}
	return c.scan(st, func() *apierr.Error {
		doc, err := st.Letters().List(&req, lettersPage)
		if err != nil {
			return c.readFailed(st, err)
		}
		doc.Response, c.quiet = c.response(), true
		return c.answer(doc)
	})
}

func isFilter(pattern string) bool { return pattern == "" || subject.Valid(pattern) }
