package endtoend

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// withTenants makes the third token the tenant, as in JOBS.now.acme and JOBS.later.acme.nightly.
func withTenants(c *api.StreamConfig) { c.Metadata = map[string]string{"weir.tenant_by": "subject:3"} }

// message returns a message for a subject below JOBS, with headers such as "a=1;b=2".
func message(subject, headers string) *nats.Msg {
	m := nats.NewMsg("JOBS." + subject)
	for h := range strings.SplitSeq(headers, ";") {
		name, value, _ := strings.Cut(h, "=")
		m.Header.Set(name, value)
	}
	return m
}

func TestNoHeaderReachesAnotherTenant(t *testing.T) {
	const (
		refused = 60020
		hourly  = "Nats-Schedule=@hourly;Nats-Schedule-Target="
		expects = "Nats-Expected-Last-Subject-Sequence=0;Nats-Expected-Last-Subject-Sequence-Subject="
		ends    = "Nats-Schedule-Next=purge;Nats-Scheduler="
	)
	virtualtest.Run(t, func(t *testing.T) {
		q := startScheduling(t, withTenants, func(c *api.StreamConfig) { c.AllowAtomic = true })
		q.add("now.victim*2")
		q.add("later.victim.nightly", "Nats-Schedule=@daily", "Nats-Schedule-Target=JOBS.now.victim")
		for _, c := range []struct {
			subject, headers string
			want             int
		}{
			{"now.evil", "Nats-Rollup=all", refused},
			{"now.evil", "Nats-Rollup=ALL", refused},
			{"now.evil", "Nats-Rollup=all;Nats-Batch-Id=b;Nats-Batch-Sequence=1;Nats-Batch-Commit=1", refused},
			{"now.*", "Nats-Rollup=sub", refused},
			{">", "Nats-Rollup=sub", refused},
			{"later.evil.x", hourly + "JOBS.now.victim", refused},
			{"later.evil.x", hourly + "JOBS.now", refused},
			{"later", hourly + "JOBS.now.victim", refused},
			{"later.evil.x", hourly + "JOBS.now.evil;Nats-Schedule-Source=JOBS.now.victim", refused},
			{"now.evil", ends + "JOBS.later.victim.nightly", refused},
			{"now.evil", expects + "JOBS.now.victim", refused},
			{"now.evil", expects + "JOBS.now.*", refused},
			{"now.evil", "Nats-Expected-Last-Msg-Id=x", refused},

			{"now.own", expects + "JOBS.*.own.>", 0},
			{"now.own", "Nats-Rollup=sub", 0},
			{"later.own.x", hourly + "JOBS.now.own;Nats-Schedule-Source=JOBS.last.own", 0},
			{"now.own", ends + "JOBS.later.own.x", 0},
		} {
			if code := q.publishCode(message(c.subject, c.headers)); code != c.want {
				t.Errorf("%s with %s gets the code %d, want %d", c.subject, c.headers, code, c.want)
			}
		}
		q.holds(5)
		if a := q.Update("JOBS", func(c *api.StreamConfig) { c.Metadata["weir.tenant_by"] = "header:Tenant" }); a.Code() != 10052 {
			t.Errorf("a header is the tenant: %s", a.Raw)
		}
	})
}

func TestEachTenantHasItsOwnMessageIDs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startScheduling(t)
		publish := func(subject, id string, isDuplicate bool) {
			t.Helper()
			ack, err := q.JS.Publish(q.Ctx, "JOBS."+subject, nil, jetstream.WithMsgID(id))
			if err != nil || ack.Duplicate != isDuplicate {
				t.Fatalf("%s with the id %s: %+v, %v", subject, id, ack, err)
			}
		}
		publish("now.a", "before", false)
		publish("now.b", "before", true)
		q.Update("JOBS", withTenants)
		publish("now.a", "before", true)
		publish("now.a", "1", false)
		publish("now.b", "1", false)
		publish("later.a.x", "1", true)
		restartOfAll.happen(q)
		publish("now.b", "1", true)
		publish("now.c", "1", false)
		restoredBackup.happen(q)
		publish("now.c", "1", true)
	})
}

// The other streams have no tenants, so they would take the second job for a duplicate.
func TestOtherStreamsGetTheJobsOfTenantsWithEqualIDs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t, func(c *api.StreamConfig) {
			c.RePublish = &api.RePublish{Source: "JOBS.>", Destination: "audit.>"}
		})
		others := []jetstream.StreamConfig{
			{Name: "SOURCE", Sources: []*jetstream.StreamSource{{Name: "JOBS"}}},
			{Name: "AUDIT", Subjects: []string{"audit.>"}},
			{Name: "MIRROR", Mirror: &jetstream.StreamSource{Name: "JOBS"}},
			{Name: "BEHIND", Sources: []*jetstream.StreamSource{{Name: "MIRROR"}}},
		}
		for _, other := range others {
			other.Duplicates = 2 * time.Minute
			if _, err := q.JS.CreateStream(q.Ctx, other); err != nil {
				t.Fatal(err)
			}
		}
		q.add("now.a", "Nats-Msg-Id=before")
		time.Sleep(5 * time.Second)
		q.Update("JOBS", withTenants)
		q.add("now.a", "Nats-Msg-Id=1")
		q.add("now.b", "Nats-Msg-Id=1")
		time.Sleep(5 * time.Second)
		for _, other := range others {
			s, err := q.JS.Stream(q.Ctx, other.Name)
			if err != nil {
				t.Fatal(err)
			}
			for i, want := range [][2]string{{"Nats-Msg-Id", "before"}, {"Weir-Msg-Id", "1"}, {"Weir-Msg-Id", "1"}} {
				if m, err := s.GetMsg(q.Ctx, uint64(i+1)); err != nil || m.Header.Get(want[0]) != want[1] {
					t.Errorf("message %d of %s is %+v, want the header %v: %v", i+1, other.Name, m, want, err)
				}
			}
		}
	})
}

// A source may read a message long after it was stored.
func TestSourceGetsTheJobsOfTenantsAfterTheOptionIsRemoved(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startScheduling(t, withTenants)
		q.add("now.a", "Nats-Msg-Id=1")
		q.add("now.b", "Nats-Msg-Id=1")
		q.Update("JOBS", func(c *api.StreamConfig) { c.Metadata["weir.tenant_by"] = "" })
		q.add("now.a", "Nats-Msg-Id=after")
		q.Update("JOBS", func(c *api.StreamConfig) { c.Description = "changed again" })
		restartOfAll.happen(q)
		s, err := q.JS.CreateStream(q.Ctx, jetstream.StreamConfig{
			Name: "SOURCE", Sources: []*jetstream.StreamSource{{Name: "JOBS"}}, Duplicates: 2 * time.Minute,
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		for i, want := range [][2]string{{"Weir-Msg-Id", "1"}, {"Weir-Msg-Id", "1"}, {"Nats-Msg-Id", "after"}} {
			if m, err := s.GetMsg(q.Ctx, uint64(i+1)); err != nil || m.Header.Get(want[0]) != want[1] {
				t.Errorf("message %d is %+v, want the header %v: %v", i+1, m, want, err)
			}
		}
	})
}

func TestSchedulesFromBeforeTenantsKeepRunning(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startScheduling(t)
		q.schedule("nightly", "@every 10s")
		if a := q.Update("JOBS", withTenants); a.Error != nil {
			t.Fatalf("%s", a.Raw)
		}
		time.Sleep(25 * time.Second)
		q.worker("w", 0).takeAll("a2 a3")
	})
}
