package compatibility

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"testing"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// Configurations whose options /varz shows.
var shownOptions = map[string]procs.Spec{
	"links": {Nodes: 1, Core: true, Extra: `
		client_advertise: "example.com:4333"
		max_connections: 1000, max_subscriptions: 1001, max_control_line: 8K, max_connect_line: 100K, max_payload: 2MB, max_pending: 128MB
		ping_interval: "7s", ping_max: 3, write_deadline: "7s", write_timeout: retry
		server_tags: [ a, "az:1" ], server_metadata: { a: b }, feature_flags: { js_ack_fc_v2: true }
		accounts { SYS { users [ {user: s, password: s} ] }, A { users [ {user: a, password: b} ] } }
		system_account: SYS, no_auth_user: a, authorization { timeout: 7 }
		cluster { name: c, listen: "127.0.0.1:-1", authorization { user: u, password: p, timeout: 3 }, write_deadline: "3s", write_timeout: close }
		gateway { name: c, listen: "127.0.0.1:-1", advertise: "example.com:6333", authorization { user: u, password: p, timeout: 3 }
			connect_retries: 3, reject_unknown_cluster: true, write_deadline: "3s", write_timeout: close }
		leafnodes { listen: "127.0.0.1:-1", authorization { user: u, password: p, timeout: 3 }, write_deadline: "3s", write_timeout: close }
		websocket { listen: "127.0.0.1:-1", no_tls: true, advertise: "example.com:6333", no_auth_user: a, same_origin: true
			allowed_origins: "https://example.com", handshake_timeout: "3s", compression: true }`},
	"JetStream": {
		Nodes: 1, JetStream: `max_mem: 1G, max_file: 2G, domain: hub, unique_tag: "az:", sync_interval: "10s", strict: true, limits {
			max_ack_pending: 5, max_ha_assets: 7, max_request_batch: 8, default_max_consumers: 9, duplicate_window: "1m"
			batch { max_inflight_per_stream: 9, max_inflight_total: 10, max_msgs: 11, timeout: "5s" } }`,
		Extra: `mqtt { listen: "127.0.0.1:-1", ack_wait: "7s", js_api_timeout: "6s", max_ack_pending: 1000, stream_replicas: 1
			reject_qos2_publish: true, downgrade_qos2_subscribe: true, consumer_inactive_threshold: "8s", consumer_memory_storage: true }`,
	},
}

// ofEachServer matches the fields of /varz that differ between any two servers, or between Weir and
// nats-server.
var ofEachServer = regexp.MustCompile(`^(server_id|start|now|uptime|mem|cpu|cores|gomaxprocs|gomemlimit|go|git_commit|weir_version|config_.*|` +
	`key_algorithms|http_req_stats\./healthz|subscriptions|in_.*|out_.*|slow_.*|stale_.*|connections|total_connections|.*_urls|host|port|http_port|cluster\.(cluster_port|pool_size|tls_timeout)|` +
	`(gateway|leaf|websocket|mqtt)\.(port|tls_timeout)|jetstream\.(stats|meta).*|jetstream\.config\.(store_dir|sync_always|compress_ok))$`)

// TestVarzLikeNatsServer wants /varz to show the same options of both servers.
func TestVarzLikeNatsServer(t *testing.T) {
	natsServer := trial.Need(t, procs.NatsServer)
	for name, spec := range shownOptions {
		t.Run(name, func(t *testing.T) {
			ctx := trial.Context(t)
			var shown [2]map[string]string
			for i, program := range []string{trial.Weir, natsServer} {
				spec.Bin, spec.Dir = program, t.TempDir()
				var doc map[string]any
				if err := trial.StartSpec(ctx, t, spec).Nodes[0].Get(ctx, "/varz", &doc); err != nil {
					t.Fatal(err)
				}
				shown[i] = map[string]string{}
				flatten(shown[i], "", doc)
			}
			all := maps.Clone(shown[0])
			maps.Copy(all, shown[1])
			for _, field := range slices.Sorted(maps.Keys(all)) {
				if ours, theirs := shown[0][field], shown[1][field]; ours != theirs && !ofEachServer.MatchString(field) {
					t.Errorf("%s: %q, of nats-server %q", field, ours, theirs)
				}
			}
		})
	}
}

// flatten adds the fields of a document to all, each under its dotted path.
func flatten(all map[string]string, prefix string, doc map[string]any) {
	for k, v := range doc {
		if block, ok := v.(map[string]any); ok {
			flatten(all, prefix+k+".", block)
		} else {
			all[prefix+k] = fmt.Sprint(v)
		}
	}
}
