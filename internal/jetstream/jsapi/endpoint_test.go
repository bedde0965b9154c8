package jsapi

import (
	"slices"
	"strings"
	"testing"

	"weir/internal/jetstream/jsroute"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
)

func TestFind(t *testing.T) {
	for _, c := range []struct {
		subject string
		want    string // pattern; "" for none
		args    string
	}{
		{"$JS.API.INFO", "INFO", ""},
		{"$JS.API.STREAM.CREATE.S", "STREAM.CREATE.*", "S"},
		{"$JS.API.STREAM.CREATE", "", ""},
		{"$JS.API.STREAM.CREATE.", "", ""},
		{"$JS.API.STREAM.CREATE.a.b", "", ""},
		{"$JS.API.STREAM.NAMES", "STREAM.NAMES", ""},
		{"$JS.API.STREAM.NAMES.x", "", ""},
		{"$JS.API.STREAM.MSG.GET.S", "STREAM.MSG.GET.*", "S"},
		{"$JS.API.STREAM.LEADER.STEPDOWN.S", "STREAM.LEADER.STEPDOWN.*", "S"},
		{"$JS.API.CONSUMER.CREATE.S", "CONSUMER.CREATE.*", "S"},
		{"$JS.API.CONSUMER.CREATE.S.C", "CONSUMER.CREATE.*.*", "S C"},
		{"$JS.API.CONSUMER.CREATE.S.C.f", "CONSUMER.CREATE.*.*.>", "S C f"},
		{"$JS.API.CONSUMER.CREATE.S.C.f.*.>", "CONSUMER.CREATE.*.*.>", "S C f.*.>"},
		{"$JS.API.CONSUMER.DURABLE.CREATE.S.C", "CONSUMER.DURABLE.CREATE.*.*", "S C"},
		{"$JS.API.CONSUMER.LEADER.STEPDOWN.S.C", "CONSUMER.LEADER.STEPDOWN.*.*", "S C"},
		{"$JS.API.DIRECT.GET.S", "DIRECT.GET.*", "S"},
		{"$JS.API.DIRECT.GET.S.a.b.c", "DIRECT.GET.*.>", "S a.b.c"},
		{"$JS.API.META.LEADER.STEPDOWN", "META.LEADER.STEPDOWN", ""},
		{"$JS.API.ACCOUNT.STREAM.MOVE.A.S", "ACCOUNT.STREAM.MOVE.*.*", "A S"},
		{"$JS.API.NONE", "", ""},
		{"$JS.API.", "", ""},
		{"orders.new", "", ""},
	} {
		e, args := find(c.subject)
		pattern := ""
		if e != nil {
			pattern = e.subject
		}
		if pattern != c.want || strings.Join(args, " ") != c.args {
			t.Errorf("find(%q) = %q %q, want %q %q", c.subject, pattern, args, c.want, c.args)
		}
	}
}

// TestTable: every subject has a handler and, unless it answers with headers, a type; consumers'
// subjects name their stream first; clients reach them by the name of the domain, too.
func TestTable(t *testing.T) {
	for _, e := range table() {
		direct := strings.HasPrefix(e.subject, "DIRECT.")
		if e.handle == nil || (e.response == "") != direct {
			t.Errorf("%s: handler %t, type %q", e.subject, e.handle != nil, e.response)
		}
		if e.by == jsroute.ConsumerRunner && strings.Count(e.subject, "*") != 2 {
			t.Errorf("%s: no consumer in the subject", e.subject)
		}
		if e.writes && e.waits {
			t.Errorf("%s: writes would lose their order", e.subject)
		}
		if family, _, _ := strings.Cut(e.subject, "."); !slices.Contains(api.Families(), family) {
			t.Errorf("%s: not to be reached by the name of the domain", e.subject)
		}
	}
}

// TestMarker: what a client sets to look like a request that the meta leader
// passed on is taken off where the client is connected.
func TestMarker(t *testing.T) {
	c := &call{Request: &jsroute.Request{Header: wire.HeaderBlock(markerHeader, "1", "A", "b")}}
	if !c.passedOn() {
		t.Fatal("marker is not seen")
	}
	stripMarker(c.Request)
	if v, _ := wire.GetHeader(c.Header, "A"); c.passedOn() || string(v) != "b" {
		t.Errorf("left: %q", c.Header)
	}
}

// TestOrder: writes about one stream share a queue, and others do not all.
func TestOrder(t *testing.T) {
	s := newService(nil, Config{})
	queue := func(account, subj string) *fairQueue {
		e, args := find(subj)
		return e.queue(s, &call{Request: &jsroute.Request{Account: account, Subject: subj}, endpoint: e, args: args})
	}
	if queue("A", "$JS.API.STREAM.DELETE.S") != queue("A", "$JS.API.CONSUMER.CREATE.S.C") {
		t.Error("writes about one stream are not in order")
	}
	if queue("A", "$JS.API.STREAM.INFO.S") != s.readers {
		t.Error("a read waits behind writes")
	}
	var used []*fairQueue
	for _, name := range strings.Split("abcdefghijklmnopqrstuvwxyz", "") {
		if q := queue("A", "$JS.API.STREAM.CREATE."+name); !slices.Contains(used, q) {
			used = append(used, q)
		}
	}
	if len(used) != numWriters {
		t.Errorf("26 streams use %d of %d queues", len(used), numWriters)
	}
}

func TestRepeatOf(t *testing.T) {
	for subj, want := range map[string]jsroute.Repeat{
		"DIRECT.GET.S":            jsroute.HarmlessIfSingle,
		"DIRECT.GET.S.a.b":        jsroute.HarmlessIfSingle,
		"STREAM.MSG.GET.S":        jsroute.Harmless,
		"STREAM.NAMES":            jsroute.Harmless,
		"CONSUMER.INFO.S.C":       jsroute.Harmless,
		"STREAM.CREATE.S":         jsroute.Never,
		"SERVER.HOLD":             jsroute.Never,
		"STREAM.SNAPSHOT.S":       jsroute.NeverNorRefuse,
		"STREAM.PURGE.S":          jsroute.Never,
		"STREAM.MSG.DELETE.S":     jsroute.Never,
		"STREAM.NO.SUCH.ENDPOINT": jsroute.Never,
	} {
		if got := RepeatOf(api.Prefix + subj); got != want {
			t.Errorf("%s: %d, want %d", subj, got, want)
		}
	}
}
