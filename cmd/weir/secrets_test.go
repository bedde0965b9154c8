package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"weir/internal/auth/operator/operatortest"
	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/config"
	"weir/internal/config/syntax"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// secretMark is the value of all secrets that may be any text.
const secretMark = "hush-hush"

// secretSetUps are servers that run together on the test's network. <block,key> stands for the
// secret of that row of options.csv, and <--flag> for that of a flag. Nothing listens on port 9.
var secretSetUps = []struct{ flags, file string }{
	{"--user u --pass <--pass>", "debug: true"},
	{"--auth=<--auth>", "debug: true"},
	{"", "authorization { user: u, password: <authorization,pass> }"},
	{"--cluster nats://u:<--cluster>@127.0.0.1:6001 --cluster_name a", `
		gateway { name: a, listen: "127.0.0.1:7001", authorization { user: u, password: <gateway,authorization> } }
		leafnodes { listen: "127.0.0.1:7401", authorization { user: u, password: <leafnodes.authorization,pass> } }`},
	{"--cluster_listen nats://u:<--cluster_listen>@127.0.0.1:6002 --cluster_name a " +
		"--routes nats://u:<--routes>@127.0.0.1:6001,nats://<--routes>@127.0.0.1:9", `
		gateway { name: a, listen: "127.0.0.1:7002", authorization { user: u, password: <gateway,authorization> } }`},
	{"", `cluster { name: b, listen: "127.0.0.1:-1", authorization { user: u, password: <cluster,authorization> }
			routes: ["nats://u:<cluster,routes>@127.0.0.1:9", "nats://u:<cluster,routes>-wrong@127.0.0.1:6001"] }
		gateway { name: b, listen: "127.0.0.1:-1", gateways: [
			{ name: a, url: "nats://u:<gateway.gateways[],url>@127.0.0.1:7001" }
			{ name: c, urls: ["nats://u:<gateway.gateways[],urls>@127.0.0.1:9"] } ] }`},
	{"-js", `authorization { token: <authorization,token> }
		leafnodes { listen: "127.0.0.1:7402" }
		websocket { listen: "127.0.0.1:-1", no_tls: true }
		mqtt { listen: "127.0.0.1:-1" }`},
	{"", `authorization { users: [{user: u, password: <user,pass>}] }
		jetstream { key: <jetstream,key>, prev_key: <jetstream,prev_key>-old }
		mqtt { listen: "127.0.0.1:-1" }
		backups { to: "s3://bucket", endpoint: "<service>", every: 1s, key: <backups,key>, access_key: <backups,access_key>
			secret_key: <backups,secret_key>, session_token: <backups,session_token> }
		ocsp { url: "http://u:<ocsp,url>@127.0.0.1:9" }
		leafnodes { remotes: [
			{ url: "nats://u:<leafnodes.remotes[],url>@127.0.0.1:7401" }
			{ url: "nats://<leafnodes.remotes[],url>@127.0.0.1:7402" }
			{ url: "nats://<leafnodes.remotes[],url>-wrong@127.0.0.1:7401" }
			{ url: "nats://127.0.0.1:7401", nkey: <leafnodes.remotes[],nkey> }
			{ url: "nats://127.0.0.1:7402", credentials: "<leafnodes.remotes[],credentials>" }
			{ url: "ws://u:<leafnodes.remotes[],url>@127.0.0.1:9", proxy { url: "http://u:<leafnodes.remotes[].proxy,url>@127.0.0.1:9"
				username: u, password: <leafnodes.remotes[].proxy,password> } } ] }`},
	{"-js", `ocsp { urls: ["http://u:<ocsp,urls>@127.0.0.1:9"] }
		websocket { listen: "127.0.0.1:-1", authorization { token: <websocket|mqtt.authorization,token> }
			tls { cert_file: "<certificate>", key_file: "<*.tls,key_file>" } }
		mqtt { listen: "127.0.0.1:-1", authorization { user: u, password: <websocket|mqtt.authorization,pass> } }`},
	{"-js", `operator: <operator>, default_sentinel: <(top),default_sentinel>, mqtt { listen: "127.0.0.1:-1" }
		resolver: "URL(http://u:<(top),resolver>@<host>/accounts/)"`},
}

// withoutSecret lists the keys and flags that are only named like those with secrets.
var withoutSecret = []string{
	// These are public keys.
	"(top),trusted_keys", "user,nkey", "accounts.<name>,nkey", "leafnodes.authorization,nkey",
	"authorization.auth_callout,xkey", "proxies.trusted[],key",
	// These are a fixed word, a path, and an address without a login.
	"backups,credentials", "--tlskey", "--remote_syslog",
	// No server starts with these.
	"jetstream.tpm,encryption_password", "jetstream.tpm,srk_password",
}

// TestNoSecretIsShown marks every secret of the flags and the configuration. Then it searches all
// monitoring pages, system requests, events and logs for the marks, also after a reload.
func TestNoSecretIsShown(t *testing.T) {
	basetest.Long(t)
	checkSecretsAreMarked(t)
	defer func(args []string) { os.Args = args }(os.Args)
	virtualtest.Run(t, func(t *testing.T) {
		s := newSecretSearch(t)
		var servers []*markedServer
		for i, setUp := range secretSetUps {
			servers = append(servers, s.start(fmt.Sprint("n", i), setUp.flags, setUp.file))
		}
		time.Sleep(5 * time.Second)
		for _, m := range servers {
			m.logIn()
		}
		time.Sleep(5 * time.Second)
		for _, m := range servers {
			m.searchPages()
			m.sendRequests()
		}
		for _, m := range servers {
			m.searchMessages()
			m.writeFile(secretMark + "-new")
			s.search("the result of a reload", fmt.Sprint(m.Reload()))
			s.search("the log of "+m.name, m.log.All())
		}
	})
}

// checkSecretsAreMarked fails for a key or flag that may hold a secret, and that no set-up has.
func checkSecretsAreMarked(t *testing.T) {
	var names []string
	for _, row := range findInSource(t, `(?m)^([^,\n]+,[^,\n]+),`, "config/options.csv") {
		_, key, _ := strings.Cut(row, ",")
		if row != "block,key" && (syntax.IsSecretName(key) || key == "url" || key == "urls") {
			names = append(names, row)
		}
	}
	for _, m := range regexp.MustCompile(`(--\w+) ([A-Z]+)`).FindAllStringSubmatch(usage(), -1) {
		if syntax.IsSecretName(m[1]) || syntax.IsSecretName(m[2]) || m[2] == "URL" {
			names = append(names, m[1])
		}
	}
	for _, name := range names {
		if !strings.Contains(fmt.Sprint(secretSetUps), "<"+name+">") && !slices.Contains(withoutSecret, name) {
			t.Errorf("add <%s> to secretSetUps, or the name to withoutSecret", name)
		}
	}
}

// findInSource returns the first group of each match in files below internal. Keys, pages and
// requests come from there, so that the search includes new ones.
func findInSource(t *testing.T, pattern string, files ...string) (found []string) {
	for _, file := range files {
		text, err := os.ReadFile("../../internal/" + file)
		matches := regexp.MustCompile(pattern).FindAllSubmatch(text, -1)
		if len(matches) == 0 {
			t.Fatalf("%s has no %s: %v", file, pattern, err)
		}
		for _, m := range matches {
			found = append(found, string(m[1]))
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

type secretSearch struct {
	t       *testing.T
	secrets []string
	// values has the placeholders whose value is not the mark.
	values        map[string]string
	admin, bearer *operatortest.User
}

func newSecretSearch(t *testing.T) *secretSearch {
	s, o := &secretSearch{t: t}, operatortest.NewOperator(t)
	system := o.SystemAccount()
	app := o.Account("APP", func(c *jwt.AccountClaims) { c.Limits.DiskStorage, c.Limits.MemoryStorage = -1, -1 })
	s.admin, s.bearer = system.User("admin"), app.User("u", func(c *jwt.UserClaims) { c.BearerToken = true })
	tokens := map[string]string{"accounts": "", system.Public: system.Token(), app.Public: app.Token()}
	// The service is an account server, and a bucket that refuses all requests.
	service := virtualtest.ServeHTTP(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token, ok := tokens[path.Base(r.URL.Path)]
		if !ok {
			w.WriteHeader(http.StatusForbidden)
		}
		io.WriteString(w, token)
	}))
	creds, err := jwt.FormatUserConfig(s.bearer.Token, []byte(s.bearer.Seed))
	s.check(err)
	cert := tlstest.NewCA(t, "CA").Server(t)
	key, err := os.ReadFile(cert.KeyFile)
	s.check(err)
	s.secrets = []string{secretMark, s.bearer.Seed, path.Ext(s.bearer.Token), strings.Split(string(key), "\n")[1]}
	s.values = map[string]string{
		"<service>": service.URL, "<host>": service.Listener.Addr().String(), "<operator>": o.Token(),
		"<certificate>": cert.CertFile, "<*.tls,key_file>": cert.KeyFile, "<(top),default_sentinel>": s.bearer.Token,
		"<leafnodes.remotes[],nkey>": s.bearer.Seed, "<leafnodes.remotes[],credentials>": writeConf(t, string(creds)),
	}
	return s
}

func (s *secretSearch) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *secretSearch) fill(text, mark string) string {
	return regexp.MustCompile(`<[^>]+>`).ReplaceAllStringFunc(text, func(name string) string {
		if value, ok := s.values[name]; ok {
			return strings.ReplaceAll(value, `\`, "/")
		}
		return mark
	})
}

func (s *secretSearch) search(where, text string) {
	for _, secret := range s.secrets {
		if i := strings.Index(text, secret); i >= 0 {
			s.t.Errorf("%s shows a secret: %q", where, text[max(0, i-120):i+len(secret)])
		}
	}
}

// fullLog keeps the lines of all levels.
type fullLog struct{ servertest.LogLines }

func (l *fullLog) Debugf(format string, args ...any) { l.Add("DBG", format, args) }
func (l *fullLog) Tracef(format string, args ...any) { l.Add("TRC", format, args) }

// markedServer runs one of the secretSetUps.
type markedServer struct {
	*secretSearch
	*server.Server
	args             []string
	name, file, text string
	log              fullLog
	// system is a client of the system account, and heard has all messages of that account. Both
	// are nil if the server's logins allow no further user.
	system *nats.Conn
	heard  *nats.Subscription
}

var singleLogin = regexp.MustCompile(`<--pass|<--auth|<authorization|mqtt.authorization`)

func (s *secretSearch) start(name, flags, text string) *markedServer {
	m := &markedServer{secretSearch: s, name: name, file: writeConf(s.t, ""), text: text}
	var login nats.Option
	if strings.Contains(text, "<operator>") {
		login = servertest.UserOption(s.admin)
	} else if !singleLogin.MatchString(flags + text) {
		m.text += "\naccounts { $SYS { users: [{user: admin, password: <user,pass>}] } }"
		login = nats.UserInfo("admin", secretMark)
	}
	m.writeFile(secretMark)
	m.args = append(strings.Fields("weir -DV -a 127.0.0.1 -p -1 -m -1 "+s.fill(flags, secretMark)), "-n", name, "-c", m.file, "-sd", s.t.TempDir())
	f, err := parseServeFlags(m.args[1:])
	s.check(err)
	cfg, err := f.load()
	s.check(err)
	s.search("a warning", fmt.Sprint(cfg.Warnings))
	m.Server, err = server.New(cfg, &m.log, servertest.Machine(s.t))
	s.check(err)
	s.t.Cleanup(m.Shutdown)
	m.ReloadWith(server.Process{Load: f.load, Update: func(*config.Config) error { return nil }})
	s.check(m.Start())
	if login != nil {
		m.system, err = virtualtest.Connect(s.t, m.ClientURL(), login)
		s.check(err)
		s.t.Cleanup(m.system.Close)
		m.heard = servertest.Subscribe(s.t, m.system, ">", "")
	}
	return m
}

func (m *markedServer) writeFile(mark string) {
	m.check(os.WriteFile(m.file, []byte(m.fill(m.text, mark)), 0o600))
}

// logIn tries right and wrong secrets, as clients, devices and users of the console.
func (m *markedServer) logIn() {
	for i, secret := range []string{secretMark, secretMark + "-wrong", m.bearer.Token} {
		for _, login := range []nats.Option{nats.UserInfo("u", secret), nats.Token(secret)} {
			nc, err := virtualtest.Connect(m.t, m.ClientURL(), login)
			m.search("the refusal of a client", fmt.Sprint(err))
			if err == nil {
				m.t.Cleanup(nc.Close)
				m.search("the user's info", servertest.Request(nc, "$SYS.REQ.USER.INFO"))
			}
		}
		if strings.Contains(m.text, "mqtt {") {
			mqtttest.Dial(m.t, m.MQTTAddr()).Connect(mqtttest.Connect{ID: fmt.Sprint("d", i), User: "u", Password: secret}).Next()
		}
		m.searchPage(http.MethodPost, "/console/api/login", fmt.Sprintf(`{"user":"u","password":%q}`, secret))
		m.searchPage(http.MethodPost, "/console/api/login", fmt.Sprintf(`{"token":%q}`, secret))
	}
}

func (m *markedServer) searchPages() {
	os.Args = m.args
	for _, page := range findInSource(m.t, `"(/[a-z/]*)"`, "monitoring/monitor/monitor.go", "server/monitoring.go") {
		for _, query := range []string{"", "?acc=$G&server=" + m.name, "?auth=1&state=all&subs=1&accounts=1&consumers=1&config=1&details=1"} {
			if page != "/stacksz" || query == "" { // it is long, and takes no query
				m.searchPage(http.MethodGet, page+query, "")
			}
		}
	}
}

func (m *markedServer) searchPage(method, page, body string) {
	_, monitor, _ := m.Addrs()
	request, err := http.NewRequest(method, "http://"+monitor.String()+page, strings.NewReader(body))
	m.check(err)
	answer, err := virtualtest.HTTPClient(m.t).Do(request)
	m.check(err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	m.check(err)
	m.search(page+" of "+m.name, string(text))
}

// sendRequests asks for all documents. searchMessages reads the answers.
func (m *markedServer) sendRequests() {
	if m.system == nil {
		return
	}
	for _, name := range findInSource(m.t, `"([A-Z]{3,})"`, "monitoring/monitor/monitor.go", "monitoring/sysaccount/requests.go") {
		for _, prefix := range []string{"$SYS.REQ.SERVER.PING.", "$SYS.REQ.ACCOUNT.$G."} {
			for _, body := range []string{"", `{"auth":true,"state":2,"subscriptions":true,"accounts":true,"config":true,"details":true}`} {
				m.check(m.system.PublishRequest(prefix+name, "answer."+name, []byte(body)))
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func (m *markedServer) searchMessages() {
	if m.system == nil {
		return
	}
	count, _, err := m.heard.Pending()
	m.check(err)
	var subjects strings.Builder
	for range count {
		msg, err := m.heard.NextMsg(time.Second)
		m.check(err)
		m.search(msg.Subject+" of "+m.name, fmt.Sprint(msg.Subject, msg.Header, string(msg.Data)))
		subjects.WriteString(msg.Subject)
	}
	for _, want := range []string{"answer.EXPVARZ", "answer.CONNZ", "CONNECT"} {
		if !strings.Contains(subjects.String(), want) {
			m.t.Errorf("%s has sent no %s", m.name, want)
		}
	}
}
