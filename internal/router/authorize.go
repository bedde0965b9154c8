package router

import (
	"fmt"
	"slices"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/state/stream"
)

// Sender is a connection that has logged in as a user.
type Sender interface {
	// Permissions returns the user's permissions, or nil if the user may do everything.
	Permissions() *account.Permissions
	// Denies reports whether a deny rule covers another name of a message.
	Denies(subj string) bool
	// MayAcknowledge reports whether the connection may publish to the ack subject of a delivery.
	MayAcknowledge(subj string) bool
	// Relays reports whether the connection is another server, which also sends the messages that
	// its streams republish or answer with.
	Relays() bool
}

// Authorize checks the subjects that a message implies (implied.go) against the rights of its
// sender. The caller has checked and mapped the message's own subject. Authorize returns the
// subject for which the message has to be refused, or nil. The result shares memory with m.
//
// If only a side effect is forbidden, Authorize changes m so that it has none; see disarm.
func (r *Router) Authorize(acc *account.Account, by Sender, m *Msg) *Implied {
	p := by.Permissions()
	return r.authorize(acc, m, by.Relays(), func(i *Implied) bool {
		allows := func(pattern string) bool { return p.CanPublishAll(pattern, r.WithoutDomain(acc, pattern)) }
		denies := func(pattern string) bool {
			return p.DeniesPublish(pattern) || p.DeniesPublish(r.WithoutDomain(acc, pattern))
		}
		if i.field == api.NameField && !by.Relays() {
			i.field = api.ClientsNameField
		}
		if i.field == api.SourcingField && by.Relays() {
			return true
		}
		if i.Use == Overheard || i.Use == Captured {
			return r.mayCapture(acc, p, i)
		}
		if !r.rulesCount(acc, p, i) {
			return false
		}
		switch i.Use {
		case Requested, Included, Ordered, OrderedElsewhere:
			return i.hasAny(allows)
		case Republished:
			isAllowed := p.AllowsAll(i.Subject, r.WithoutDomain(acc, i.Subject)) || r.manages(acc, p, i)
			return isAllowed && !p.HasDenyRule(func(rule string) bool { return republishes(i.Subject, rule) })
		case UnderDomain:
			return !p.DeniesAll(api.AllRequests) || p.AllowsByName(i.Subject, i.api)
		case Copied:
			return i.hasAny(allows) || (r.manages(acc, p, i) && !i.hasAny(denies))
		case Undenied:
			return !p.HasDenyRule(func(rule string) bool { return subject.Overlap(rule, i.Subject) })
		case Heard:
			return p.CanSubscribe(i.Subject, "")
		case Equivalents:
			r.markEquivalents(acc, p, i, m)
			return true
		case Renamed:
			return !by.Denies(i.Subject)
		case Acknowledged:
			return len(i.Subject) <= MaxAckSubject && by.MayAcknowledge(i.Subject) && !by.Denies(api.WithoutScope(i.Subject))
		case Traced:
			return r.isAnswerOnly(acc, i.Subject) ||
				PermitsAnswer(Unmarked([]byte(i.Subject)), func(to []byte) bool { return p.CanPublish(string(to)) }, p.DeniesPublish)
		case Destination:
			return p.CanPublish(i.Subject) || r.manages(acc, p, i) && !p.DeniesPublish(i.Subject)
		}
		return p.CanPublish(i.Subject)
	})
}

// mayCapture reports whether a user may have a stream store the messages of an implied subject.
// A rule for subscribing allows the subjects of an exporter only if they are imported as they are.
func (r *Router) mayCapture(acc *account.Account, p *account.Permissions, i *Implied) bool {
	arrives := i.exporter == nil || receivesAsIs(acc, i.exporter, i.Subject)
	reads := arrives && p.CanSubscribe(i.Subject, "") && !p.Filters(i.Subject, "")
	if reads || i.field == api.InboxesField {
		return reads
	}
	return !p.DeniesSome(i.Subject, "") && (i.isOwn || r.manages(acc, p, i))
}

// receivesAsIs reports whether an account imports a pattern as a stream, without renaming it.
func receivesAsIs(importer, exporter *account.Account, pattern string) bool {
	return slices.ContainsFunc(importer.StreamImports(), func(im *account.StreamImport) bool {
		to := im.Mapping.To()
		return im.From.Name() == exporter.Name() && im.Mapping.From() == to && subject.Subset(pattern, to)
	})
}

// rulesCount reports whether a user's rules for publishing can allow an implied subject. They name
// an exporter's subject only if it is imported as it is. Otherwise the user has to be free of
// rules, or an administrator.
func (r *Router) rulesCount(acc *account.Account, p *account.Permissions, i *Implied) bool {
	needsNoRule := i.Use == Undenied || i.Use == Heard
	if i.exporter == nil || needsNoRule || p.CanPublishAll(">", ">") {
		return true
	}
	isImportedAsIs := slices.ContainsFunc(acc.ServiceImports(), func(im *account.ServiceImport) bool {
		to := im.Mapping.To()
		return im.From.Name() == i.exporter.Name() && im.Mapping.From() == to && subject.Subset(i.Subject, to)
	})
	return isImportedAsIs || (i.Use != Included && r.manages(acc, p, i))
}

// republishes reports whether a stream that republishes to a pattern may reach the subjects of a
// rule. It gives no commands, so a leading wildcard does not reach those.
func republishes(pattern, rule string) bool {
	first, _, _ := strings.Cut(pattern, ".")
	isCommand := !strings.HasPrefix(rule, "$SYS.") && CommandOf(rule) != NoCommand
	return subject.Overlap(pattern, rule) && !(isCommand && subject.HasWildcard(first))
}

// hasAny reports whether holds is true for the subject or for one that is as good.
func (i *Implied) hasAny(holds func(pattern string) bool) bool {
	return holds(i.Subject) || slices.ContainsFunc(i.or, holds)
}

// isAnswerOnly reports whether a subject leads back through a service import, and into no stream.
// The trace of an imported request returns there, and every leaf node may publish there.
func (r *Router) isAnswerOnly(acc *account.Account, subj string) bool {
	return strings.HasPrefix(subj, replyPrefix) && !isSigned([]byte(subj)) && !r.writes(acc, subj)
}

// LimitTrace ends the trace of a message unless its destination is permitted. It is for senders
// that have no user. It returns false if the message asks for nothing but a forbidden trace.
func LimitTrace(m *Msg, permits func(dest []byte) bool) bool {
	dest, _ := askedDest(m.Header)
	return !subject.ValidLiteral(dest) || permits(Unmarked([]byte(dest))) || disarm(m, &Implied{Subject: dest, Use: Traced})
}

// managing returns the requests, without the name of a stream, that make a sender an administrator
// if it may send one of them for all streams. Such a sender could empty every stream. It may choose
// any destination and origin, as tools do that set up or restore streams but publish nothing.
func (i *Implied) managing() []string {
	if i.restores {
		return []string{i.api + "STREAM.UPDATE.", i.api + "STREAM.RESTORE."}
	}
	return []string{i.api + "STREAM.UPDATE."}
}

// manages reports whether a user is an administrator, and no deny rule takes out the stream that
// stores an implied subject. If the name of that stream is not known, only a rule for all streams
// does. A pattern may lead into several streams, so there any such rule counts.
func (r *Router) manages(acc *account.Account, p *account.Permissions, i *Implied) bool {
	return slices.ContainsFunc(i.managing(), func(request string) bool {
		all := request + "*"
		if i.Use == Republished && i.Stream != "" && subject.HasWildcard(i.Subject) {
			return p.CanPublishAll(all, r.WithoutDomain(acc, all))
		}
		one := all
		if i.Stream != "" && !isStream(i.Stream) {
			one = request + i.Stream
		}
		return p.AllowsAll(all, r.WithoutDomain(acc, all)) && p.CanPublishEither(one, r.WithoutDomain(acc, one))
	})
}

// RefusesDelivery returns why a service import would drop a consumer's delivery of a message with
// the subject subj, or "" if none would.
func (r *Router) RefusesDelivery(acc *account.Account, to, subj string) (reason string) {
	if !acc.HasAliases() || isForReader(to) {
		return ""
	}
	r.follow(acc, to, func(at place) {
		for _, s := range r.subsOf(at.acc).local.Match(at.subj).Plain {
			if s.service == nil {
				continue
			}
			imported, _ := s.service.Mapping.Apply(at.subj)
			for _, there := range s.service.From.Destinations(imported) {
				if i := r.authorizeImport(at.acc, s.service.From, &Msg{Subject: []byte(subj), To: []byte(there)}); i != nil {
					reason = fmt.Sprintf("stream %s of account %s would store the message as %.256q, which account %s does not import",
						i.Stream, s.service.From.Name(), subj, at.acc.Name())
				}
			}
		}
	})
	return reason
}

// authorizeImport is Authorize for a message that a service import has taken to the exporter. The
// importer's rights there are the services that it imports.
func (r *Router) authorizeImport(importer, exporter *account.Account, m *Msg) *Implied {
	imports := func(pattern string) bool {
		return slices.ContainsFunc(importer.ServiceImports(), func(im *account.ServiceImport) bool {
			return im.From.Name() == exporter.Name() && subject.Subset(pattern, im.Mapping.To())
		})
	}
	return r.authorize(exporter, m, false, func(i *Implied) bool {
		manages := func() bool {
			return slices.ContainsFunc(i.managing(), func(request string) bool { return imports(request + "*") })
		}
		switch i.Use {
		case Requested, Renamed, UnderDomain, Undenied, Equivalents: // the export names the very request
			return true
		case Heard:
			return receivesAsIs(importer, exporter, i.Subject)
		case Acknowledged: // withoutRights has made the stream refuse the message with an error
			return true
		case Traced:
			return !r.writes(exporter, i.Subject) || imports(i.Subject)
		case Destination, Republished, Copied:
			return i.hasAny(imports) || manages()
		case Overheard, Captured: // a service import gives no right to read
			return i.isOwn || receivesAsIs(importer, exporter, i.Subject) || manages()
		}
		return i.field == api.SourcingField || i.hasAny(imports)
	})
}

func (r *Router) authorize(acc *account.Account, m *Msg, relayed bool, permits func(*Implied) bool) *Implied {
	if stream.MayHaveOrders(m.Header) {
		m.Header = wire.WithFullLineEnds(m.Header)
	}
	list := r.implied(acc, m, relayed)
	for n := range list {
		if i := &list[n]; !permits(i) && !disarm(m, i) {
			return i
		}
	}
	return nil
}

// maxMarkedHeader bounds the work for a request that names many forbidden origins. Several hundred
// fit.
const maxMarkedHeader = 16 << 10

// disarm changes a message so that it does not reach a forbidden subject. It returns false if that
// subject is the very purpose of the message.
func disarm(m *Msg, forbidden *Implied) bool {
	switch forbidden.Use {
	case Destination, Republished, Copied, Overheard, Captured, Included, Undenied, Heard:
		// The receiver decides, because a consumer or stream that has the subject may keep it.
		m.Header = wire.AppendHeader(m.Header, api.ForbiddenHeader, forbidden.field)
		return len(m.Header) <= maxMarkedHeader
	case Ordered:
		m.Header = stream.Forbid(m.Header, forbidden.field, forbidden.Subject)
	case OrderedElsewhere:
		m.Header = stream.OnlyFor(m.Header, forbidden.Stream)
	case Answered:
		m.UnstoredAnswers = true
		return forbidden.Subject[0] != '$' // a key is no client's inbox
	case Traced:
		only := asksForTraceOnly(m.Header)
		m.Header = WithoutTrace(m.Header)
		return !only
	default:
		return false
	}
	return true
}
