package router

import (
	"slices"

	"weir/internal/auth/account"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
)

// Sender is a connection that has logged in as a user.
type Sender interface {
	// Permissions returns the user's permissions, or nil if the user may do everything.
	Permissions() *account.Permissions
	// MayAcknowledge reports whether the connection may publish to the ack subject of a delivery.
	MayAcknowledge(subj string) bool
}

// Authorize checks the subjects that a message implies (implied.go) against the rights of its
// sender. The caller has checked and mapped the message's own subject. Authorize returns the
// subject for which the message has to be refused, or nil. The result shares memory with m.
//
// A forbidden Destination does not refuse the message, because a consumer that has the subject
// already may keep it. Authorize names the field in api.ForbiddenHeader, and JetStream decides.
func (r *Router) Authorize(acc *account.Account, by Sender, m *Msg) *Implied {
	p := by.Permissions()
	return r.authorize(acc, m, func(i *Implied) bool {
		switch i.Use {
		case Requested:
			return p.CanPublishAll(i.Subject, r.WithoutDomain(acc, i.Subject))
		case Renamed:
			return !p.DeniesPublish(i.Subject)
		case Acknowledged:
			return len(i.Subject) <= MaxAckSubject && by.MayAcknowledge(i.Subject)
		case Destination:
			manages := p.CanPublishAll(i.api+updateAnyStream, r.WithoutDomain(acc, i.api+updateAnyStream))
			return p.CanPublish(i.Subject) || manages && !p.DeniesPublish(i.Subject)
		}
		return p.CanPublish(i.Subject)
	})
}

// updateAnyStream is the request by which a sender could empty every stream. Such a sender may
// choose any Destination, as tools do that set up streams and consumers but publish nothing.
const updateAnyStream = "STREAM.UPDATE.*"

// authorizeImport is Authorize for a message that a service import has taken to the exporter. The
// importer's rights there are the services that it imports.
func (r *Router) authorizeImport(importer, exporter *account.Account, m *Msg) bool {
	imports := func(pattern string) bool {
		return slices.ContainsFunc(importer.ServiceImports(), func(im *account.ServiceImport) bool {
			return im.From.Name() == exporter.Name() && subject.Subset(pattern, im.Mapping.To())
		})
	}
	return nil == r.authorize(exporter, m, func(i *Implied) bool {
		switch i.Use {
		case Requested, Renamed: // the export names the very request
			return true
		case Acknowledged: // withoutRights has made the stream refuse the message with an error
			return true
		case Destination:
			return imports(i.Subject) || imports(i.api+updateAnyStream)
		}
		return imports(i.Subject)
	})
}

func (r *Router) authorize(acc *account.Account, m *Msg, permits func(*Implied) bool) *Implied {
	list := r.implied(acc, m)
	for n := range list {
		switch i := &list[n]; {
		case permits(i):
		case i.Use == Destination:
			m.Header = wire.AppendHeader(m.Header, api.ForbiddenHeader, i.field)
		default:
			return i
		}
	}
	return nil
}
