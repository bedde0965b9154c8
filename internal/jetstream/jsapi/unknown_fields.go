package jsapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
)

// unknownFields is the state for requests that have fields which this server does not know.
type unknownFields struct {
	refused atomic.Bool // jetstream.strict

	mu     sync.Mutex
	logged map[string]map[string]bool // the fields that the log has named, by account
}

const (
	// unknownField precedes the quoted name of the field in the errors of encoding/json.
	unknownField = "json: unknown field "
	// maxLoggedFields bounds the fields that are logged for one account.
	maxLoggedFields = 50
)

// SetStrict sets whether requests with unknown fields are refused.
func (s *Service) SetStrict(strict bool) { s.unknown.refused.Store(strict) }

// decode parses the body of a request. Unknown fields are errors unless jetstream.strict is false.
// Weir's own requests always refuse them: that is how a command finds out that a server is too old
// for one of its flags.
func (c *call) decode(doc any) *apierr.Error {
	err := decode(c.Body, doc, true)
	if err == nil || strings.HasPrefix(c.endpoint.response, "io.weir.") {
		return err
	}
	field, unknown := strings.CutPrefix(err.Description, apierr.JSInvalidJSONErr(unknownField).Description)
	if !unknown {
		return err
	}
	if !c.svc.unknown.refused.Load() {
		visitUnknown(c.Body, reflect.TypeOf(doc), func(name string) { c.logUnknown(strconv.Quote(name), "The field is ignored") })
		return decode(c.Body, doc, false)
	}
	const advice = "Upgrade the client, or set jetstream.strict to false on the servers"
	c.logUnknown(field, "The request is refused. "+advice)
	return apierr.JSInvalidJSONErr(unknownField + field + ". " + advice)
}

// visitUnknown calls visit for each field of a JSON value that the type t lacks, at any depth.
// encoding/json names only the first. A value of the wrong type is left to the decoder.
func visitUnknown(value []byte, t reflect.Type, visit func(name string)) {
	switch t.Kind() {
	case reflect.Pointer:
		visitUnknown(value, t.Elem(), visit)
	case reflect.Slice:
		var items []json.RawMessage
		if json.Unmarshal(value, &items) == nil {
			for _, item := range items {
				visitUnknown(item, t.Elem(), visit)
			}
		}
	case reflect.Struct:
		var members map[string]json.RawMessage
		if json.Unmarshal(value, &members) != nil {
			return
		}
		fields := reflect.VisibleFields(t)
		for name, member := range members {
			i := slices.IndexFunc(fields, func(f reflect.StructField) bool {
				tag, _, _ := strings.Cut(f.Tag.Get("json"), ",")
				return f.IsExported() && strings.EqualFold(name, cmp.Or(tag, f.Name))
			})
			if i < 0 {
				visit(name)
			} else {
				visitUnknown(member, fields[i].Type, visit)
			}
		}
	}
}

// logUnknown logs the first request of an account that has an unknown field.
func (c *call) logUnknown(field, outcome string) {
	field = fmt.Sprintf("%.64s", field)
	if !c.svc.unknown.isNew(c.Account, field) {
		return
	}
	from := "another server"
	if client := c.ClientInfo(); client != nil {
		from = fmt.Sprintf("client %.64q (%.64q, user %.64q, at %s)", client.Name, client.Lang+" "+client.Version, client.User, client.Host)
	}
	c.svc.cfg.Logger.Warnf("Account %s: the request %.256q of %s has the unknown field %s. %s", c.Account, c.Subject, from, field, outcome)
}

func (u *unknownFields) isNew(account, field string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	fields := u.logged[account]
	if fields[field] || len(fields) >= maxLoggedFields {
		return false
	}
	base.Put(&fields, field, true)
	base.Put(&u.logged, account, fields)
	return true
}
