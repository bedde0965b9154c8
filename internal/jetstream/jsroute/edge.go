package jsroute

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// edge turns the messages that clients of this server publish into requests. Dispatcher and Relay
// share it.
type edge struct {
	node                    base.NodeID
	server, cluster, domain string
	others                  func() []string // see Config.Others
	described               *descriptions
}

func newEdge(node base.NodeID, cfg *Config) edge {
	return edge{node: node, server: cfg.Name, cluster: cfg.Cluster, domain: cfg.Domain, others: cfg.Others, described: new(descriptions)}
}

// intercept subscribes to the JetStream subjects of an account, so that take is called with each
// request of its clients.
func (e *edge) intercept(rt *router.Router, acc *account.Account, take router.Handler) (*intercept, error) {
	in := new(intercept)
	for _, subj := range api.RequestSubjects(e.domain) {
		sub, err := rt.Subscribe(acc, subj, "", take, router.SubOptions{Local: true})
		if err != nil {
			in.end(rt, acc)
			return nil, err
		}
		in.subs = append(in.subs, sub)
	}
	for _, subj := range api.LinkSubjects(e.domain) {
		rt.Announce(acc.Name(), subj)
		in.announced = append(in.announced, subj)
	}
	return in, nil
}

// read turns a client's message into a request. subj is m.Subject. It returns nil if the request is
// for another account, or is an ack for another JetStream.
func (e *edge) read(sub *router.Sub, from router.Source, m *router.Msg, subj string, hasStream func(account, stream string) bool) *Request {
	if api.IsStamped(subj) {
		return nil
	}
	if imported := sub.Imported(m); (imported || from.Crossed()) && !e.concerns(sub.Account(), subj, imported, hasStream) {
		return nil
	}
	r := &Request{
		Account: sub.Account().Name(), Subject: subj, Reply: string(m.Reply), Origin: e.node,
		Everywhere: e.cluster != "" && from.Kind() == router.KindHub,
	}
	if e.domain != "" {
		if rest, ok := strings.CutPrefix(r.Subject, api.DomainPrefix(e.domain)); ok {
			r.Subject = api.Prefix + rest
		}
	}
	if len(m.Header) > 0 {
		r.Header = append([]byte(nil), wire.DelHeader(m.Header, router.RequestInfoHeader)...)
	}
	if from.IsRemote() && isAck(r) {
		r.Header = wire.SetHeader(r.Header, api.RemoteAckHeader, "1")
	}
	if len(m.Payload) > 0 {
		r.Body = append([]byte(nil), m.Payload...)
	}
	c := from.Client()
	if kind := from.Kind(); c == nil && (kind == router.KindLeaf || kind == router.KindHub) && !isData(r.Subject) {
		c = &router.ClientInfo{Account: r.Account, Kind: kind.String()}
	}
	switch id := from.Connection(); {
	case c != nil && !isData(r.Subject):
		r.Client = e.describe(c, r.Account)
	case id != 0 && (strings.HasPrefix(r.Subject, api.NextPrefix) || isAck(r)):
		r.Client = strconv.AppendUint(nil, id, 10)
	case from.LeafLink() != 0 && strings.HasPrefix(r.Subject, api.NextPrefix):
		r.Client = strconv.AppendUint([]byte(leafMark), from.LeafLink(), 10)
	}
	return r
}

// needsConnection reports whether the runner needs the way to an ack's sender. Such an ack says who
// has a message, or asks for the next.
func needsConnection(payload []byte) bool {
	saysWho := bytes.Equal(payload, runner.ProgressWord) || bytes.HasPrefix(payload, runner.ReceiptWord)
	return saysWho || bytes.HasPrefix(payload, runner.NextWord)
}

// concerns reports whether a request that crosses an import is for this account. An API request is
// for the account that the import leads to. But an account that imports acks and answers to flow
// control may also have consumers of its own. Such a message is for the account that its subject
// names, or else for the account that has the stream.
func (e *edge) concerns(acc *account.Account, subj string, imported bool, hasStream func(account, stream string) bool) bool {
	s, ok := runner.ReadSubject(subj)
	switch {
	case !ok || s.Consumer == "":
		return !imported
	case s.Scope != "":
		return s.Scope == runner.Scope(e.domain, acc.Hash())
	}
	return hasStream(acc.Name(), s.Stream)
}

// descriptions caches the results of describe by connection, because each get of a key needs one.
type descriptions [256]atomic.Pointer[description]

type description struct {
	client     *router.ClientInfo // never changes
	account    string
	alternates []string
	json       []byte
}

// describe returns the JSON description of the client that sent a request to the account. The
// caller must not change it.
func (e *edge) describe(c *router.ClientInfo, account string) []byte {
	var alternates []string
	if e.others != nil {
		alternates = e.others()
	}
	slot := &e.described[c.ID%uint64(len(e.described))]
	if d := slot.Load(); d != nil && d.client == c && d.account == account && slices.Equal(d.alternates, alternates) {
		return d.json
	}
	info := DescribeClient(c)
	info.Server, info.Cluster, info.Alternates = e.server, e.cluster, alternates
	if c.Account != account {
		info.Service = account
	}
	d := &description{c, account, alternates, base.JSON(info)}
	slot.Store(d)
	return d.json
}

// DescribeClient returns the API's description of a client, without the fields for its server.
func DescribeClient(c *router.ClientInfo) *api.ClientInfo {
	info := &api.ClientInfo{
		Host: c.Host, ID: c.ID, Account: c.Account, Service: c.Service, User: c.User, Name: c.Name, Lang: c.Lang,
		Version: c.Version, RTT: c.RTT, Kind: c.Kind, ClientType: c.ClientType,
	}
	if start := c.Start.UTC(); !start.IsZero() {
		info.Start = &start
	}
	return info
}

// ManyAnswers reports whether a request may have more than one answer: a pull, a direct get of
// several messages, or a restore of backups. The subject may name a domain.
func ManyAnswers(subj, body []byte) bool {
	request, ok := bytes.CutPrefix(subj, []byte("$JS."))
	if !ok {
		return false
	}
	if domain, rest, _ := bytes.Cut(request, []byte(".")); string(domain) != "API" {
		request = rest
	}
	if bytes.HasPrefix(request, []byte("API.CONSUMER.MSG.NEXT.")) || string(request) == "API.BACKUPS.RESTORE" {
		return true
	}
	stream, ok := bytes.CutPrefix(request, []byte("API.DIRECT.GET."))
	return ok && !bytes.ContainsRune(stream, '.') && len(body) > 0
}

// intercepts holds the accounts whose JetStream requests this server takes.
type intercepts struct {
	mu   sync.Mutex
	subs map[*account.Account]*intercept
}

// intercept holds the subscriptions that take the requests of one account.
type intercept struct {
	subs      []*router.Sub
	announced []string // subjects that were announced to leaf nodes and hubs
}

// add subscribes for an account, unless it has subscriptions already. After an error the account
// has none.
func (i *intercepts) add(rt *router.Router, acc *account.Account, e *edge, take router.Handler) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.subs[acc] != nil {
		return nil
	}
	in, err := e.intercept(rt, acc, take)
	if err != nil {
		return err
	}
	base.Put(&i.subs, acc, in)
	return nil
}

func (i *intercepts) remove(rt *router.Router, acc *account.Account) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if in := i.subs[acc]; in != nil {
		in.end(rt, acc)
		delete(i.subs, acc)
	}
}

func (in *intercept) end(rt *router.Router, acc *account.Account) {
	for _, sub := range in.subs {
		rt.Unsubscribe(sub)
	}
	for _, subj := range in.announced {
		rt.Withdraw(acc.Name(), subj)
	}
}

func (i *intercepts) removeAll(rt *router.Router) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for acc, in := range i.subs {
		in.end(rt, acc)
	}
	clear(i.subs)
}
