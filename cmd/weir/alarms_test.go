package main

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// declarer declares the stream S or its consumer c, and returns the options that it reads back.
type declarer func(onlyCreates bool, options ...string) (map[string]string, error)

func (o operator) declareStream(onlyCreates bool, options ...string) (map[string]string, error) {
	declare := o.JS.UpdateStream
	if onlyCreates {
		declare = o.JS.CreateStream
	}
	s, err := declare(o.Ctx, streamConfig{Name: "S", Subjects: []string{"S.>"}, MaxMsgs: 1, Metadata: metadata(options...)})
	if err != nil {
		return nil, err
	}
	return s.CachedInfo().Config.Metadata, nil
}

func (o operator) declareConsumer(onlyCreates bool, options ...string) (map[string]string, error) {
	declare := o.JS.UpdateConsumer
	if onlyCreates {
		declare = o.JS.CreateConsumer
	}
	c, err := declare(o.Ctx, "S", consumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy, Metadata: metadata(options...)})
	if err != nil {
		return nil, err
	}
	return c.CachedInfo().Config.Metadata, nil
}

// An operator has set weir.may_skip while it was still stored in the metadata, and the application
// has declared weir.max_wait. Both must stay in force.
func TestAlarmsThroughTheUpgrade(t *testing.T) {
	for _, names := range []string{"S", "S c"} {
		virtualtest.Case(t, names, func(t *testing.T) {
			o := startFromFormat7(t)
			app, declare := operator{o.APICluster, t, "app"}, declarer(o.declareStream)
			if names != "S" {
				declare = o.declareConsumer
			}
			const create, update, day = true, false, "weir.max_wait=1d"
			want := func(onlyCreates bool, declared, stored string) {
				t.Helper()
				got, err := declare(onlyCreates, strings.Fields(declared)...)
				maps.DeleteFunc(got, func(key, _ string) bool { return strings.HasPrefix(key, "_nats.") })
				if (err != nil) != (stored == "refused") || err == nil && !maps.Equal(got, metadata(strings.Fields(stored)...)) {
					t.Errorf("%q gives %v and %v, want %q", declared, got, err, stored)
				}
			}
			inForce := func(flags, maxWait, maySkip string) {
				t.Helper()
				app.want("alarms "+names+" "+flags, 0, fmt.Sprintf("weir.max_wait %s weir.may_skip %s", maxWait, maySkip))
			}
			const former = "weir.max_wait=24h weir.may_skip=true"
			inForce("", "24h", "true")
			want(create, day, former)
			want(create, "weir.max_wait=5m", former)
			want(update, day, day)
			inForce("", "1d", "true")
			if n := o.Logged("has removed weir.may_skip"); n != 1 {
				t.Errorf("the log names the inherited key %d times", n)
			}
			want(update, "", day)
			want(update, "weir.max_wait=", "weir.max_wait=")
			inForce("", "not set", "true")
			want(update, "weir.may_skip=false", "weir.may_skip=false")
			inForce("", "not set", "false")
			want(create, "weir.may_skip=true", "refused")

			inForce("--may-skip --max-wait 2h", "2h", "true")
			want(create, "weir.may_skip=false", "weir.may_skip=false")
			inForce("--reset", "not set", "false")
			want(update, "weir.may_skip=", "weir.may_skip=")
			inForce("", "not set", "not set")
		})
	}
}

// An application has declared weir.may_skip before format 8. A reset must not keep it from
// starting.
func TestResetAfterTheUpgrade(t *testing.T) {
	for after, updates := range map[string]bool{"true": true, "not set": false} {
		virtualtest.Case(t, after, func(t *testing.T) {
			o := startFromFormat7(t)
			app := operator{o.APICluster, t, "app"}
			declareBoth := func(onlyCreates bool) {
				t.Helper()
				for _, declare := range []declarer{o.declareStream, o.declareConsumer} {
					if _, err := declare(onlyCreates, "weir.may_skip=true"); err != nil {
						t.Fatal(err)
					}
				}
			}
			declareBoth(!updates)
			app.want("alarms S --reset", 0, "may_skip "+after)
			app.want("alarms S c --reset", 0, "may_skip "+after)
			declareBoth(true)
		})
	}
}

func TestInheritedAlarmSilencesLossesUntilReset(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startFromFormat7(t)
		app := operator{o.APICluster, t, "app"}
		app.want("alarms S c --reset", 0, "may_skip not set")
		if _, err := o.declareStream(false); err != nil {
			t.Fatal(err)
		}
		o.Publish("S.a", 5)
		time.Sleep(20 * time.Second)
		o.want("status", 0, "!has lost")
		app.want("alarms S --reset", 0, "may_skip not set")
		time.Sleep(20 * time.Second)
		o.want("status", 1, "has lost 4 messages")
	})
}

func TestAlarmsAreRestoredFromTheBucket(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startSite(t, t.TempDir(), "every: 24h")
		s.create("S")
		s.publish("S", 1, "saved")
		s.must("STREAM.UPDATE.S", `{"set_alarms":{"weir.may_skip":"true"}}`)
		s.saveNow()
		s.must("STREAM.DELETE.S", "")
		s.restore("S", 0)
		var info api.StreamInfo
		if !s.ask("STREAM.INFO.S", "", &info) || info.Alarms["weir.may_skip"] != "true" || api.ClientMetadata(info.Config.Metadata) != nil {
			t.Errorf("the stream has the alarms %v and the metadata %v", info.Alarms, info.Config.Metadata)
		}
	})
}
