package endtoend

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

type document = map[string]any

// declaration is a stream, or its consumer "c", as a reconciler manages it.
type declaration struct {
	r          *servertest.APICluster
	stream     string
	isConsumer bool
	fields     document
	metadata   map[string]string
	// hasStatus means that the consumer has options for which consumers.md lists status keys.
	hasStatus bool
	operators map[string]string // what an operator has set
}

// send sends a create or an update.
func (d *declaration) send(action string, body document) *servertest.Answer {
	if !d.isConsumer {
		return d.r.Ask(d.r.App, "STREAM."+strings.ToUpper(action)+"."+d.stream, body)
	}
	if body["set_alarms"] == nil {
		body = document{"config": body}
	}
	body["stream_name"], body["action"] = d.stream, action
	return d.r.Ask(d.r.App, "CONSUMER.CREATE."+d.stream+".c", body)
}

func (d *declaration) declare(action string) *servertest.Answer {
	config := maps.Clone(d.fields)
	config["metadata"] = d.metadata
	return d.send(action, config)
}

// check compares an answer with the declaration, and returns all that a reconciler compares.
func (d *declaration) check(answer *servertest.Answer) document {
	t := d.r.T
	t.Helper()
	var info struct {
		Config document
		Alarms map[string]string
	}
	if err := json.Unmarshal(answer.Raw, &info); err != nil || answer.Error != nil {
		t.Fatalf("%s with %v and %v: %s", d.stream, d.fields, d.metadata, answer.Raw)
	}
	metadata := map[string]string{}
	for key, value := range info.Config["metadata"].(document) {
		if !strings.HasPrefix(key, "_nats.") && !(d.hasStatus && strings.HasPrefix(key, "weir.status.")) {
			metadata[key] = value.(string)
		}
	}
	if !maps.Equal(metadata, d.metadata) || !maps.Equal(info.Alarms, d.operators) {
		t.Errorf("%s was declared with %v, and an operator has set %v: %s", d.stream, d.metadata, d.operators, answer.Raw)
	}
	delete(info.Config, "metadata")
	return info.Config
}

func (d *declaration) read() *servertest.Answer {
	if d.isConsumer {
		return d.r.Ask(d.r.App, "CONSUMER.INFO."+d.stream+".c", nil)
	}
	return d.r.Ask(d.r.App, "STREAM.INFO."+d.stream, nil)
}

// isAtRest checks that the configuration reads as at first, also after further declarations.
func (d *declaration) isAtRest(first document) {
	d.r.T.Helper()
	for _, answer := range []*servertest.Answer{d.read(), d.declare("create"), d.declare("update"), d.read()} {
		if got := d.check(answer); !reflect.DeepEqual(got, first) {
			d.r.T.Errorf("%s has\n%v\nand had\n%v", d.stream, got, first)
		}
	}
}

// draw gives each key one of its values, or leaves it out.
func draw(random *rand.Rand, into map[string]string, choices ...[]string) map[string]string {
	for _, keyAndValues := range choices {
		delete(into, keyAndValues[0])
		if i := random.IntN(len(keyAndValues)); i > 0 {
			into[keyAndValues[0]] = keyAndValues[i]
		}
	}
	return into
}

var drawnAlarms = [][]string{{"weir.max_wait", "5m", "1d", "2d12h", ""}, {"weir.may_skip", "true", "false", ""}}

func drawDeclarations(r *servertest.APICluster, random *rand.Rand, name string) []*declaration {
	pick := func(from ...any) any { return from[random.IntN(len(from))] }
	stream := &declaration{r: r, stream: name, metadata: map[string]string{}, fields: document{
		"name": name, "subjects": []string{name + ".*"}, "max_msgs": 3, "num_replicas": pick(1, 3),
		"storage": pick("file", "memory"), "retention": pick("limits", "interest", "workqueue"),
	}}
	worker := &declaration{r: r, stream: name, isConsumer: true, metadata: map[string]string{}, fields: document{
		"durable_name": "c", "ack_policy": "explicit", "max_deliver": pick(-1, 1, 3),
	}}
	switch random.IntN(4) {
	case 0:
		worker.metadata["weir.order_by"] = "subject:2"
	case 1:
		draw(random, worker.metadata, []string{"weir.retry_after", "1s, 1d", "2d"}, []string{"weir.ack_wait_after_disconnect", "1d", "0s"},
			[]string{"weir.fair_by", "subject:2"}, []string{"weir.rate", "600/s"})
	}
	worker.hasStatus = len(worker.metadata) > 0
	both := []*declaration{stream, worker}
	for _, d := range both {
		draw(random, d.metadata, []string{"team", "1d", ""})
		if random.IntN(4) > 0 {
			draw(random, d.metadata, drawnAlarms...)
		}
	}
	return both
}

// useAndLose lets the stream's limit delete messages, and fails one of the others.
func useAndLose(r *servertest.APICluster, stream string) {
	for i := range 8 {
		r.Publish(fmt.Sprint(stream, ".", i), 1)
	}
	c, err := r.JS.Consumer(r.Ctx, stream, "c")
	if err != nil {
		r.T.Fatal(err)
	}
	for i, answer := range []func(jetstream.Msg) error{jetstream.Msg.Ack, jetstream.Msg.Nak} {
		if err := answer(fetch(r, c, 1)[0]); err != nil {
			r.T.Fatal(i, err)
		}
	}
}

// TestProgramsReadWhatTheyDeclared plays a reconciler, such as Terraform, with random streams and
// consumers. Losses, operators, restarts and its own declarations must not show as a difference.
func TestProgramsReadWhatTheyDeclared(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r, random := servertest.StartAPICluster(t, 3), rand.New(rand.NewPCG(1, 2))
		firsts := map[*declaration]document{}
		for i := range 30 {
			name := fmt.Sprint("S", i)
			both := drawDeclarations(r, random, name)
			for _, d := range both {
				firsts[d] = d.check(d.declare("create"))
			}
			useAndLose(r, name)
			for _, d := range both {
				d.isAtRest(firsts[d])
				if set := draw(random, map[string]string{}, []string{"weir.max_wait", "26h"}, []string{"weir.may_skip", "true"}); len(set) > 0 {
					d.operators = set
					d.check(d.send("update", document{"set_alarms": set}))
					d.isAtRest(firsts[d])
				}
				before := maps.Clone(d.metadata)
				draw(random, d.metadata, drawnAlarms...)
				for key := range before {
					if _, stays := d.metadata[key]; !stays { // only an empty value removes an option
						d.metadata[key] = ""
					}
				}
				differs := before["weir.max_wait"] != d.metadata["weir.max_wait"] || before["weir.may_skip"] != d.metadata["weir.may_skip"]
				if answer := d.declare("create"); differs != (answer.Error != nil) {
					t.Errorf("%s has %v, and a create with %v gets %s", name, before, d.metadata, answer.Raw)
				}
				d.check(d.declare("update"))
				d.isAtRest(firsts[d])
			}
		}
		r.Shutdown()
		r.StartAll()
		r.ConnectAll(t)
		for d, first := range firsts {
			r.Until(d.stream+" is online again", func() bool { return d.read().Error == nil })
			d.isAtRest(first)
		}
	})
}

// addAlarms adds a stream and a consumer whose alarms come from an application and an operator.
func addAlarms(r *servertest.APICluster) {
	for _, d := range withAlarms(r) {
		d.declare("create")
		d.check(d.send("update", document{"set_alarms": d.operators}))
	}
}

func withAlarms(r *servertest.APICluster) []*declaration {
	const name = "UPGRADEALARMS"
	declared, set := map[string]string{"weir.max_wait": "1d", "weir.may_skip": "false"}, map[string]string{"weir.may_skip": "true"}
	return []*declaration{
		{r: r, stream: name, metadata: declared, operators: set, fields: document{"name": name, "num_replicas": len(r.Servers)}},
		{r: r, stream: name, metadata: declared, operators: set, fields: document{"durable_name": "c", "ack_policy": "explicit"}, isConsumer: true},
	}
}

// checkAlarms checks what addAlarms has added.
func checkAlarms(r *servertest.APICluster) {
	for _, d := range withAlarms(r) {
		r.Until("the stream with alarms is online", func() bool { return d.read().Error == nil })
		d.isAtRest(d.check(d.read()))
	}
}

func TestAlarmsOutlastABackup(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		addAlarms(r)
		// Only format 8 stores days in an option.
		r.Must(r.App, "CONSUMER.CREATE.UPGRADEALARMS.days",
			`{"stream_name":"UPGRADEALARMS","config":{"durable_name":"days","ack_policy":"explicit","metadata":{"weir.retry_after":"1d"}}}`)
		b := backup(r, r.App, "UPGRADEALARMS")
		// Other servers store this configuration as it is.
		if got := api.ClientMetadata(b.Config.Metadata); b.Config.Alarms != nil || !maps.Equal(got, withAlarms(r)[0].metadata) {
			t.Errorf("the backup has the metadata %v and the alarms %v", got, b.Config.Alarms)
		}
		r.Must(r.App, "STREAM.DELETE.UPGRADEALARMS", nil)
		if answer := restore(r, r.App, b); answer.Error != nil {
			t.Fatalf("%s", answer.Raw)
		}
		checkAlarms(r)
		for _, d := range withAlarms(r) { // the keys are still the application's, and not inherited
			d.metadata = map[string]string{"weir.max_wait": "5m"}
			if answer := d.declare("create"); answer.Error == nil {
				t.Errorf("a create with another value gets %s", answer.Raw)
			}
		}
	})
}

func TestOnlyOperatorsRequestsSetAlarms(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		addAlarms(r)
		for _, d := range withAlarms(r) {
			for _, wrong := range []document{{"weir.max_wait": "1w"}, {"weir.order_by": "subject"}} {
				if answer := d.send("update", document{"set_alarms": wrong}); answer.Error == nil {
					t.Errorf("%v is accepted", wrong)
				}
			}
			d.fields["weir_alarms"] = api.Alarms{Set: map[string]string{"weir.max_wait": "1m"}}
			d.check(d.declare("update"))
		}
		r.Refused(r.App, "STREAM.UPDATE.UPGRADEALARMS", `{"name":"UPGRADEALARMS","set_alarms":{"weir.may_skip":""}}`, 10025)
		r.Refused(r.App, "STREAM.UPDATE.NONE", `{"set_alarms":{"weir.may_skip":""}}`, 10059)
		r.Refused(r.App, "CONSUMER.CREATE.UPGRADEALARMS.none", `{"stream_name":"UPGRADEALARMS","set_alarms":{"weir.may_skip":""}}`, 10014)
	})
}
