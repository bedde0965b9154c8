package servertest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server"
	"weir/internal/state/meta"
)

// apiClusterAccounts are the accounts of an APICluster: APP and APP2 without limits, LIM with
// generous limits, SMALL with tight limits, OFF without JetStream, and the system account SYS.
const apiClusterAccounts = `
system_account: SYS
accounts {
  SYS { users: [{user: "sys", password: "pw"}] }
  APP { jetstream: enabled, users: [{user: "app", password: "pw"}] }
  APP2 { jetstream: enabled, users: [{user: "app2", password: "pw"}] }
  LIM { jetstream { max_file: 10GB, max_mem: 1GB, max_streams: 3, max_consumers: 4 }, users: [{user: "lim", password: "pw"}] }
  SMALL { jetstream { max_file: 1MB, max_mem: 1MB }, users: [{user: "small", password: "pw"}] }
  OFF { users: [{user: "off", password: "pw"}] }
}`

// APICluster is a cluster with one connection for each account.
type APICluster struct {
	*Cluster
	Account string // the account of App
	Ctx     context.Context
	Sys     *nats.Conn
	App     *nats.Conn
	JS      jetstream.JetStream // uses App
}

// StartAPICluster starts n servers with disks in memory, and connects their users.
func StartAPICluster(t *testing.T, n int) *APICluster {
	t.Helper()
	r := &APICluster{Cluster: &Cluster{T: t}}
	r.startAPICluster(t.TempDir(), n, "")
	t.Cleanup(r.Shutdown)
	r.ConnectAll(t)
	return r
}

// NewClusterOnDisk starts n servers with stores in dir, encrypted unless key is empty.
func NewClusterOnDisk(t *testing.T, dir string, n int, key string) *Cluster {
	t.Helper()
	c := &Cluster{T: t, onDisk: true}
	c.startAPICluster(dir, n, key)
	return c
}

// startAPICluster starts n servers, of which server i is tagged n<i> and az:<i modulo 3> and has
// 100+i GB for files.
func (c *Cluster) startAPICluster(dir string, n int, key string) {
	c.T.Helper()
	if key != "" {
		key = fmt.Sprintf(", key: %q", key)
	}
	c.Servers = make([]*server.Server, n)
	routes := virtualtest.FreeAddresses(c.T, n)
	for i, r := range routes {
		cluster := ""
		if n > 1 {
			cluster = fmt.Sprintf(`cluster { name: test, listen: %q, routes: [ "nats://%s" ] }`, r, strings.Join(routes, `", "nats://`))
		}
		c.Configs = append(c.Configs, fmt.Sprintf(`
			server_name: n%d, listen: "127.0.0.1:-1", server_tags: ["n%d", "az:%d"]
			jetstream { store_dir: %q, max_file: %dGB, max_mem: 10GB%s }
			%s %s`,
			i+1, i+1, i%3, filepath.Join(dir, fmt.Sprint(i)), 101+i, key, cluster, apiClusterAccounts))
	}
	for i := range n {
		c.Start(i)
	}
	for i := range n {
		c.Ready(i)
	}
	r := APICluster{Cluster: c}
	r.Until("the room of all is known", func() bool {
		known := 0
		c.Servers[0].Node().View(func(s *meta.State) {
			for _, x := range s.Nodes() {
				if x.Room != (meta.Room{}) {
					known++
				}
			}
		})
		return known == n
	})
}

// ConnectAll connects the users that most tests need to the first server.
func (r *APICluster) ConnectAll(t *testing.T) {
	t.Helper()
	var cancel context.CancelFunc
	r.Ctx, cancel = context.WithTimeout(context.Background(), TestTime)
	t.Cleanup(cancel)
	base.Default(&r.Account, "APP")
	r.Sys, r.App = r.As(t, "sys", 0), r.At(t, 0)
	var err error
	r.JS, err = jetstream.New(r.App, jetstream.WithDefaultTimeout(basetest.Patience))
	if err != nil {
		t.Fatal(err)
	}
}

// At connects the user of r.Account to a server.
func (r *APICluster) At(t *testing.T, server int) *nats.Conn {
	t.Helper()
	return r.As(t, strings.ToLower(r.Account), server)
}

// As connects a user to a server, and to no other.
func (r *APICluster) As(t *testing.T, user string, server int) *nats.Conn {
	t.Helper()
	return dial(t, r.Servers[server], slices.Concat(patient, []nats.Option{nats.UserInfo(user, "pw"), nats.DontRandomize(), nats.IgnoreDiscoveredServers()})...)
}

// Answer holds the fields that all answers of the API share.
type Answer struct {
	Type    string `json:"type"`
	Success bool   `json:"success"`
	Error   *struct {
		Code        int    `json:"code"`
		ErrCode     int    `json:"err_code"`
		Description string `json:"description"`
	} `json:"error"`
	Raw []byte `json:"-"`
}

// Code is the error code; 0 is success.
func (a *Answer) Code() int {
	if a.Error == nil {
		return 0
	}
	return a.Error.ErrCode
}

// Into decodes the whole document.
func (a *Answer) Into(t testing.TB, doc any) {
	t.Helper()
	if err := json.Unmarshal(a.Raw, doc); err != nil {
		t.Fatalf("%v in %s", err, a.Raw)
	}
}

// Ask sends a request to the API, once. The test fails if no answer comes within RequestTime.
func (r *APICluster) Ask(nc *nats.Conn, subj string, body any) *Answer {
	r.T.Helper()
	m, err := nc.Request("$JS.API."+subj, encode(r.T, body), RequestTime)
	if err != nil {
		r.T.Fatalf("%s: %v", subj, err)
	}
	return Parse(r.T, m)
}

func encode(t testing.TB, body any) []byte {
	switch b := body.(type) {
	case nil:
		return nil
	case string:
		return []byte(b)
	}
	doc, err := json.Marshal(body)
	if err != nil {
		t.Fatal(err)
	}
	return doc
}

// Parse reads an answer of the API.
func Parse(t testing.TB, m *nats.Msg) *Answer {
	t.Helper()
	a := &Answer{Raw: m.Data}
	if err := json.Unmarshal(m.Data, a); err != nil {
		t.Fatalf("%v in %q", err, m.Data)
	}
	return a
}

// Must is Ask, and fails the test if the answer is an error.
func (r *APICluster) Must(nc *nats.Conn, subj string, body any) *Answer {
	r.T.Helper()
	a := r.Ask(nc, subj, body)
	if a.Error != nil {
		r.T.Fatalf("%s: %s", subj, a.Raw)
	}
	return a
}

// document sends a request on r.App that must succeed, and decodes the answer.
func document[T any](r *APICluster, subj string, body any) *T {
	r.T.Helper()
	doc := new(T)
	r.Must(r.App, subj, body).Into(r.T, doc)
	return doc
}

// Refused is Ask, and fails the test unless the answer has the given error code.
func (r *APICluster) Refused(nc *nats.Conn, subj string, body any, code int) *Answer {
	r.T.Helper()
	a := r.Ask(nc, subj, body)
	if a.Code() != code {
		r.T.Errorf("%s: want %d, got %s", subj, code, a.Raw)
	}
	return a
}

// Together sends n requests without waiting for answers in between. It returns the answers in the
// order of the requests.
func (r *APICluster) Together(nc *nats.Conn, n int, request func(i int) (subj string, body any)) []*Answer {
	r.T.Helper()
	inbox := nats.NewInbox()
	sub := r.subscribe(nc, inbox+".*")
	defer sub.Unsubscribe()
	for i := range n {
		subj, body := request(i)
		if err := nc.PublishRequest("$JS.API."+subj, fmt.Sprintf("%s.%d", inbox, i), encode(r.T, body)); err != nil {
			r.T.Fatal(err)
		}
	}
	list := make([]*Answer, n)
	for range n {
		m, err := sub.NextMsg(RequestTime)
		if err != nil {
			r.T.Fatal(err)
		}
		var i int
		fmt.Sscanf(m.Subject[len(inbox)+1:], "%d", &i)
		list[i] = Parse(r.T, m)
	}
	return list
}

// Codes counts answers by their error code; 0 is success.
func Codes(list []*Answer) map[int]int {
	count := map[int]int{}
	for _, a := range list {
		count[a.Code()]++
	}
	return count
}

// Once sends a request, and fails the test unless exactly one answer arrives. It waits for further
// answers only until Settle returns.
func (r *APICluster) Once(nc *nats.Conn, subj string, body any) *Answer {
	r.T.Helper()
	sub := r.subscribe(nc, nats.NewInbox())
	defer sub.Unsubscribe()
	if err := nc.PublishRequest("$JS.API."+subj, sub.Subject, encode(r.T, body)); err != nil {
		r.T.Fatal(err)
	}
	m, err := sub.NextMsg(basetest.Patience)
	if err != nil {
		r.T.Fatalf("%s: %v", subj, err)
	}
	r.Settle(nc)
	if n, _, _ := sub.Pending(); n != 0 {
		r.T.Errorf("%s: %d more answers", subj, n)
	}
	return Parse(r.T, m)
}

// Settle waits until every server has answered a question that was sent after all
// that nc has sent so far.
func (r *APICluster) Settle(nc *nats.Conn) {
	r.T.Helper()
	running := 0
	for _, s := range r.Servers {
		if s != nil {
			running++
		}
	}
	sub := r.subscribe(r.Sys, nats.NewInbox())
	defer sub.Unsubscribe()
	if err := errors.Join(nc.Flush(), r.Sys.PublishRequest("$SYS.REQ.SERVER.PING", sub.Subject, nil)); err != nil {
		r.T.Fatal(err)
	}
	for range running {
		if _, err := sub.NextMsg(basetest.Patience); err != nil {
			r.T.Fatalf("servers that answer: %v", err)
		}
	}
	if err := nc.Flush(); err != nil {
		r.T.Fatal(err)
	}
}

// Until waits for a condition.
func (r *APICluster) Until(what string, holds func() bool) {
	r.T.Helper()
	basetest.Until(r.T, what, holds)
}

// Stream creates a stream with the subjects name.>.
func (r *APICluster) Stream(name string, replicas int, change ...func(*api.StreamConfig)) *api.StreamInfo {
	r.T.Helper()
	cfg := api.StreamConfig{Name: name, Subjects: []string{name + ".>"}, Replicas: replicas, Retention: api.LimitsRetention,
		Storage: api.FileStorage, MaxMsgs: -1, MaxBytes: -1, MaxConsumers: -1, MaxMsgSize: -1}
	for _, f := range change {
		f(&cfg)
	}
	return document[api.StreamInfo](r, "STREAM.CREATE."+name, cfg)
}

// Update changes the configuration that a stream has now.
func (r *APICluster) Update(name string, change func(*api.StreamConfig)) *Answer {
	r.T.Helper()
	cfg := r.Info(name).Config
	change(&cfg)
	return r.Ask(r.App, "STREAM.UPDATE."+name, cfg)
}

// Info returns the API's info of a stream.
func (r *APICluster) Info(name string) *api.StreamInfo {
	r.T.Helper()
	return document[api.StreamInfo](r, "STREAM.INFO."+name, nil)
}

// Consumer makes a consumer by a configuration in JSON.
func (r *APICluster) Consumer(stream, name, config string) *api.ConsumerInfo {
	r.T.Helper()
	return document[api.ConsumerInfo](r, "CONSUMER.CREATE."+stream+"."+name, ConsumerBody(stream, "", name, config))
}

// ConsumerBody is a create request; config are fields besides the name, as in JSON.
func ConsumerBody(stream, action, name, config string) string {
	if config != "" {
		config = "," + config
	}
	return fmt.Sprintf(`{"stream_name":%q,"action":%q,"config":{"name":%q%s}}`, stream, action, name, config)
}

// ConsumerInfo returns the API's info of a consumer.
func (r *APICluster) ConsumerInfo(stream, name string) *api.ConsumerInfo {
	r.T.Helper()
	return document[api.ConsumerInfo](r, "CONSUMER.INFO."+stream+"."+name, nil)
}

// Members are the servers of a cluster block, the leader first.
func Members(c *api.ClusterInfo) []string {
	var list []string
	if c.Leader != "" {
		list = append(list, c.Leader)
	}
	for _, p := range c.Replicas {
		list = append(list, p.Name)
	}
	return list
}

// Server returns the index of the running server with the given name.
func (r *APICluster) Server(name string) int {
	for i, s := range r.Servers {
		if s != nil && s.Name() == name {
			return i
		}
	}
	r.T.Fatalf("no server %q runs", name)
	return -1
}

func (r *APICluster) subscribe(nc *nats.Conn, subj string) *nats.Subscription {
	r.T.Helper()
	sub, err := nc.SubscribeSync(subj)
	if err != nil {
		r.T.Fatal(err)
	}
	return sub
}

// Listen subscribes to advisories.
func (r *APICluster) Listen(nc *nats.Conn, event string) *nats.Subscription {
	r.T.Helper()
	sub := r.subscribe(nc, "$JS.EVENT.ADVISORY."+event)
	r.T.Cleanup(func() { sub.Unsubscribe() })
	r.Settle(nc) // so that every server knows of the subscription
	return sub
}

// Next waits for an advisory and returns its fields, with its subject under the key "subject".
func (r *APICluster) Next(sub *nats.Subscription) map[string]any {
	r.T.Helper()
	m, err := sub.NextMsg(basetest.Patience)
	if err != nil {
		r.T.Fatalf("%s: %v", sub.Subject, err)
	}
	var doc map[string]any
	if err := json.Unmarshal(m.Data, &doc); err != nil {
		r.T.Fatal(err)
	}
	doc["subject"] = m.Subject
	return doc
}

// Silent fails the test if the subscription has a message after Settle.
func (r *APICluster) Silent(nc *nats.Conn, sub *nats.Subscription) {
	r.T.Helper()
	r.Settle(nc)
	if n, _, _ := sub.Pending(); n != 0 {
		m, _ := sub.NextMsg(time.Second)
		r.T.Errorf("%d more messages on %s, the first on %s: %s", n, sub.Subject, m.Subject, m.Data)
	}
}

// Publish publishes n messages, and fails the test unless each is acknowledged.
func (r *APICluster) Publish(subj string, n int) {
	r.T.Helper()
	for range n {
		Publish(r.Ctx, r.T, r.JS, subj, jetstream.WithMsgID(nats.NewInbox()))
	}
}

// TryPublish publishes one message once.
func (r *APICluster) TryPublish(subj string, opts ...jetstream.PublishOpt) error {
	return TryPublish(r.Ctx, r.JS, subj, opts...)
}
