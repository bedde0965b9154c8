package sysaccount

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/base/panics"
	"weir/internal/monitoring/monitor"
	"weir/internal/router"
)

// Requests on the system account go to one server, by its id, or by PING to all servers that pass a
// filter. Most return a document of package monitor, which lists them in Monitor.endpoints;
// serveServer handles the others. serveAccount handles requests about an account, relay.go the
// requests of ordinary accounts, reports.go the cluster's problems, subscribers.go the number of
// subscribers, and claims.go the account resolver.

const (
	serverRequests  = "$SYS.REQ.SERVER."
	accountRequests = "$SYS.REQ.ACCOUNT."
)

// errNoAnswer means that this server must not answer the request.
var errNoAnswer = errors.New("not for this server")

// badRequest is a request whose options could not be read.
type badRequest struct{ error }

// options reads the JSON options of a request; an empty body has none.
func options[T any](body []byte) (opts T, err error) { return opts, decode(body, &opts) }

func decode(body []byte, options any) error {
	if len(body) > 0 {
		if err := json.Unmarshal(body, options); err != nil {
			return badRequest{err}
		}
	}
	return nil
}

// answerWith reads options and makes a document with them.
func answerWith[T, D any](body []byte, document func(T) (*D, error)) (any, error) {
	opts, err := options[T](body)
	if err != nil {
		return nil, err
	}
	doc, err := document(opts)
	if err != nil {
		return nil, err
	}
	return doc, nil
}

// accountDocuments are the requests about an account.
var accountDocuments = []string{"CONNZ", "SUBSZ", "LEAFZ", "JSZ", "CONSUMERZ", "INFO", "STATZ", "CONNS"}

func (s *Service) serveSystemLocked() error {
	id := serverRequests + s.cfg.Identity.ID + "."
	subjects := []string{serverRequests + "PING", id + "KICK", id + "LDM", id + "RELOAD", countRequest, subscribersRequest}
	for _, name := range append(s.cfg.Monitor.Requests(), "IDZ", "STATSZ", "PROFILEZ") {
		subjects = append(subjects, id+name, serverRequests+"PING."+name)
	}
	for _, name := range accountDocuments {
		subjects = append(subjects, accountRequests+"*."+name)
	}
	if err := s.subscribeLocked(s.acc, subjects, s.receive, router.SubOptions{}); err != nil {
		return err
	}
	return s.serveClaimsLocked()
}

func (s *Service) serveAccountLocked(acc *account.Account) error {
	if err := s.subscribeLocked(acc, []string{subscribersRequest}, s.receive, router.SubOptions{Local: true}); err != nil {
		return err
	}
	if err := s.subscribeLocked(acc, []string{ownStatus}, s.takeOwnStatus, router.SubOptions{Local: true}); err != nil {
		return err
	}
	return s.subscribeLocked(acc, slices.Sorted(maps.Keys(ownRequests)), s.takeOwn, router.SubOptions{Local: true})
}

func (s *Service) subscribeLocked(acc *account.Account, subjects []string, take router.Handler, opts router.SubOptions) error {
	for _, subject := range subjects {
		sub, err := s.cfg.Router.Subscribe(acc, subject, "", take, opts)
		if err != nil {
			return err
		}
		s.subs[acc] = append(s.subs[acc], sub)
	}
	return nil
}

// receive queues a request.
func (s *Service) receive(sub *router.Sub, _ router.Source, m *router.Msg) {
	queue, subject := s.jobs, string(m.Route())
	switch {
	case subject == subscribersRequest: // this request waits for answers that s.jobs sends
		queue = s.counts
	case strings.HasSuffix(subject, ".STATUSZ"), strings.HasSuffix(subject, ".STOPZ"): // so do these, on other servers
		queue = s.relayed
	case strings.HasSuffix(subject, ".PROFILEZ"):
		queue = s.profiles
	case strings.HasSuffix(subject, ".RELOAD"):
		queue = s.changes
	}
	if len(m.Reply) > 0 {
		s.enqueue(queue, sub, m, s.answer)
	}
}

// enqueue queues a request for the worker of a queue.
func (s *Service) enqueue(queue *jobs, sub *router.Sub, m *router.Msg, do func(acc *account.Account, subject, reply string, body []byte)) {
	if sub.Imported(m) {
		return
	}
	acc, subject, reply, body := sub.Account(), string(m.Route()), string(m.Reply), slices.Clone(m.Payload)
	if !queue.add(len(body), func() { do(acc, subject, reply, body) }) {
		s.cfg.Logger.Warnf("Too many system requests wait: %s is dropped", subject)
	}
}

// answer handles a request and sends the result.
func (s *Service) answer(acc *account.Account, subject, reply string, body []byte) {
	var doc any
	err := panics.ContainRequest(s.cfg.Logger, func() (err error) {
		doc, err = s.serve(acc, subject, body)
		return err
	})
	if err == nil {
		s.send(acc, reply, doc)
		return
	}
	var bad badRequest
	switch {
	case errors.Is(err, errNoAnswer) || errors.Is(err, monitor.ErrNotLeader):
	case errors.As(err, &bad):
		s.send(acc, reply, refusedReply{s.Identity(), replyError{http.StatusBadRequest, err.Error()}})
	default:
		s.send(acc, reply, dataReply{Server: s.Identity(), Error: &replyError{http.StatusInternalServerError, err.Error()}})
	}
}

// dataReply is the envelope of an answer; data is null with an error.
type dataReply struct {
	Server *Identity   `json:"server"`
	Data   any         `json:"data"`
	Error  *replyError `json:"error,omitempty"`
}

// doneReply answers a request that returns nothing.
type doneReply struct {
	Server *Identity `json:"server"`
}

// refusedReply answers a request that was not understood.
type refusedReply struct {
	Server *Identity  `json:"server"`
	Error  replyError `json:"error"`
}

type replyError struct {
	Code        int    `json:"code"`
	Description string `json:"description"`
}

// serve makes the whole document of an answer.
func (s *Service) serve(acc *account.Account, subject string, body []byte) (any, error) {
	switch subject {
	case subscribersRequest:
		return s.countEverywhere(acc.Name(), body), nil
	case countRequest:
		return s.countHere(body)
	}
	if rest, ok := strings.CutPrefix(subject, serverRequests); ok {
		if rest == "PING" {
			rest = "PING.STATSZ"
		}
		to, name, _ := strings.Cut(rest, ".")
		// As in nats-server, every server answers IDZ, whatever the filter.
		if to == "PING" && name != "IDZ" {
			if err := s.filter(body); err != nil {
				return nil, err
			}
		}
		return s.serveServer(name, body)
	}
	if err := s.filter(body); err != nil {
		return nil, err
	}
	about, name, _ := strings.Cut(strings.TrimPrefix(subject, accountRequests), ".")
	if about == "PING" && name == "STATZ" {
		about = allAccounts
	}
	return s.serveAccount(about, name, body)
}

func (s *Service) serveServer(name string, body []byte) (any, error) {
	switch name {
	case "IDZ":
		return idz{s.cfg.Identity.Name, s.cfg.Identity.Host, s.cfg.Identity.ID}, nil
	case "STATSZ":
		return statszReply{s.Identity(), s.statsz()}, nil
	case "KICK":
		return s.toClient(body, s.cfg.Kick)
	case "LDM":
		return s.toClient(body, s.cfg.SendAway)
	case "RELOAD":
		return s.reload(body)
	case "PROFILEZ":
		return s.profilez(body)
	}
	data, err := s.cfg.Monitor.Request(name, func(options any) error { return decode(body, options) })
	if err != nil {
		return nil, err
	}
	return dataReply{Server: s.Identity(), Data: data}, nil
}

// idz says which server this is.
type idz struct {
	Name string `json:"name"`
	Host string `json:"host"`
	ID   string `json:"id"`
}

// eventFilter says which servers a request to all is for; empty fields are all.
type eventFilter struct {
	Name    string   `json:"server_name"`
	Cluster string   `json:"cluster"`
	Host    string   `json:"host"`
	Tags    []string `json:"tags"`
	Domain  string   `json:"domain"`
	// Exact compares whole names; without it a part is enough.
	Exact bool `json:"exact_match"`
}

// filter returns errNoAnswer unless this server passes the filter in body.
func (s *Service) filter(body []byte) error {
	f, err := options[eventFilter](body)
	if err != nil {
		return err
	}
	id := &s.cfg.Identity
	match := strings.Contains
	if f.Exact {
		match = func(have, want string) bool { return have == want }
	}
	for _, pair := range [][2]string{{id.Name, f.Name}, {id.Cluster, f.Cluster}, {id.Host, f.Host}} {
		if pair[1] != "" && !match(pair[0], pair[1]) {
			return errNoAnswer
		}
	}
	for _, tag := range f.Tags {
		if !slices.Contains(s.labels.Load().tags, strings.ToLower(tag)) {
			return errNoAnswer
		}
	}
	if f.Domain != "" && f.Domain != id.Domain {
		return errNoAnswer
	}
	return nil
}

// toClient does something to the connection that a request names.
func (s *Service) toClient(body []byte, do func(id uint64) bool) (any, error) {
	opts, err := options[struct {
		CID uint64 `json:"cid"`
	}](body)
	if err != nil {
		return nil, err
	}
	if !do(opts.CID) {
		return nil, fmt.Errorf("no connection with the id %d", opts.CID)
	}
	return doneReply{s.Identity()}, nil
}

// allAccounts, as the name of an account, stands for all accounts, or for the accounts that the
// body names. Only the system account may ask for them.
const allAccounts = ""

// serveAccount answers requests about an account.
func (s *Service) serveAccount(name, request string, body []byte) (any, error) {
	data, err := s.accountData(name, request, body)
	if err != nil {
		return nil, err
	}
	if request == "CONNS" {
		return data, nil
	}
	return dataReply{Server: s.Identity(), Data: data}, nil
}

// aboutAccount holds the options that name the account. Some monitoring documents call that option
// acc, and others account.
type aboutAccount struct {
	Acc           string `json:"acc"`
	Account       string `json:"account"`
	Subscriptions bool   `json:"subscriptions,omitempty"`
}

func (s *Service) accountData(name, request string, body []byte) (any, error) {
	switch request {
	case "JSZ":
		return answerWith(body, func(opts monitor.JszOptions) (*monitor.AccountDetail, error) {
			return s.accountJsz(name, opts)
		})
	case "CONNZ", "SUBSZ", "LEAFZ", "CONSUMERZ":
		return s.cfg.Monitor.Request(request, func(options any) error {
			return errors.Join(decode(body, options), decode(base.JSON(aboutAccount{name, name, request == "SUBSZ"}), options))
		})
	case "INFO":
		doc, err := s.cfg.Monitor.Accountz(monitor.AccountzOptions{Account: name})
		if err != nil {
			return nil, err
		}
		return doc.Account, nil
	case "CONNS":
		for _, st := range s.cfg.Monitor.Accstatz(monitor.AccstatzOptions{Accounts: []string{name}}).Accounts {
			return s.accountConnections(st), nil
		}
		return nil, errNoAnswer
	}
	return answerWith(body, func(opts monitor.AccstatzOptions) (*monitor.Accstatz, error) {
		if name != allAccounts {
			opts.Accounts = []string{name}
		}
		doc := s.cfg.Monitor.Accstatz(opts)
		if len(doc.Accounts) == 0 && !opts.Limits {
			return nil, errNoAnswer
		}
		return doc, nil
	})
}

func (s *Service) accountJsz(name string, opts monitor.JszOptions) (*monitor.AccountDetail, error) {
	opts.Account = name
	doc, err := s.cfg.Monitor.Jsz(opts)
	if err != nil {
		return nil, err
	}
	switch {
	case len(doc.AccountDetails) > 0:
		return doc.AccountDetails[0], nil
	case s.cfg.Accounts.Account(name) != nil:
		return nil, fmt.Errorf("account %q not jetstream enabled", name)
	}
	return nil, fmt.Errorf("account %q not found", name)
}
