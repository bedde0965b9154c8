package problems

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"weir/internal/protocol/apierr"
)

// statusOf returns the status of servers n1, n2 and so on, whose facts have lasted for a minute.
func statusOf(servers ...Facts) Status {
	var reports []Report
	for i, f := range servers {
		f.Server = fmt.Sprint("n", i+1)
		var finder Finder
		finder.Find(&f, noon.Add(-time.Minute))
		reports = append(reports, finder.Find(&f, noon))
	}
	return Merge(reports, noon)
}

func rows(st Status) string {
	var list []string
	for _, g := range st.Groups {
		list = append(list, fmt.Sprint(g.Severity, ": ", g.Title))
	}
	return strings.Join(list, "; ")
}

func TestWhatFactsMean(t *testing.T) {
	one := func(f Facts) []Facts { return []Facts{f} }
	stream := func(st Stream) []Facts { st.Account, st.Name = "A", "S"; return one(Facts{Streams: []Stream{st}}) }
	refused := func(e *apierr.Error, ago, storedAgo time.Duration) []Facts {
		return stream(Stream{LastStored: noon.Add(-storedAgo), Refusals: []Refusal{{e, 3, noon.Add(-ago)}}})
	}
	withoutN3 := Facts{Voters: 3, Offline: []Peer{{Name: "n3", Away: time.Hour}}, Routes: []Route{{Peer: "n3", Unreached: true}, {Unreached: true}}}
	withoutA := Facts{UnusableAccounts: []UnusableAccount{{"A", NotConfigured, []string{"S"}}}, Streams: []Stream{{Account: "A", Name: "S", Failed: "no account"}}}
	withStreams := func(f Facts, list ...Stream) Facts { f.Streams = list; return f }
	for _, c := range []struct {
		name       string
		servers    []Facts
		want, text string
	}{
		{"nothing", []Facts{{Voters: 2, DiskFree: 11, DiskSize: 100, Stored: 8, MaxStored: 10}, {MaxStored: -1}}, "", ""},
		{"a dead server is one problem", []Facts{withoutN3, withoutN3}, "warning: Server n3 is offline", "one replica less"},
		{"a suspended server, too", one(Facts{Voters: 3, Offline: []Peer{{Name: "n3"}}, Routes: []Route{{Peer: "n3", Error: "timeout"}}}), "warning: Server n3 is offline", "timeout"},
		{"with the streams that only it has", []Facts{withoutN3, withStreams(withoutN3, Stream{Name: "S", Offline: true}, Stream{Name: "T", Offline: true})},
			"critical: Server n3 is offline", "2 streams have no other replica and are offline, too: S and T."},
		{"no majority", one(Facts{Voters: 3, NoLeader: "none", Offline: []Peer{{Name: "n2"}, {Name: "n3"}}, Streams: []Stream{{Name: "S", Leaderless: true}}}),
			"critical: Servers n2 and n3 are offline", "Without a majority"},
		{"a server that only one other misses", []Facts{{Voters: 3, Offline: []Peer{{Name: "n2"}}, Routes: []Route{{Error: "no route to n2"}}}, {}},
			"warning: n1 has no route to another server", "no route to n2"},
		{"without JetStream", one(Facts{Routes: []Route{{Peer: "n2", Unreached: true}}}), "warning: Server n2 is offline", ""},
		{"a wrong address", one(Facts{Routes: []Route{{Unreached: true, Error: "host:6222"}}}), "warning: n1 has no route to another server", "host:6222"},
		{"no leader", []Facts{{Voters: 2, NoLeader: "x"}, {Voters: 2, NoLeader: "x"}}, "critical: The cluster has no leader", ""},
		{"a diverged copy", one(Facts{OlderDisks: []string{"a copy"}}), "critical: Acknowledged messages may be missing on n1", "a copy"},
		{"a takeover that waits for a choice", one(Facts{Takeover: &Takeover{Choice: true, Waits: "x"}}), "critical: JetStream on n1 waits for your choice", "--keep"},
		{"a takeover", one(Facts{Takeover: &Takeover{Streams: 3, Completed: 1}}), "warning: n1 takes over the streams of nats-server", "1 of 3"},
		{"full disks", []Facts{{DiskFull: "x"}, withStreams(Facts{DiskFull: "x"}, Stream{Refusals: []Refusal{{apierr.JSStreamStoreFailedF("disk"), 1, noon}}})},
			"critical: The disks of n1 and n2 are full", ""},
		{"little room", one(Facts{DiskFree: 9 << 30, DiskSize: 100 << 30}), "warning: The disk of n1 is nearly full", "9 GiB of 100 GiB"},
		{"two certificates", one(Facts{Certificates: []ExpiringCertificate{{Warning: "soon"}, {Invalid: true, Warning: "expired"}}}), "critical: A certificate of n1 is not valid", "Expired."},
		{"one server without an account", []Facts{{}, withoutA, {}}, "warning: 1 stream cannot be used on n2", "Only if no server should have them"},
		{"two of them", []Facts{withoutA, withoutA, {}}, "warning: Streams cannot be used on n1 and n2, for lack of their account", "also where clients still use them"},
		{"and a failure in another account", one(withStreams(withoutA, Stream{Account: "B", Name: "T", Failed: "x"})),
			"warning: 1 stream cannot be used on n1; warning: Stream T has failed on n1", ""},
		{"lost data", stream(Stream{Loss: "its data is gone; restore it", Leaderless: true, Failed: "x"}), "critical: Stream S has lost its data", "Restore it."},
		{"an account at its limit", refused(apierr.JSAccountResourcesExceededErr, 0, 0), "critical: Stream S refuses messages: account A is at its limit", "10002"},
		{"a full stream", refused(apierr.JSStreamStoreFailedF("maximum bytes exceeded"), 5*time.Minute, time.Hour), "critical: Stream S refuses messages", "discard: new"},
		{"it stores again", refused(apierr.JSAccountResourcesExceededErr, 40*time.Second, 0), "", ""},
		{"no one publishes any more", refused(apierr.JSAccountResourcesExceededErr, 11*time.Minute, time.Hour), "", ""},
		{"a lost race", refused(apierr.JSStreamWrongLastSequenceErrF(1), 0, time.Hour), "", ""},
		{"a subject as a lock", refused(apierr.JSStreamStoreFailedF("maximum messages per subject exceeded"), 0, time.Hour), "", ""},
		{"a large message", refused(apierr.JSStreamMessageExceedsMaximumErr, 0, 0), "warning: Stream S refuses messages", "max_msg_size"},
		{"a stream near its limit", stream(Stream{Used: 0.93}), "warning: Stream S is at 93 % of its limit", ""},
		{"an option in the wrong place", stream(Stream{ConsumerOption: "weir.order_by"}), "warning: Stream S has an option that works only for consumers", "weir.order_by"},
		{"an origin that began again", stream(Stream{Origins: []Origin{{"O", apierr.JSMirrorConsumerSetupFailedErrF("the mirror lacks some of its messages")}}}),
			"critical: Stream S lacks messages of O", "Back it up first"},
		{"a missing origin", stream(Stream{Origins: []Origin{{"O", apierr.JSStreamNotFoundErr}}}), "critical: Stream S cannot copy from O", "does not exist"},
		{"ranked and folded", one(withStreams(withoutN3,
			Stream{Name: "B1", Backup: "x"}, Stream{Name: "B2", Backup: "y"}, Stream{Name: "M", Origins: []Origin{{"O", apierr.JSStreamNotFoundErr}}}, Stream{Name: "L", Loss: "gone"})),
			"critical: Stream L has lost its data; warning: Server n3 is offline; critical: Stream M cannot copy from O; warning: The backups of 2 streams fail", ""},
	} {
		if st := statusOf(c.servers...); rows(st) != c.want || !strings.Contains(fmt.Sprint(st), c.text) || (st.Status == "critical") != strings.Contains(c.want, "critical") {
			t.Errorf("%s: %+v\nwant %s, with %q", c.name, st, c.want, c.text)
		}
	}
}

func TestProblemsHaveABeginning(t *testing.T) {
	var finder Finder
	election := &Facts{Streams: []Stream{{Name: "S", Leaderless: true}}}
	for _, c := range []struct {
		second int
		facts  *Facts
		since  []time.Time
	}{{0, election, nil}, {5, new(Facts), nil}, {12, election, nil}, {22, election, []time.Time{at(12)}}, {90, election, []time.Time{at(12)}}} {
		var since []time.Time
		for _, p := range finder.Find(c.facts, at(c.second)).Problems {
			since = append(since, p.Since)
		}
		if fmt.Sprint(since) != fmt.Sprint(c.since) {
			t.Errorf("after %d s: since %v, want %v", c.second, since, c.since)
		}
	}
}

func TestServersThatMakeNoReport(t *testing.T) {
	st := Merge([]Report{{Server: "n1", Problems: []Problem{{Kind: "of_a_newer_release", Severity: Warning, Title: "News"}}}, Silent("n3", noon)}, noon)
	if rows(st) != "warning: Server n3 does not answer; warning: News" || !strings.Contains(fmt.Sprint(st.Unknown), "problems of n3 are missing") {
		t.Errorf("%+v", st)
	}
}

func TestUsersSeeOnlyTheirAccount(t *testing.T) {
	facts := &Facts{Server: "n1", DiskFull: "a path", Streams: []Stream{{Account: "A", Name: "S", Backup: "a bucket"}, {Account: "B", Name: "T", Backup: "a bucket"}}}
	report := new(Finder).Find(facts, noon)
	if own := report.Of([]string{"A"}, false).Problems; len(own) != 1 || own[0].Stream != "S" || own[0].Detail != "" {
		t.Errorf("a user sees %+v", own)
	}
	if own := report.Of([]string{"A"}, true).Problems; len(own) != 2 || own[1].Detail != "a bucket" {
		t.Errorf("an operator sees %+v", own)
	}
}

func TestOneAccountDoesNotHideAnother(t *testing.T) {
	facts := new(Facts)
	for i := range 520 {
		facts.Streams = append(facts.Streams, Stream{Account: string(rune('A' + i/500)), Name: fmt.Sprint(i), Used: 1})
	}
	report := new(Finder).Find(facts, noon)
	if st := Merge([]Report{report.Of([]string{"B"}, false)}, noon); rows(st) != "warning: 20 streams are nearly full" || len(report.Problems) != maxListed+1 {
		t.Errorf("%s, of %d problems", rows(st), len(report.Problems))
	}
}

// peer-remove deletes the streams of one replica, so it is advised only for a server that has none.
func TestAdviceForOfflineServer(t *testing.T) {
	for _, emptied := range [][]string{nil, {"n3"}} {
		facts := &Facts{Voters: 5, Offline: []Peer{{Name: "n3", Away: time.Hour}}, Healing: Healing{Emptied: emptied}}
		if p := new(Finder).Find(facts, noon).Problems[0]; strings.Contains(p.Action, "peer-remove") != (emptied != nil) {
			t.Errorf("without replicas on %v: %s", emptied, p.Action)
		}
	}
}

func TestManualListsAllKinds(t *testing.T) {
	text, err := os.ReadFile("../../../docs/reference/problems.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range kinds {
		if !strings.Contains(string(text), "| `"+string(k.kind)+"` |") {
			t.Errorf("docs/reference/problems.md lacks %s", k.kind)
		}
	}
}
