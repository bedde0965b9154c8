package jsapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// decode parses a JSON body. Data after the document is an error, and so are unknown fields if
// strict is true.
func decode(body []byte, doc any, strict bool) *apierr.Error {
	d := json.NewDecoder(bytes.NewReader(body))
	if strict {
		d.DisallowUnknownFields()
	}
	if err := d.Decode(doc); err != nil {
		if syntax := (*json.SyntaxError)(nil); errors.As(err, &syntax) {
			return apierr.JSInvalidJSONErr(fmt.Sprintf("%v at offset %d", err, syntax.Offset))
		}
		if option := bareOption.FindSubmatch(body); option != nil {
			err = fmt.Errorf("put the value of %s in quotes: %w", option[1], err)
		}
		return apierr.JSInvalidJSONErr(err)
	}
	var more json.RawMessage
	err := d.Decode(&more)
	if errors.Is(err, io.EOF) {
		return encodable(doc)
	}
	at := d.InputOffset()
	if syntax := (*json.SyntaxError)(nil); errors.As(err, &syntax) {
		at = syntax.Offset
	}
	if err == nil {
		err = errors.New("more than one document")
	}
	return apierr.JSInvalidJSONErr(fmt.Sprintf("%v at offset %d", err, at))
}

// encodable refuses a decoded document that cannot be encoded again for the log. For example,
// encoding/json reads a time with a zone offset of 24 hours, but does not write it.
func encodable(doc any) *apierr.Error {
	if _, err := json.Marshal(doc); err != nil {
		return apierr.JSInvalidJSONErr(err)
	}
	return nil
}

// decodeOptional parses the body of a request that may be empty. A body that does not start like a
// JSON object or array counts as empty.
func (c *call) decodeOptional(doc any) *apierr.Error {
	if begin := bytes.TrimLeft(c.Body, " \t\r\n"); len(begin) == 0 || begin[0] != '{' && begin[0] != '[' {
		return nil
	}
	return c.decode(doc)
}

// read parses the body of a request that must not be empty.
func (c *call) read(doc any) *apierr.Error {
	if isEmpty(c.Body) {
		return apierr.JSBadRequestErr
	}
	return c.decode(doc)
}

// readNothing refuses a request whose body is not empty.
func (c *call) readNothing() *apierr.Error {
	if isEmpty(c.Body) {
		return nil
	}
	return apierr.JSNotEmptyRequestErr
}

// isEmpty reports whether a request has no body, or only an object without fields.
func isEmpty(body []byte) bool {
	body = bytes.TrimSpace(body)
	if len(body) == 0 {
		return true
	}
	if body[0] != '{' {
		return false
	}
	var fields map[string]json.RawMessage
	return json.Unmarshal(body, &fields) == nil && len(fields) == 0
}

// oneOf checks the value of an enumeration and returns the error that a JSON decoder would. An
// empty value stands for the default.
func oneOf[T ~string](value T, known ...T) *apierr.Error {
	if value == "" || slices.Contains(known, value) {
		return nil
	}
	return apierr.JSInvalidJSONErr(fmt.Sprintf("can not unmarshal %q", strconv.Quote(string(value))))
}

func checkStreamEnums(c *api.StreamConfig) *apierr.Error {
	return cmp.Or(
		oneOf(c.Retention, api.LimitsRetention, api.InterestRetention, api.WorkQueueRetention),
		oneOf(c.Discard, api.DiscardOld, api.DiscardNew),
		oneOf(c.Storage, api.FileStorage, api.MemoryStorage),
		checkCompression(c.Compression),
		oneOf(c.PersistMode, api.DefaultPersistMode, api.AsyncPersistMode),
	)
}

func checkCompression(c api.Compression) *apierr.Error {
	if oneOf(c, api.NoCompression, api.S2Compression) != nil {
		return apierr.JSInvalidJSONErr("unknown compression algorithm")
	}
	return nil
}

func checkConsumerEnums(c *api.ConsumerConfig) *apierr.Error {
	return cmp.Or(
		oneOf(c.DeliverPolicy, api.DeliverAll, api.DeliverLast, api.DeliverNew, api.DeliverByStartSequence, api.DeliverByStartTime, api.DeliverLastPerSubject),
		oneOf(c.AckPolicy, api.AckNone, api.AckAll, api.AckExplicit, api.AckFlowControl),
		oneOf(c.ReplayPolicy, api.ReplayInstant, api.ReplayOriginal),
		priorityPolicy(c.PriorityPolicy),
	)
}

func priorityPolicy(p api.PriorityPolicy) *apierr.Error {
	if oneOf(p, api.PriorityNone, api.PriorityOverflow, api.PriorityPinned, api.PriorityPrioritized) == nil {
		return nil
	}
	return apierr.JSInvalidJSONErr(fmt.Sprintf("unknown priority policy: %q", p))
}

// page clips an offset to a list of total items.
func page(offset, total, limit int) (from, to int, p api.Paged) {
	from = min(max(offset, 0), total)
	to = min(from+limit, total)
	return from, to, api.Paged{Total: total, Offset: from, Limit: limit}
}
