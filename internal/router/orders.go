package router

import (
	"slices"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/state/stream"
)

// A header that gives a stream an order (stream.Order) needs the permission that the same act needs
// without the header. If that is missing, the message still reaches its subscribers, but streams
// refuse it. So the rule also protects streams that this server does not know, such as a hub's.
//
// A message that a stream has stored before keeps its headers for its readers. A server that knows
// of a stream on its subject removes the orders: where it publishes the message, or where that
// arrives over a leaf node's link or a stream import.

// isCopy reports whether a message seems to be one that a stream has stored before. Its headers
// then are data for its reader, unless another stream stores it. Clients cannot make deliveries,
// but they can set the header that marks a republished message or the answer to a direct get.
// Behind a link, that costs them their orders.
func isCopy(m *Msg, relayed bool) bool {
	if len(m.To) > 0 || !relayed {
		return len(m.To) > 0
	}
	_, marked := wire.GetHeader(m.Header, "Nats-Stream")
	return marked
}

// impliedByOrders adds what the orders of a message need in each stream that would store it.
func (r *Router) impliedByOrders(list []Implied, acc *account.Account, m *Msg) []Implied {
	orders, expected := stream.OrdersOf(base.View(Unmarked(m.Subject)), m.Header)
	if len(orders) == 0 {
		return list
	}
	unknown := "*" // the name of a stream that this server does not know
	if api.CheckName("a stream", expected) == nil {
		unknown = expected
	}
	before := len(list)
	add := func(of *account.Account, name string) {
		if isStream(name) || unknown != "*" { // only the expected stream takes the message
			name = unknown
		}
		for _, o := range orders {
			need := func(use Use, in string) {
				needs := neededFor(o, in)
				if of != acc && len(m.To) == 0 {
					needs = importedAs(acc, of, needs)
				}
				list = append(list, Implied{Subject: needs[0], or: needs[1:], Use: use, Stream: name, field: o.Header})
			}
			need(Ordered, name)
			if expected == "" && name != "*" && o.Kind != stream.Adds {
				need(OrderedElsewhere, "*")
			}
		}
	}
	r.follow(acc, base.View(Unmarked(m.Route())), func(at place) {
		if name, _ := r.streamAt(at); name != "" {
			add(at.acc, name)
		}
	})
	if len(list) == before {
		add(acc, unknown)
	}
	return list
}

// neededFor returns the patterns of which a sender needs one for an order to the stream name.
func neededFor(o stream.Order, name string) []string {
	purge, direct := api.Prefix+"STREAM.PURGE."+name, api.Prefix+"DIRECT.GET."+name
	switch o.Kind {
	case stream.PurgesAll:
		return []string{purge}
	case stream.Reads:
		return []string{api.Prefix + "STREAM.MSG.GET." + name, direct, direct + "." + o.Subject}
	case stream.Adds:
		return []string{o.Subject}
	}
	return []string{o.Subject, purge} // any message replaces a schedule, and a rollup its subject
}

// importedAs returns the names that patterns of an exporter have in the importing account. It
// returns the patterns themselves if none is imported as a whole. The import checks them, too.
func importedAs(importer, exporter *account.Account, patterns []string) (names []string) {
	for _, pattern := range patterns {
		for _, im := range importer.ServiceImports() {
			if im.From.Name() == exporter.Name() && subject.Subset(pattern, im.Mapping.To()) {
				name, _ := im.Mapping.Origin(pattern)
				names = append(names, name)
			}
		}
	}
	if len(names) == 0 {
		return patterns
	}
	return names
}

// withoutStreamOrders prepares a stored message that the server publishes again, as a delivery, an
// answer or by republish. Its orders were permitted only for the stream that has stored it.
func (r *Router) withoutStreamOrders(acc *account.Account, m *Msg) *Msg {
	to := base.View(Unmarked(m.Route()))
	if isForReader(to) || !stream.MayHaveOrders(m.Header) || !r.isStored(acc, to) {
		return m
	}
	out := *m
	out.Header = stream.WithoutOrders(base.View(Unmarked(m.Subject)), m.Header)
	return &out
}

// WithoutCopiedOrders is withoutStreamOrders for a message from another server, which does not know
// the streams of this one.
func (r *Router) WithoutCopiedOrders(acc *account.Account, m *Msg) *Msg {
	if !stream.MayHaveOrders(m.Header) || !isCopy(m, true) {
		return m
	}
	return r.withoutStreamOrders(acc, m)
}

// limitExportedOrders changes a message that a stream import brings to the streams of an importer.
// The exporter's rights there are the subjects that are imported from it, and no request.
func (r *Router) limitExportedOrders(importer, exporter *account.Account, m *Msg) {
	if !stream.MayHaveOrders(m.Header) {
		return
	}
	if isCopy(m, true) {
		m.Header = r.withoutStreamOrders(importer, m).Header
		return
	}
	imports := func(pattern string) bool {
		return CommandOf(pattern) == NoCommand && slices.ContainsFunc(importer.StreamImports(), func(im *account.StreamImport) bool {
			return im.From.Name() == exporter.Name() && subject.Subset(pattern, im.Mapping.To())
		})
	}
	m.Header = wire.WithFullLineEnds(m.Header)
	for _, i := range r.impliedByOrders(nil, importer, m) {
		if !i.hasAny(imports) {
			disarm(m, &i)
		}
	}
}
