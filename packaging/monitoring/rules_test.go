package monitoring

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/rulefmt"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/promql/promqltest"
)

// alertCases say for each alert when it fires and when it does not: series over two hours, with a
// value a minute.
var alertCases = map[string]struct{ fires, quiet string }{
	"WeirNodeUnhealthy": {
		`up{job="weir",instance="n1"} 1x60 0x60`,
		`up{job="weir",instance="n1"} 1x120
		 up{job="other",instance="x"} 0x120
		 weir_healthy{job="weir",instance="n1"} 1x40 0 0 0 1x77`,
	},
	"WeirNoMetaLeader": {
		`weir_raft_groups{job="weir",instance="n1",group="meta",state="leader"} 1x60 0x60
		 weir_raft_groups{job="weir",instance="n1",group="meta",state="no_leader"} 0x60 1x60`,
		`weir_raft_groups{job="weir",instance="n1",group="meta",state="leader"} 0x120
		 weir_raft_groups{job="weir",instance="n1",group="meta",state="no_leader"} 1x120
		 weir_raft_groups{job="weir",instance="n2",group="meta",state="follower"} 1x120`,
	},
	"WeirStreamWithoutLeader": {
		`weir_stream_has_leader{job="weir",instance="n1",account="A",stream="S"} 1x60 0x60
		 weir_stream_has_leader{job="weir",instance="n2",account="A",stream="S"} 1x60 0x60`,
		`weir_stream_has_leader{job="weir",instance="n1",account="A",stream="S"} 0x120
		 weir_stream_has_leader{job="weir",instance="n2",account="A",stream="S"} 1x120`,
	},
	"WeirNoServers":            {`up{job="weir",instance="n1"} 1x60 stale`, `up{job="weir",instance="n1"} 1x60 0x60`},
	"WeirServerOffline":        problemCase(`kind="server_offline"`, `kind="draining"`),
	"WeirLinkDown":             problemCase(`kind="link_down"`, `kind="route_failed"`),
	"WeirCriticalProblem":      problemCase(`kind="jetstream_waits",level="critical"`, `kind="clock_wrong",level="warning"`),
	"WeirProblem":              problemCase(`kind="clock_wrong",level="warning"`, `kind="backlog_grows",level="warning"`),
	"WeirMessagesLost":         problemCase(`kind="messages_lost"`, `kind="backlog_grows"`),
	"WeirMessagesDropped":      problemCase(`kind="messages_dropped",level="critical"`, `kind="messages_dropped",level="warning"`),
	"WeirMessagesLate":         problemCase(`kind="messages_late",level="critical"`, `kind="no_consumer",level="warning"`),
	"WeirClientsRefused":       problemCase(`kind="clients_refused"`, `kind="logins_refused"`),
	"WeirDataLost":             problemCase(`kind="stream_lost",level="critical"`, `kind="data_missing",level="warning"`),
	"WeirAccountFull":          problemCase(`kind="account_full"`, `kind="stream_nearly_full"`),
	"WeirPublishesRefused":     problemCase(`kind="publishes_refused",level="critical"`, `kind="publishes_refused",level="warning"`),
	"WeirOriginLost":           problemCase(`kind="origin_lost"`, `kind="link_down"`),
	"WeirDeadLettersNotStored": problemCase(`kind="letters_not_stored"`, `kind="messages_given_up"`),
	"WeirMessagesGivenUp":      problemCase(`kind="messages_given_up",level="critical"`, `kind="letters_not_stored"`),
	"WeirKeysBlocked":          problemCase(`kind="keys_blocked"`, `kind="consumer_stalled"`),
	"WeirBacklogGrows":         problemCase(`kind="backlog_grows"`, `kind="consumer_unused"`),
	"WeirMessagesWait": {
		`weir_stream_oldest_unprocessed_seconds{job="weir",instance="n1",account="A",stream="S"} 0+45x120
		 weir_problem{job="weir",instance="n1",account="A",stream="S",consumer="c",kind="too_many_tenants"} 1x120`,
		`weir_stream_oldest_unprocessed_seconds{job="weir",instance="n1",account="A",stream="STEADY"} 5000x120
		 weir_stream_oldest_unprocessed_seconds{job="weir",instance="n1",account="A",stream="REPLAYED"} 900000-600x120
		 weir_stream_oldest_unprocessed_seconds{job="weir",instance="n1",account="A",stream="KNOWN"} 0+60x120
		 weir_problem{job="weir",instance="n2",account="A",stream="KNOWN",consumer="c",kind="keys_blocked"} 1x120`,
	},
	"WeirCertificateExpires": {
		`weir_certificate_expiry_timestamp_seconds{job="weir",instance="n1",use="client",file="n1.pem",subject="CN=n1"} 608400x120
		 weir_certificate_lifetime_seconds{job="weir",instance="n1",use="client",file="n1.pem",subject="CN=n1"} 7776000x120`,
		`weir_certificate_expiry_timestamp_seconds{job="weir",instance="n1",use="client",file="n1.pem",subject="CN=n1"} 700000x120
		 weir_problem{job="weir",instance="n1",kind="certificate",level="warning"} 1x120
		 weir_certificate_expiry_timestamp_seconds{job="weir",instance="n1",use="mqtt",file="short.pem",subject="CN=six days"} 518400x120
		 weir_certificate_lifetime_seconds{job="weir",instance="n1",use="mqtt",file="short.pem",subject="CN=six days"} 518400x120`,
	},
	"WeirDamageOnDisk": {
		`weir_store_damaged_records_total{job="weir",instance="n1",part="messages"} 0x60 1x60`,
		`weir_store_damaged_records_total{job="weir",instance="n1",part="messages"} 4x120`,
	},
	"WeirDiskFilling": problemCase(`kind="storage_low"`, `kind="disk_full"`),
	"WeirDiskFull": {
		`weir_store_full{job="weir",instance="n1"} 0x60 1x60`,
		`weir_store_full{job="weir",instance="n1"} 0x120`,
	},
	"WeirReplicaMissing": {
		`weir_stream_replicas_unavailable{job="weir",instance="n1",account="A",stream="S"} 0x60 1x60`,
		`weir_stream_replicas_unavailable{job="weir",instance="n1",account="A",stream="S"} 0x60 1x10 0x50
		 weir_stream_replica_lag_entries{job="weir",instance="n1",account="A",stream="S"} 500x120`,
	},
	"WeirBackupsFail": {
		`weir_stream_unsaved_since_timestamp_seconds{job="weir",instance="n1",account="A",stream="S"} 60x120`,
		`weir_stream_unsaved_since_timestamp_seconds{job="weir",instance="n1",account="A",stream="S"} 0+60x120
		 weir_stream_unsaved_since_timestamp_seconds{job="weir",instance="n1",account="A",stream="T"} 0x120`,
	},
	"WeirDiskSlow": {
		`weir_raftlog_fsync_duration_seconds_bucket{job="weir",instance="n1",le="0.256"} 0x120
		 weir_raftlog_fsync_duration_seconds_bucket{job="weir",instance="n1",le="1.024"} 0+60x120
		 weir_raftlog_fsync_duration_seconds_bucket{job="weir",instance="n1",le="+Inf"} 0+60x120`,
		`weir_raftlog_fsync_duration_seconds_bucket{job="weir",instance="n1",le="0.256"} 0+60x120
		 weir_raftlog_fsync_duration_seconds_bucket{job="weir",instance="n1",le="1.024"} 0+60x120
		 weir_raftlog_fsync_duration_seconds_bucket{job="weir",instance="n1",le="+Inf"} 0+60x120`,
	},
	"WeirLeaderChanges": {
		`weir_raft_leader_changes_total{job="weir",instance="n1",group="meta"} 0+1x120`,
		`weir_raft_leader_changes_total{job="weir",instance="n1",group="meta"} 1x60 2x60
		 weir_raft_leader_changes_total{job="weir",instance="n1",group="stream"} 0+9x120`,
	},
	"WeirConsumersStuck": {
		`weir_stream_consumers{job="weir",instance="n1",account="A",stream="S",state="acks_full"} 0x60 2x60`,
		`weir_stream_consumers{job="weir",instance="n1",account="A",stream="S",state="no_client"} 0x60 1x9 0x50
		 weir_stream_consumers{job="weir",instance="n1",account="A",stream="S",state="paused"} 3x120`,
	},
	"WeirSlowClients": {
		`weir_slow_clients_total{job="weir",instance="n1"} 0x60 0+1x60`,
		`weir_slow_clients_total{job="weir",instance="n1"} 7x120`,
	},
}

// problemCase is the case of an alert about a problem with some labels, and not with others.
func problemCase(labels, other string) struct{ fires, quiet string } {
	const series = `weir_problem{job="weir",instance="n1",account="A",stream="S",`
	return struct{ fires, quiet string }{series + labels + "} _x60 1x60", series + other + "} 1x120"}
}

const (
	span = 2 * time.Hour
	step = time.Minute
)

func TestAlertsFireWhenTheyShould(t *testing.T) {
	groups, errs := rulefmt.ParseFile("weir.rules.yml", false, model.UTF8Validation, parser.NewParser(parser.Options{}), nil)
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	engine := promqltest.NewTestEngine(t, false, 0, promqltest.DefaultMaxSamplesPerQuery)
	tested := 0
	for _, rule := range groups.Groups[0].Rules {
		c, ok := alertCases[rule.Alert]
		if !ok {
			t.Errorf("no case for %s", rule.Alert)
			continue
		}
		tested++
		if longest := firing(t, engine, rule.Expr, c.fires); longest < time.Duration(rule.For) {
			t.Errorf("%s does not fire: it is true for %v, which must be %v", rule.Alert, longest, rule.For)
		}
		if longest := firing(t, engine, rule.Expr, c.quiet); longest >= max(time.Duration(rule.For), step) {
			t.Errorf("%s fires for no reason: it is true for %v", rule.Alert, longest)
		}
	}
	if tested != len(alertCases) {
		t.Errorf("%d alerts were tested, there are %d cases", tested, len(alertCases))
	}
}

// TestOneFaultIsOneAlert checks that each fault in a cluster of three servers with three streams
// fires exactly one alert, and not one per stream.
func TestOneFaultIsOneAlert(t *testing.T) {
	groups, errs := rulefmt.ParseFile("weir.rules.yml", false, model.UTF8Validation, parser.NewParser(parser.Options{}), nil)
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	engine := promqltest.NewTestEngine(t, false, 0, promqltest.DefaultMaxSamplesPerQuery)
	for _, c := range []struct{ servers, ofStream, want string }{
		{`up{job="weir",instance="n3"} 0x120`, `weir_stream_replicas_unavailable{job="weir",instance="n1",stream="%s"} 1x120`, "WeirNodeUnhealthy"},
		{`weir_problem{job="weir",instance="n1",kind="server_offline",level="warning",server="n3"} 1x120`, `weir_stream_replicas_unavailable{job="weir",instance="n1",stream="%s"} 1x120`, "WeirServerOffline"},
		{`up{job="weir",instance="n1"} 1x120`, `weir_stream_replicas_unavailable{job="weir",instance="n1",stream="%s"} 1x120`, "WeirReplicaMissing"},
		{`weir_raft_groups{job="weir",instance="n1",group="meta",state="leader"} 0x120`, `weir_stream_has_leader{job="weir",instance="n1",stream="%s"} 0x120`, "WeirNoMetaLeader"},
		{`weir_raft_groups{job="weir",instance="n1",group="meta",state="leader"} 1x120`, `weir_stream_has_leader{job="weir",instance="n1",stream="%s"} 0x120`, "WeirStreamWithoutLeader"},
	} {
		series := `up{job="weir",instance="n2"} 1x120` + "\n" + c.servers
		for _, stream := range []string{"A", "B", "C"} {
			series += "\n" + fmt.Sprintf(c.ofStream, stream)
		}
		store := promqltest.LoadedStorage(t, "load 1m\n"+series)
		var alerts []string
		for _, rule := range groups.Groups[0].Rules {
			query, err := engine.NewInstantQuery(t.Context(), store, nil, rule.Expr, time.Unix(0, 0).Add(span))
			if err != nil {
				t.Fatal(err)
			}
			result, err := query.Exec(t.Context()).Vector()
			if err != nil {
				t.Fatal(err)
			}
			alerts = append(alerts, slices.Repeat([]string{rule.Alert}, len(result))...)
			query.Close()
		}
		store.Close()
		if got := strings.Join(alerts, " "); got != c.want {
			t.Errorf("alerts: %s, want %s", got, c.want)
		}
	}
}

// firing is the longest time for which an expression has a result at each step.
func firing(t *testing.T, engine *promql.Engine, expr, series string) time.Duration {
	t.Helper()
	store := promqltest.LoadedStorage(t, "load 1m\n"+series)
	defer store.Close()
	query, err := engine.NewRangeQuery(context.Background(), store, nil, expr, time.Unix(0, 0), time.Unix(0, 0).Add(span), step)
	if err != nil {
		t.Fatalf("%s: %v", expr, err)
	}
	defer query.Close()
	result, err := query.Exec(context.Background()).Matrix()
	if err != nil {
		t.Fatalf("%s: %v", expr, err)
	}
	longest := time.Duration(0)
	for _, s := range result {
		run, last := time.Duration(0), int64(-1)
		for _, p := range s.Floats {
			run += step
			if last >= 0 && p.T != last+step.Milliseconds() {
				run = step
			}
			last, longest = p.T, max(longest, run)
		}
	}
	return longest
}

// ownNames returns the names of the server's weir_ metrics, which it finds in the source code.
func ownNames(t *testing.T) map[string]bool {
	names := make(map[string]bool)
	for _, file := range []string{"../../internal/monitoring/source/metrics.go", "../../internal/monitoring/metrics/jetstream.go", "../../internal/monitoring/metrics/documents.go"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range regexp.MustCompile(`"weir_\w+"`).FindAllString(string(text), -1) {
			names[strings.Trim(name, `"`)] = true
		}
	}
	return names
}
