package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// desk is a user's machine in the virtual network, so the default addresses reach only servers of
// the test.
type desk struct {
	t        *testing.T
	terminal bool
	input    string
}

func newDesk(t *testing.T) *desk {
	if virtualtest.Network(t) == nil {
		t.Fatal("the default addresses would be those of the real machine")
	}
	return &desk{t: t}
}

// withContexts gives a test an empty folder of contexts.
func withContexts(t *testing.T) { t.Setenv("XDG_CONFIG_HOME", t.TempDir()) }

func (d *desk) write(path, text string) string {
	d.t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		d.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		d.t.Fatal(err)
	}
	return path
}

type settings = map[string]any

func (d *desk) saveContext(name string, c settings) string {
	return d.write(filepath.Join(contextDir(), name+".json"), string(base.JSON(c)))
}

func (d *desk) selectContext(name string) { d.write(contextDir()+".txt", name) }

func (d *desk) run(command string) (int, string) {
	var out bytes.Buffer
	env := &environment{
		stdin: strings.NewReader(d.input), stdout: &out, stderr: &out, terminal: d.terminal, network: virtualtest.Host(d.t),
		natsOptions: []nats.Option{nats.SetCustomDialer(virtualtest.StockDialer(d.t)), nats.SkipHostLookup()},
	}
	return env.run(strings.Fields(command)), out.String()
}

func (d *desk) want(command string, status int, texts ...string) string {
	d.t.Helper()
	got, out := d.run(command)
	return expectOutput(d.t, got, out, status, texts...)
}

// startAt starts a server without accounts. Its monitoring port is 4000 above its client port.
func startAt(t *testing.T, name string, port int) *servertest.Cluster {
	config := fmt.Sprintf(`server_name: %s, listen: "127.0.0.1:%d", http: "127.0.0.1:%d", jetstream { store_dir: "/data" }`, name, port, port+4000)
	c := &servertest.Cluster{T: t, Configs: []string{config}, Servers: make([]*server.Server, 1)}
	t.Cleanup(c.Shutdown)
	c.StartAll()
	return c
}

// requests counts what a server has been asked, by clients and on its pages of the status.
func requests(t *testing.T, s *server.Server) int {
	if s == nil {
		return 0
	}
	synctest.Wait() // a connection counts its messages after it has handled them
	var varz struct {
		Messages int            `json:"in_msgs"`
		Pages    map[string]int `json:"http_req_stats"`
	}
	if err := json.Unmarshal([]byte(page(s, "/varz")), &varz); err != nil {
		t.Fatal(err)
	}
	return varz.Messages + varz.Pages["/statusz"] + varz.Pages["/stopz"]
}

func TestWhichServerIsReached(t *testing.T) {
	basetest.Long(t)
	withContexts(t)
	const ofServers, reads, changes, operates, gates = 0, 1, 2, 3, 4
	folder := t.TempDir()
	commands := map[string]int{
		"status": ofServers, "status --can-stop n1": gates, "upgrade": ofServers, "upgrade finish -f": operates, "hold --for 1h": operates,
		"backups now": operates, "backups restore": operates, "backups restore --as COPY --from " + folder: operates,
		"alarms S": reads, "jobs": reads, "jobs list S c": reads, "jobs show S c 1": reads, "letters list S": reads, "letters show S 1": reads,
		"alarms S --may-skip": changes, "jobs retry S c": changes, "jobs cancel S c 1 -f": changes, "letters send-back S": changes, "letters discard S -f": changes,
	}
	all := func(name string) [5]string { return [5]string{name, name, name, name, name} }
	virtualtest.Run(t, func(t *testing.T) {
		d := newDesk(t)
		here, there := startAt(t, "here", 4222), startAt(t, "there", 4223)
		d.write(filepath.Join(folder, documentFile), `{"config":{"name":"S"}}`)
		d.write(filepath.Join(folder, archiveFile), "")
		file := d.saveContext("prod", settings{"url": "127.0.0.1:4223"})
		d.saveContext("mine", settings{"url": "nats://127.0.0.1:4222"})
		for _, c := range []struct {
			selected, flags, variable, input string
			terminal, stopsHere              bool
			want                             [5]string
		}{
			{want: all("here")},
			{terminal: true, want: all("here")},
			{flags: "-s 127.0.0.1:4223", want: all("there")},
			{flags: "--context prod", want: all("there")},
			{flags: "--context " + file, want: all("there")},
			{flags: "--no-context --context prod", want: all("there")},
			{variable: "NATS_URL=127.0.0.1:4223", want: all("there")},
			{variable: "NATS_CONTEXT=prod", want: all("there")},
			{variable: "NATS_CONTEXT=prod", flags: "--no-context", want: all("here")},
			{selected: "mine", flags: "--context prod", terminal: true, want: all("there")},
			{selected: "mine", want: all("here")},
			{selected: "mine", terminal: true, want: all("here")},
			{selected: "prod", flags: "--no-context", terminal: true, want: all("here")},
			{selected: "prod", flags: "-s 127.0.0.1:4222", terminal: true, want: all("here")},
			{selected: "prod", want: [5]string{"here", "there", "there", "here", "here"}},
			{selected: "prod", input: "c\n", want: [5]string{"here", "there", "there", "here", "here"}},
			{selected: "prod", terminal: true, want: [5]string{"here", "there", "", "", "here"}},
			{selected: "prod", terminal: true, input: "m\n", want: [5]string{"here", "there", "here", "here", "here"}},
			{selected: "prod", terminal: true, input: "c\n", want: [5]string{"here", "there", "there", "there", "here"}},
			{selected: "deleted", want: [5]string{"here", "", "", "here", "here"}},
			{selected: "prod", stopsHere: true, want: [5]string{"", "there", "there", "", ""}},
			{selected: "prod", terminal: true, want: [5]string{"there", "there", "there", "", ""}},
			{selected: "prod", terminal: true, input: "c\n", want: [5]string{"there", "there", "there", "there", ""}},
		} {
			d.selectContext(c.selected)
			d.terminal, d.input = c.terminal, c.input
			t.Setenv("NATS_URL", "")
			t.Setenv("NATS_CONTEXT", "")
			if name, value, ok := strings.Cut(c.variable, "="); ok {
				t.Setenv(name, value)
			}
			if c.stopsHere {
				here.Stop(0)
			}
			for command, kind := range commands {
				a, b := requests(t, here.Servers[0]), requests(t, there.Servers[0])
				status, out := d.run(command + " " + c.flags)
				reached := ""
				if requests(t, here.Servers[0]) > a {
					reached = "here"
				}
				if requests(t, there.Servers[0]) > b {
					reached += "there"
				}
				switch {
				case reached != c.want[kind]:
					t.Errorf("%s with %+v reached %q:\n%s", command, c, reached, out)
				case reached == "" && (status != 1 || !strings.Contains(out, "context")):
					t.Errorf("%s with %+v gives status %d and no advice:\n%s", command, c, status, out)
				case reached != "" && (kind == changes || kind == operates) && !strings.Contains(out, "Using server "+reached):
					t.Errorf("%s with %+v does not name its server:\n%s", command, c, out)
				}
			}
		}
	})
}

// A script on a server may have a context for another server of the same cluster.
func TestContextOfTheSameCluster(t *testing.T) {
	withContexts(t)
	virtualtest.Run(t, func(t *testing.T) {
		d, s := newDesk(t), startClusterShop(t)
		s.cluster.Stop(0)
		s.cluster.Configs[0] = strings.Replace(s.cluster.Configs[0], "127.0.0.1:-1", localAddress, 1)
		s.cluster.Start(0)
		s.cluster.Ready(0)
		_, s.js = s.cluster.Connect(0)
		s.scene("S", streamConfig{})
		d.saveContext("peer", settings{"url": s.cluster.Servers[1].ClientURL()})
		d.selectContext("peer")
		d.want("alarms S --may-skip", 0, "Using cluster ", "(context peer)")
	})
}

// The advice of weir status changes the cluster that it is about, whatever is selected.
func TestAdviceLeadsBack(t *testing.T) {
	withContexts(t)
	virtualtest.Run(t, func(t *testing.T) {
		d := newDesk(t)
		for name, port := range map[string]int{"here": 4222, "there": 4223} {
			s := &shop{t: t, cluster: startAt(t, name, port)}
			_, s.js = s.cluster.Connect(0)
			_, err := s.js.CreateStream(t.Context(), streamConfig{Name: "S", Subjects: []string{"S.*"}, MaxMsgs: 1})
			s.check(err)
			scene{s, "S"}.consumer(consumerConfig{})
			scene{s, "S"}.send(3)
		}
		time.Sleep(20 * time.Second)
		d.saveContext("prod", settings{"url": "127.0.0.1:4223"})
		d.saveContext("hub", settings{"url": "127.0.0.1:4223", "jetstream_domain": "hub"})
		d.selectContext("hub")
		advice := regexp.MustCompile(`(?m)^ +weir (alarms .*)$`)
		for flags, want := range map[string]string{
			"": "here", "http://127.0.0.1:8223": "there", "--context prod": "there", "--context hub": "there", "-s nats://me:secret@127.0.0.1:4222": "here",
		} {
			out := d.want("status "+flags, 1, "weir alarms")
			command := strings.ReplaceAll(advice.FindStringSubmatch(out)[1], "'", "")
			d.want(command, 0, "Using server "+want)
			d.want(strings.Replace(command, "--may-skip", "--reset", 1), 0)
			time.Sleep(10 * time.Second)
			if strings.Contains(out, "secret") {
				t.Error(out)
			}
		}
	})
}

// Variables that are set for the nats command do not lead a hook away from its server.
func TestVariablesWithoutServers(t *testing.T) {
	withContexts(t)
	virtualtest.Run(t, func(t *testing.T) {
		d := newDesk(t)
		d.terminal = true
		startAt(t, "here", 4222)
		startAt(t, "there", 4223)
		t.Setenv("NATS_SOCKS_PROXY", serveProxy(t, "127.0.0.1:4223"))
		d.want("upgrade finish -f", 0, "Using server here")
		d.want("upgrade finish -f -s "+localAddress, 0, "Using server there")
		t.Setenv("NATS_JWT", "of.another.cluster")
		d.want("status", 0, "Asked "+defaultMonitorURL)
	})
}

// Without a login, advice about one account would change the account of no_auth_user.
func TestAdviceStaysInItsAccount(t *testing.T) {
	withContexts(t)
	virtualtest.Run(t, func(t *testing.T) {
		d := newDesk(t)
		s := servertest.Start(t, `jetstream: enabled, http: "127.0.0.1:-1", no_auth_user: b, accounts {
			A { jetstream: enabled, users: [{user: a, password: pw}] }
			B { jetstream: enabled, users: [{user: b, password: pw}] }
		}`)
		for user, messages := range map[string]int{"a": 3, "b": 0} {
			nc := servertest.Connect(t, s, user)
			servertest.Ask(t, nc, "$JS.API.STREAM.CREATE.S", `{"name":"S","max_msgs":1}`)
			servertest.Ask(t, nc, "$JS.API.CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`)
			for range messages {
				servertest.Ask(t, nc, "S", "{}")
			}
		}
		time.Sleep(20 * time.Second)
		command := ""
		for _, flags := range []string{monitorURL(s), "-s " + s.ClientURL() + " --user a --password pw", "-s " + strings.Replace(s.ClientURL(), "//", "//a:pw@", 1)} {
			out := d.want("status "+flags, 1, "weir alarms")
			if strings.Contains(out, "pw") {
				t.Error(out)
			}
			command = regexp.MustCompile(`(?m)^ +weir (alarms .*)$`).FindStringSubmatch(out)[1]
			d.want(command, 1, "Log in with")
		}
		d.want(strings.NewReplacer("USER", "a", "PASSWORD", "pw").Replace(command), 0, "true")
	})
}
