package monitor

import (
	"strings"

	"weir/internal/monitoring/problems"
	"weir/internal/protocol/api"
)

// withoutTexts returns a document as the monitoring port shows it, which asks for no login. It
// lacks the texts that may quote private data: the reasons of workers, the keys of messages, the
// bodies of API requests, and the names of refused logins, which may be mistyped passwords.
// Requests on $SYS get whole documents.
//
// A document is new for each request, but its parts may be shared, so they are copied to be
// changed.
func withoutTexts(doc any) any {
	switch doc := doc.(type) {
	case problems.Report:
		doc.Problems = mapped(doc.Problems, problems.Problem.WithoutQuote)
		return doc
	case problems.Status:
		doc.Groups = mapped(doc.Groups, groupWithoutTexts)
		return doc
	case *Healthz:
		doc.hideTexts()
	case *Consumerz:
		doc.Consumers = mapped(doc.Consumers, consumerWithoutTexts)
	case *Jsz:
		for _, a := range doc.AccountDetails {
			for _, s := range a.Streams {
				s.Consumer = mapped(s.Consumer, infoWithoutTexts)
			}
		}
	case *Eventz:
		doc.Events = mapped(doc.Events, eventWithoutTexts)
	case *Connz:
		doc.Conns = mapped(doc.Conns, WithoutRefusedName)
	}
	return doc
}

// mapped returns a new list with the results of change. It is nil only if list is.
func mapped[T any](list []T, change func(T) T) []T {
	changed := list[:0:0]
	for _, x := range list {
		changed = append(changed, change(x))
	}
	return changed
}

func groupWithoutTexts(g problems.Group) problems.Group {
	for _, p := range g.Problems {
		g.Cause = hideCause(g.Cause, p)
	}
	g.Problems = mapped(g.Problems, problems.Problem.WithoutQuote)
	return g
}

// hideCause hides the quote in a text that repeats the cause of a problem.
func hideCause(text string, p problems.Problem) string {
	return strings.Replace(text, p.Cause, p.WithoutQuote().Cause, 1)
}

func (z *Healthz) hideTexts() {
	z.Errors = mapped(z.Errors, func(e HealthError) HealthError {
		for _, p := range z.Problems {
			if p.Consumer != "" && p.Consumer == e.Consumer {
				e.Error = hideCause(e.Error, p)
			}
		}
		return e
	})
	z.Problems = mapped(z.Problems, problems.Problem.WithoutQuote)
}

func consumerWithoutTexts(c ListedConsumer) ListedConsumer {
	c.Consumer = new(*c.Consumer)
	c.Order = orderWithoutKey(c.Order)
	if c.Problem != nil {
		c.Problem = new(c.Problem.WithoutQuote())
	}
	return c
}

func infoWithoutTexts(info *api.ConsumerInfo) *api.ConsumerInfo {
	info = new(*info)
	info.Order = orderWithoutKey(info.Order)
	return info
}

func orderWithoutKey(o *api.ConsumerOrder) *api.ConsumerOrder {
	if o == nil || o.Longest == nil {
		return o
	}
	o = new(*o)
	o.Longest = new(*o.Longest)
	o.Longest.Key = ""
	return o
}

// PrivateEvent is an event of another package that may have a text which needs a login.
type PrivateEvent interface {
	// WithoutTexts returns the event for the monitoring port.
	WithoutTexts() any
}

func eventWithoutTexts(e *Event) *Event {
	e = new(*e)
	switch doc := e.Event.(type) {
	case *api.MsgRefused:
		doc = new(*doc)
		doc.Reason = ""
		e.Event = doc
	case *api.APIAudit:
		doc = new(*doc)
		doc.Request = ""
		doc.Response = ""
		e.Event = doc
	case PrivateEvent:
		e.Event = doc.WithoutTexts()
	}
	return e
}

// WithoutRefusedName returns a connection without its user's name, if its login was refused.
func WithoutRefusedName(c *Connection) *Connection {
	if c.Reason.LoginRefused() {
		c = new(*c)
		c.AuthorizedUser = ""
	}
	return c
}
