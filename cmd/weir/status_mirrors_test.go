package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/monitoring/problems"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// thinLine is a cluster whose origins are on n1, and whose mirrors and sources are on n2.
type thinLine struct{ *shop }

// add creates a stream with one replica on a server.
func (s thinLine) add(server string, cfg streamConfig) {
	s.t.Helper()
	cfg.Placement = &jetstream.Placement{Tags: []string{server}}
	_, err := s.js.CreateOrUpdateStream(s.t.Context(), cfg)
	s.check(err)
}

// burst publishes 200 messages of 32 KiB while the line to n2 is thin, and waits until it is free.
// The number of each message replaces a wildcard in the subject.
func (s thinLine) burst(subject string, header nats.Header) {
	s.t.Helper()
	network := virtualtest.Network(s.t)
	network.SetRate("n1", "n2", 1<<20)
	for i := range 200 {
		subject := strings.Replace(subject, "*", fmt.Sprint(i), 1)
		_, err := s.js.PublishMsg(s.t.Context(), &nats.Msg{Subject: subject, Header: header, Data: make([]byte, 32<<10)})
		s.check(err)
	}
	time.Sleep(25 * time.Second)
	network.Heal()
}

func startThinLine(t *testing.T) thinLine {
	s := &shop{t: t, cluster: servertest.StartClusterWith(t, 3, `http: "127.0.0.1:-1", server_tags: [$server_name]`)}
	_, s.js = s.cluster.Connect(0)
	return thinLine{s}
}

func TestLaggingMirrorIsAProblem(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startThinLine(t)
		s.add("n1", streamConfig{Name: "EVENTS", Subjects: []string{"events.*"}, MaxBytes: 1 << 20})
		s.add("n2", streamConfig{Name: "ARCHIVE", Mirror: &jetstream.StreamSource{Name: "EVENTS"}})
		s.add("n2", streamConfig{Name: "SOME", Sources: []*jetstream.StreamSource{{Name: "EVENTS", FilterSubject: "events.a"}}})
		s.add("n2", streamConfig{Name: "OTHERS", Mirror: &jetstream.StreamSource{Name: "EVENTS", FilterSubject: "events.b"}})
		time.Sleep(time.Second)
		wantMissed := func(published uint64) []problems.Problem {
			t.Helper()
			list, titles := s.problems(0)["EVENTS"], []string{}
			for _, p := range list {
				titles = append(titles, fmt.Sprint(p.Severity, " ", p.Title))
			}
			slices.Sort(titles)
			want := []string{
				fmt.Sprintf("critical Mirror ARCHIVE has missed %d messages of EVENTS", published-s.stored("ARCHIVE")),
				fmt.Sprintf("critical Stream SOME has missed %d messages of EVENTS", published-s.stored("SOME")),
			}
			if !slices.Equal(titles, want) {
				t.Fatalf("the status has %q, want %q", titles, want)
			}
			return list
		}
		s.burst("events.a", nil)
		wantMissed(200)
		if s.cluster.Logged("Mirror ARCHIVE has missed") != 1 {
			t.Error("the log does not keep the loss")
		}
		z, err := s.cluster.Servers[0].Monitor().Consumerz(monitor.ConsumerzOptions{})
		if err != nil || z.Total != 0 {
			t.Errorf("the list of consumers has %+v: %v", z, err)
		}

		// After a restart, the mirror and the source read through new consumers.
		s.cluster.Stop(1)
		s.cluster.Start(1)
		time.Sleep(30 * time.Second)
		wantMissed(200)
		s.burst("events.a", nil)
		for _, p := range wantMissed(400) {
			if !regexp.MustCompile(`^weir alarms (ARCHIVE|SOME) --may-skip`).MatchString(p.Command) || !strings.Contains(p.Action, "Raise the limits of EVENTS") {
				t.Errorf("the advice is %q and %q", p.Action, p.Command)
			}
		}

		s.weir("", 0, "", "alarms", "SOME", "--may-skip")
		time.Sleep(15 * time.Second)
		if list := s.problems(0)["EVENTS"]; len(list) != 1 || !strings.Contains(list[0].Title, "ARCHIVE") {
			t.Errorf("after --may-skip for the source, the status has %+v", list)
		}
		time.Sleep(problems.LostTime)
		s.wantNoProblem("EVENTS")
	})
}

func TestLaggingMirrorOfValuesIsNoProblem(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startThinLine(t)
		for _, row := range []struct {
			origin streamConfig
			header nats.Header
		}{
			{streamConfig{Name: "KV_b", MaxMsgsPerSubject: 5, MaxAge: time.Second}, nil},
			{streamConfig{Name: "LAST", MaxMsgsPerSubject: 1}, nil},
			{streamConfig{Name: "LARGE", MaxMsgsPerSubject: 1, MaxBytes: 48 << 10}, nil},
			{streamConfig{Name: "HISTORY", MaxMsgsPerSubject: 5, MaxBytes: 100 << 20}, nil},
			{streamConfig{Name: "ROLLUP", AllowRollup: true}, nats.Header{"Nats-Rollup": {"sub"}}},
		} {
			name := row.origin.Name
			row.origin.Subjects = []string{name + ".*"}
			s.add("n1", row.origin)
			s.add("n2", streamConfig{Name: "OF_" + name, Mirror: &jetstream.StreamSource{Name: name}})
			time.Sleep(time.Second)
			s.burst(name+".a", row.header)
			if n := s.stored("OF_" + name); n == 0 || n == 200 {
				t.Errorf("the mirror of %s has %d messages, so it has not lagged", name, n)
			}
			if found := s.problems(0); len(found) > 0 {
				t.Errorf("%s: %+v", name, found)
			}
		}
	})
}

// The consumer of a mirror's lost leader stays for a while, and reads nothing any more.
func TestMirrorThatKeepsUpIsNoProblem(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startThinLine(t)
		s.add("n1", streamConfig{Name: "EVENTS", Subjects: []string{"events"}, MaxMsgs: 60})
		archive, err := s.js.CreateStream(t.Context(), streamConfig{Name: "ARCHIVE", Replicas: 3, Mirror: &jetstream.StreamSource{Name: "EVENTS"}})
		s.check(err)
		for archive.CachedInfo().Cluster.Leader != "n2" {
			_, err = s.js.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN.ARCHIVE", []byte(`{"placement":{"preferred":"n2"}}`), servertest.RequestTime)
			s.check(err)
			time.Sleep(time.Second)
			_, err = archive.Info(t.Context())
			s.check(err)
		}
		for i := range 400 {
			if i == 100 {
				s.cluster.Kill(1)
			}
			servertest.Publish(t.Context(), t, s.js, "events")
			time.Sleep(100 * time.Millisecond)
			if i%10 == 0 && len(s.problems(0)["EVENTS"]) > 0 {
				t.Fatalf("%+v", s.problems(0)["EVENTS"])
			}
		}
		servertest.UntilCopied(t.Context(), t, s.js, "ARCHIVE", 400)
	})
}

// startMirroringEdges starts the hub n1 with the stream EVENTS, and the edges n2 and n3, which both
// mirror it as ARCHIVE. It returns the hub, and the edge n2, whose mirror is the older one.
func startMirroringEdges(t *testing.T) (hub thinLine, slow *shop) {
	const common = `listen: "127.0.0.1:-1", http: "127.0.0.1:-1", server_name: %[1]s, jetstream { store_dir: %[2]q, domain: %[1]s }, `
	at := virtualtest.FreeAddresses(t, 1)[0]
	c := &servertest.Cluster{T: t, Servers: make([]*server.Server, 3)}
	c.Configs = []string{fmt.Sprintf(common+`leafnodes { listen: %[3]q, compression: off }`, "hub", t.TempDir(), at)}
	for _, name := range []string{"slow", "fast"} {
		c.Configs = append(c.Configs, fmt.Sprintf(common+`leafnodes { remotes: [{url: "nats-leaf://%[3]s"}] }`, name, t.TempDir(), at))
	}
	c.StartAll()
	var sites [3]*shop
	for i := range sites {
		s := &shop{t: t, cluster: c}
		_, s.js = c.Connect(i)
		cfg := streamConfig{Name: "ARCHIVE", Mirror: &jetstream.StreamSource{Name: "EVENTS", Domain: "hub"}}
		if i == 0 {
			cfg = streamConfig{Name: "EVENTS", Subjects: []string{"events"}, MaxBytes: 1 << 20}
		}
		_, err := s.js.CreateStream(t.Context(), cfg)
		s.check(err)
		time.Sleep(5 * time.Second)
		sites[i] = s
	}
	return thinLine{sites[0]}, sites[1]
}

// wantSlowEdgeMissed fails the test unless the hub's only problem is the loss of the edge n2.
func (s thinLine) wantSlowEdgeMissed(n uint64) {
	s.t.Helper()
	want := fmt.Sprintf("Mirror ARCHIVE in domain slow has missed %d messages of EVENTS", n)
	if list := s.problems(0)["EVENTS"]; len(list) != 1 || list[0].Title != want {
		s.t.Fatalf("the status has %+v, want %q", list, want)
	}
}

func TestLaggingMirrorWithNamesakeIsAProblem(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub, slow := startMirroringEdges(t)
		hub.burst("events", nil)
		hub.wantSlowEdgeMissed(200 - slow.stored("ARCHIVE"))
	})
}

// A limit of one message for each subject does not excuse what the other limits delete.
func TestLaggingMirrorOfUniqueSubjectsIsAProblem(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startThinLine(t)
		s.add("n1", streamConfig{Name: "ORDERS", Subjects: []string{"orders.*"}, MaxMsgsPerSubject: 1, MaxBytes: 1 << 20})
		s.add("n2", streamConfig{Name: "ARCHIVE", Mirror: &jetstream.StreamSource{Name: "ORDERS"}})
		time.Sleep(time.Second)
		s.burst("orders.*", nil)
		want := fmt.Sprintf("Mirror ARCHIVE has missed %d messages of ORDERS", 200-s.stored("ARCHIVE"))
		if list := s.problems(0)["ORDERS"]; len(list) != 1 || list[0].Title != want {
			t.Errorf("the status has %+v, want %q", list, want)
		}
	})
}

// The loss stays a problem when the mirror's consumer has ended with the link to its edge.
func TestLossOfOfflineMirrorStaysAProblem(t *testing.T) {
	for name, end := range map[string]func(hub thinLine){
		"until its time is over": func(thinLine) { time.Sleep(2 * time.Minute) },
		"until it is harmless":   func(hub thinLine) { hub.weir("", 0, "", "alarms", "EVENTS", "--may-skip") },
		"until the origin goes":  func(hub thinLine) { hub.check(hub.js.DeleteStream(hub.t.Context(), "EVENTS")) },
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			hub, slow := startMirroringEdges(t)
			hub.burst("events", nil)
			missed := 200 - slow.stored("ARCHIVE")
			hub.cluster.Stop(1)
			time.Sleep(problems.LostTime - 2*time.Minute)
			hub.wantSlowEdgeMissed(missed)
			end(hub)
			time.Sleep(15 * time.Second)
			hub.wantNoProblem("EVENTS")
		})
	}
}
