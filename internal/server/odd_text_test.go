package server_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// apiRequest is a request whose text fields get odd text, one at a time. The fields are found in
// the type of its document, so new fields are tried without a change here.
type apiRequest struct {
	// subject is the part after the API prefix. In the subject and the bodies, NEW stands for a new
	// name in each attempt.
	subject  string
	document any
	// bodies are valid requests. Together they contain every JSON object of the document.
	bodies []string
	// before creates a stream or consumer that the request needs, and after uses its result.
	before, after func(t *testing.T, nc *nats.Conn, name string)
	user          string // "a" by default
}

var streamBodies = []string{
	`{"name":"NEW","subjects":["NEW.in"],"placement":{"cluster":"NEAR"},"metadata":{"key":"value"},
		"subject_transform":{"src":"NEW.in","dest":"NEW.kept"},"republish":{"src":"NEW.kept","dest":"NEW.out"}}`,
	`{"name":"NEW","mirror":{"name":"S","filter_subject":"S.>","external":{"api":"$JS.edge.API","deliver":"copies"}}}`,
	`{"name":"NEW","mirror":{"name":"S","subject_transforms":[{"src":"S.>","dest":"NEW.kept.>"}]},"republish":{"src":">","dest":"NEW.out.>"}}`,
	`{"name":"NEW","mirror":{"name":"S","consumer":{"name":"COPY","deliver_subject":"NEW.copy"}}}`,
	`{"name":"NEW","sources":[{"name":"S","filter_subject":"S.>","external":{"api":"$JS.edge.API","deliver":"copies"}}]}`,
	`{"name":"NEW","sources":[{"name":"S","subject_transforms":[{"src":"S.>","dest":"NEW.kept.>"}]}],"republish":{"src":">","dest":"NEW.out.>"}}`,
	`{"name":"NEW","sources":[{"name":"S","consumer":{"name":"COPY","deliver_subject":"NEW.copy"}}]}`,
	`{"name":"NEW",` + storedAlarms + `}`,
	`{"name":"NEW","set_alarms":{"weir.max_wait":"1m"}}`,
}

const storedAlarms = `"weir_alarms":{"set":{"weir.max_wait":"1m"},"inherited":{"weir.max_wait":"1m"}}`

// withAlarms returns the body of a request for a consumer, and two with the fields for alarms.
func withAlarms(body string) []string {
	const consumer = `{"stream_name":"S","config":{"name":"NEW","durable_name":"NEW","ack_policy":"explicit"`
	return []string{body, consumer + "," + storedAlarms + "}}", consumer + `},"set_alarms":{"weir.max_wait":"1m"}}`}
}

var consumerBodies = withAlarms(
	`{"stream_name":"S","config":{"name":"NEW","deliver_subject":"NEW.push","deliver_group":"group","ack_policy":"explicit","sample_freq":"100%",
		"metadata":{"key":"value","weir.dead_letter":"LETTERS"}}}`,
)

var apiRequests = []apiRequest{
	{subject: "STREAM.CREATE.NEW", document: api.StreamCreateRequest{}, bodies: streamBodies, after: useStream},
	{subject: "STREAM.UPDATE.NEW", document: api.StreamCreateRequest{}, bodies: streamBodies, before: makeStream, after: useStream},
	{subject: "STREAM.RESTORE.NEW", document: api.StreamRestoreRequest{}, bodies: inside(`{"state":{"subjects":{"key":1}},"config":%s}`, streamBodies)},
	{subject: "STREAM.NAMES", document: api.StreamNamesRequest{}},
	{subject: "STREAM.LIST", document: api.StreamNamesRequest{}},
	{subject: "STREAM.INFO.S", document: api.StreamInfoRequest{}, bodies: []string{"{}", `{"match":{"subjects":["S.a"]}}`}},
	{subject: "STREAM.PURGE.LETTERS", document: api.StreamPurgeRequest{}},
	{subject: "STREAM.SNAPSHOT.S", document: api.StreamSnapshotRequest{}},
	{subject: "STREAM.LEADER.STEPDOWN.LETTERS", document: api.LeaderStepdownRequest{}, bodies: []string{`{"placement":{}}`}},
	{subject: "STREAM.PEER.REMOVE.S", document: api.StreamPeerRequest{}},
	{subject: "STREAM.PEER.EVACUATE.S", document: api.StreamPeerRequest{}},
	{subject: "STREAM.MSG.GET.S", document: api.StreamMsgGetRequest{}},
	{subject: "STREAM.MSG.RETURN.LETTERS", document: api.StreamMsgReturnRequest{}, bodies: []string{`{"letters":{}}`}},
	{subject: "STREAM.MSG.GET.LETTERS", document: api.LettersRequest{}, bodies: []string{`{"letters":{}}`}},
	{subject: "DIRECT.GET.S", document: api.StreamMsgGetRequest{}},
	{subject: "CONSUMER.CREATE.S", document: api.ConsumerCreateRequest{}, bodies: consumerBodies},
	{subject: "CONSUMER.CREATE.S.NEW", document: api.ConsumerCreateRequest{}, after: useConsumer,
		bodies: withAlarms(`{"stream_name":"S","config":{"ack_policy":"explicit","metadata":{"key":"value","weir.order_by":"subject"}}}`)},
	{subject: "CONSUMER.DURABLE.CREATE.S.NEW", document: api.ConsumerCreateRequest{}, after: useConsumer,
		bodies: withAlarms(`{"stream_name":"S","config":{"durable_name":"NEW","ack_policy":"explicit","priority_policy":"pinned_client","priority_groups":["group"],"metadata":{"key":"value"}}}`)},
	{subject: "CONSUMER.NAMES.S", document: api.ConsumerNamesRequest{}},
	{subject: "CONSUMER.LIST.S", document: api.ConsumerNamesRequest{}},
	{subject: "CONSUMER.UNPIN.S.C", document: api.ConsumerUnpinRequest{}},
	{subject: "CONSUMER.PEER.EVACUATE.S.C", document: api.StreamPeerRequest{}},
	{subject: "CONSUMER.LEADER.STEPDOWN.S.C", document: api.LeaderStepdownRequest{}, bodies: []string{`{"placement":{}}`}},
	{subject: "CONSUMER.MSG.NEXT.S.C", document: api.ConsumerNextRequest{}, bodies: []string{`{"batch":1,"no_wait":true,"group":"group"}`}},
	{subject: "BACKUPS.SAVE", document: api.BackupsSaveRequest{}},
	{subject: "BACKUPS.SAVE", document: api.BackupsSaveRequest{}, user: "sys"},
	{subject: "BACKUPS.RESTORE", document: api.BackupsRestoreRequest{}, bodies: []string{`{"streams":["S"],"as":"NEW"}`}},
	{subject: "BACKUPS.RESTORE", document: api.BackupsRestoreRequest{}, bodies: []string{`{"account":"A","streams":["S"],"as":"NEW"}`}, user: "sys"},
	{subject: "META.LEADER.STEPDOWN", document: api.LeaderStepdownRequest{}, bodies: []string{`{"placement":{"cluster":"NONE"}}`}, user: "sys"},
	{subject: "SERVER.REMOVE", document: api.MetaServerRequest{}, user: "sys"},
	{subject: "SERVER.EVACUATE", document: api.MetaServerRequest{}, user: "sys"},
	{subject: "ACCOUNT.STREAM.MOVE.A.LETTERS", document: api.StreamMoveRequest{}, bodies: []string{`{"server":"none"}`}, user: "sys"},
}

// oddTexts returns one odd text of each kind, derived from a field's valid value. The texts include
// protocol lines of gateways, leaf nodes and servers, and paths that lead from a store to the
// test's directory.
func oddTexts(random *rand.Rand, valid, root string) (texts []string) {
	for _, kind := range [][]string{
		{" 0\r\n\r\nRMSG B stolen 0\r\n\r\nRMSG A x", " _INBOX.x 0\r\n\r\nLMSG stolen 0\r\n\r\nLMSG x", " 1 0\r\n\r\nMSG stolen"},
		{"\n", "\r", "\r\n", "\r\nName: value"},
		{" ", " old copy", "\t", "\f"},
		{".", ".old", "..", ".a..b"},
		{"*", ">", ".*", ".>", ".>.*"},
		{"/" + strings.Repeat("../", 1+random.IntN(7)) + "outside", `\..\outside`, root + "/outside", "\x00"},
		{strings.Repeat("long", 70<<10), strings.Repeat(".a", 140<<10)},
	} {
		odd := kind[random.IntN(len(kind))]
		texts = append(texts, []string{valid + odd, valid + odd + "x", odd + valid, odd}[random.IntN(4)])
	}
	return texts
}

// TestOddTextStaysText puts text with a special meaning in subjects, protocol lines or paths into
// every text field of every request. Subscribers behind a gateway and a leaf node make everything
// that the server publishes cross those links.
func TestOddTextStaysText(t *testing.T) {
	basetest.Long(t)
	basetest.Slow(t)
	virtualtest.Run(t, func(t *testing.T) {
		root := t.TempDir()
		dir := filepath.Join(root, "a", "b", "c") // so that no path of the test leads out of root
		if err := os.MkdirAll(filepath.Join(dir, "backups"), 0o700); err != nil {
			t.Fatal(err)
		}
		x := startLinked(t, `accounts {
			A { jetstream: enabled, users: [{user: a, password: pw}, {user: leaf, password: pw}] }
			B { users: [{user: b, password: pw}] }
			$SYS { users: [{user: sys, password: pw}] }
		}`, fmt.Sprintf(`backups { to: %q, every: "1s" }`, filepath.Join(dir, "backups")), dir)
		users := map[string]*nats.Conn{"a": x.connect(x.hub, "a"), "sys": x.connect(x.hub, "sys")}
		mustAPI(t, users["a"], "STREAM.CREATE.S", `{"name":"S","subjects":["S.>"],"allow_direct":true}`)
		mustAPI(t, users["a"], "STREAM.CREATE.LETTERS", `{"name":"LETTERS"}`)
		mustAPI(t, users["a"], "CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit","priority_policy":"pinned_client","priority_groups":["group"]}}`)
		request(t, users["a"], "S.first", "a message")
		awaitSaved(t, dir, "S")

		watchers := []*watcher{watchAll(x, x.hub, "a"), watchAll(x, x.far, "a"), watchAll(x, x.leaf, ""), watchAll(x, x.hub, "b"), watchAll(x, x.far, "b")}
		settle := func(name string) {
			for _, w := range watchers {
				w.await(t, x.connect(x.hub, cmp.Or(w.nc.Opts.User, "a")), name)
			}
		}
		settle("before")
		links := x.links()

		var attempts sync.WaitGroup
		turns, count := make(chan struct{}, 32), 0
		for seed := range basetest.Rounds(1) {
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			for _, r := range apiRequests {
				for _, body := range r.oddBodies(t, random, root) {
					oneIn := 1
					if len(body) > 100<<10 {
						oneIn = 6 // the long texts take most of the time
					}
					if random.IntN(basetest.OneIn(oneIn)) != 0 {
						continue
					}
					count++
					name := fmt.Sprint("N", count)
					turns <- struct{}{}
					attempts.Go(func() {
						defer func() { <-turns }()
						r.try(t, users[cmp.Or(r.user, "a")], name, body)
					})
				}
			}
		}
		attempts.Wait()
		mustAPI(t, users["a"], "STREAM.CREATE.LAST", `{"name":"LAST"}`)
		awaitSaved(t, dir, "LAST")
		settle("after")

		t.Logf("%d requests", count)
		if now := x.links(); !slices.Equal(now, links) {
			logged := regexp.MustCompile(`(?im)^.*(leafnode|gateway).*$`).FindAllString(x.log.All(), 20)
			t.Errorf("the links were %v and are %v:\n%.400q", links, now, logged)
		}
		for _, w := range watchers {
			w.check(t)
		}
		checkFilesStayInside(t, root, dir)
	})
}

// try sends one request, which must be answered. An odd name without white space or dots is also
// used in the subject, because the server compares the name in the subject with that in the body.
func (r *apiRequest) try(t *testing.T, nc *nats.Conn, name, body string) {
	body = strings.ReplaceAll(body, "NEW", name)
	var named struct {
		Name   string
		Config struct{ Name string }
	}
	if json.Unmarshal([]byte(body), &named) == nil {
		odd := cmp.Or(named.Name, named.Config.Name, name)
		if len(odd) < 1000 && !strings.ContainsFunc(odd, func(c rune) bool { return c <= ' ' || c == '.' }) {
			name = odd
		}
	}
	if r.before != nil {
		r.before(t, nc, name)
	}
	m, err := nc.Request(api.Prefix+strings.ReplaceAll(r.subject, "NEW", name), []byte(body), basetest.Patience)
	if err != nil {
		t.Errorf("%s %.300q: %v", r.subject, body, err)
	} else if r.after != nil && !strings.Contains(string(m.Data), `"error":`) {
		r.after(t, nc, name)
	}
}

func makeStream(t *testing.T, nc *nats.Conn, name string) {
	if _, err := nc.Request(api.Prefix+"STREAM.CREATE."+name, base.JSON(map[string]string{"name": name}), basetest.Patience); err != nil {
		t.Errorf("create stream %q: %v", name, err)
	}
}

// useStream makes the stream store, republish and deliver a message.
func useStream(t *testing.T, nc *nats.Conn, name string) {
	consumer := base.JSON(api.ConsumerCreateRequest{Stream: name, Config: api.ConsumerConfig{DeliverSubject: "delivered", DeliverGroup: "group"}})
	for subj, body := range map[string][]byte{name + ".in": nil, api.Prefix + "CONSUMER.CREATE." + name: consumer} {
		if err := nc.PublishRequest(subj, "answers", body); err != nil {
			t.Error(err)
		}
	}
}

func useConsumer(t *testing.T, nc *nats.Conn, name string) {
	if err := nc.PublishRequest(api.NextPrefix+"S."+name, "delivered", []byte(`{"batch":1,"no_wait":true}`)); err != nil {
		t.Error(err)
	}
}

func inside(format string, bodies []string) (list []string) {
	for _, body := range bodies {
		list = append(list, fmt.Sprintf(format, body))
	}
	return list
}

// oddBodies returns the requests with each odd text in each text field.
func (r *apiRequest) oddBodies(t *testing.T, random *rand.Rand, root string) (list []string) {
	bodies := r.bodies
	if bodies == nil {
		bodies = []string{"{}"}
	}
	for _, path := range textFields(reflect.TypeOf(r.document), nil) {
		var changed []string
		for i := 0; i < len(bodies) && changed == nil; i++ {
			var doc any
			if err := json.Unmarshal([]byte(bodies[i]), &doc); err != nil {
				t.Fatal(err)
			}
			for _, doc := range replaced(doc, path, func(valid string) []string { return oddTexts(random, valid, root) }) {
				changed = append(changed, string(base.JSON(doc)))
			}
		}
		if changed == nil {
			t.Errorf("no body of %s has the object of the field %q", r.subject, path)
		}
		list = append(list, changed...)
	}
	return list
}

// These path steps stand for the elements of a list and the entries of a map, not for field names.
const (
	element = "[]"
	entries = "{}"
)

// textFields returns the paths to all text fields of a document type.
func textFields(of reflect.Type, path []string) (paths [][]string) {
	switch of.Kind() {
	case reflect.String:
		return [][]string{slices.Clone(path)}
	case reflect.Map:
		return [][]string{append(slices.Clone(path), entries)}
	case reflect.Pointer:
		return textFields(of.Elem(), path)
	case reflect.Slice:
		return textFields(of.Elem(), append(path, element))
	case reflect.Struct:
		for field := range of.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if field.Anonymous {
				paths = append(paths, textFields(field.Type, path)...)
			} else if name != "" && name != "-" {
				paths = append(paths, textFields(field.Type, append(path, name))...)
			}
		}
	}
	return paths
}

// replaced returns copies of a JSON value, each with another text at the path. It returns no copies
// if an object on the path is missing. In a map, each key and each value is replaced.
func replaced(value any, path []string, texts func(valid string) []string) (copies []any) {
	if len(path) == 0 {
		valid, _ := value.(string)
		for _, text := range texts(cmp.Or(valid, "word")) {
			copies = append(copies, text)
		}
		return copies
	}
	if path[0] == element {
		var first any
		if list, _ := value.([]any); len(list) > 0 {
			first = list[0]
		}
		for _, changed := range replaced(first, path[1:], texts) {
			copies = append(copies, []any{changed})
		}
		return copies
	}
	object, ok := value.(map[string]any)
	with := func(key string, v any) {
		changed := maps.Clone(object)
		changed[key] = v
		copies = append(copies, changed)
	}
	switch {
	case !ok:
	case path[0] == entries:
		for _, key := range slices.Sorted(maps.Keys(object)) {
			for _, text := range texts(key) {
				with(text, object[key])
			}
			copies = append(copies, replaced(object, []string{key}, texts)...)
		}
	default:
		for _, changed := range replaced(object[path[0]], path[1:], texts) {
			with(path[0], changed)
		}
	}
	return copies
}

// watcher is a client that subscribes to everything in its account.
type watcher struct {
	nc   *nats.Conn
	mu   sync.Mutex
	seen map[string]bool // the subjects of the received messages
}

func watchAll(x *linkedServers, s *server.Server, user string) *watcher {
	w := &watcher{nc: servertest.Connect(x.t, s, user), seen: map[string]bool{}}
	for _, queue := range []string{"", "group"} {
		sub, err := w.nc.QueueSubscribe(">", queue, func(m *nats.Msg) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.seen[m.Subject] = true
		})
		if err != nil || sub.SetPendingLimits(-1, -1) != nil {
			x.t.Fatal(err)
		}
	}
	return w
}

// await returns when the watcher has received everything that was published earlier on the server
// of the client from.
func (w *watcher) await(t *testing.T, from *nats.Conn, name string) {
	t.Helper()
	basetest.Until(t, "a message reaches the watcher at "+w.nc.ConnectedServerName(), func() bool {
		published(t, from, nats.NewMsg("settled."+name))
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.seen["settled."+name] || w.nc.IsClosed()
	})
}

func (w *watcher) check(t *testing.T) {
	if !w.nc.IsConnected() || w.nc.Stats().Reconnects > 0 {
		t.Errorf("a client of user %q lost its connection: %v", w.nc.Opts.User, w.nc.LastError())
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for subj := range w.seen {
		if subj == "stolen" || w.nc.Opts.User == "b" && !strings.HasPrefix(subj, "settled.") {
			t.Errorf("user %q at %s got a message on %q", w.nc.Opts.User, w.nc.ConnectedServerName(), subj)
		}
	}
}

// links returns the ids of the hub's connections to other servers.
func (x *linkedServers) links() (ids []uint64) {
	for _, c := range x.hub.Gateways().Connections() {
		ids = append(ids, c.ID)
	}
	for _, l := range x.hub.Leaves().Links() {
		ids = append(ids, l.ID)
	}
	slices.Sort(ids)
	return ids
}

// awaitSaved waits until a stream of the account A has a backup.
func awaitSaved(t *testing.T, dir, stream string) {
	t.Helper()
	basetest.Until(t, "a backup of "+stream, func() bool {
		found, _ := filepath.Glob(filepath.Join(dir, "backups", "A*", stream+"*", "*", "backup-*"))
		return len(found) > 0
	})
}

// checkFilesStayInside checks that all files below root are in the two stores or in the backup
// directory.
func checkFilesStayInside(t *testing.T, root, dir string) {
	own := []string{filepath.Join(dir, "hub", "weir"), filepath.Join(dir, "far", "weir"), filepath.Join(dir, "backups")}
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error {
		inside := func(own string) bool { return strings.HasPrefix(path+"/", own+"/") || strings.HasPrefix(own, path+"/") }
		if !slices.ContainsFunc(own, inside) || filepath.Base(path) == "outside" {
			t.Errorf("the servers made %s", path)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
