package server_test

import (
	"strings"
	"testing"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// Each of these keys can be changed on its own by a reload. The log names the key, unless the key
// has no effect.
func TestReloadAccepts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		clustered, alone := servertest.StartReloaded(t, "cluster { listen: \"127.0.0.1:-1\", name: c }"), servertest.StartReloaded(t, "jetstream: enabled")
		for _, c := range []struct{ text, logged string }{
			{`debug: true`, "debug = true"},
			{`trace: true`, "trace = true"},
			{`trace_headers: true`, "trace_headers = true"},
			{`max_traced_msg_len: 10`, "max_traced_msg_len = 10"},
			{`logtime: false`, "logtime = false"},
			{`logtime_utc: true`, "logtime_utc = true"},
			{`logfile: "x.log"`, "log_file = x.log"},
			{`pidfile: "x.pid"`, "pid_file = x.pid"},
			{`ports_file_dir: x`, "ports_file_dir = x"},
			{`prof_block_rate: 1`, "prof_block_rate = 1"},
			{`client_advertise: "h:1"`, "client_advertise = h:1"},
			{`max_connections: 10`, "max_connections = 10"},
			{`max_payload: 10`, "max_payload = 10"},
			{`max_control_line: 1000`, "max_control_line = 1000"},
			{`ping_interval: "1m"`, "ping_interval = 1m0s"},
			{`ping_max: 3`, "ping_max = 3"},
			{`tcp_keep_alive: true`, "tcp_keep_alive = true"},
			{`write_deadline: "1s"`, "write_deadline = 1s"},
			{`write_timeout: retry`, "write_timeout = retry"},
			{`no_fast_producer_stall: true`, "no_fast_producer_stall = true"},
			{`connect_error_reports: 1, reconnect_error_reports: 1`, ""},
			{`server_metadata: { a: b }`, "metadata"},
			// The next case removes the proxies again.
			{`proxies { trusted: [ {key: AAEO54NMTVF6HMRWPFJTNP4YDODXONDKF4V2WWYEPX5YXSQ22ZP3TFNA} ] }`, "proxies"},
			{`authorization { user: a, password: p, timeout: 3 }`, "authorization username = a"},
			{`no_auth_user: a, authorization { users: [ {user: a, password: p} ] }`, "authorization users"},
			{`ocsp_cache: false`, "ocsp_cache"},
			{`cluster { listen: "127.0.0.1:-1", name: c, no_advertise: true }`, "no_advertise = true"},
			{`cluster { listen: "127.0.0.1:-1", name: c, connect_retries: 3 }`, "cluster connect_retries = 3"},
			{`cluster { listen: "127.0.0.1:-1", name: c, pool_size: 5, compression: s2_fast, accounts: [], ping_interval: "1m" }`, ""},
			{`cluster { listen: "127.0.0.1:-1", name: c, permissions: { import: a } }`, "cluster permissions"},
			{`cluster { listen: "127.0.0.1:-1", name: c, write_deadline: "1s", write_timeout: close }`, "cluster write_timeout = true"},
			{`jetstream { max_mem: 1MB }`, "jetstream max_memory_store = 1048576"},
			{`jetstream { limits { max_ack_pending: 5 } }`, "jetstream limits max_ack_pending = 5"},
		} {
			r, text := clustered, "cluster { listen: \"127.0.0.1:-1\", name: c }\n"+c.text
			if strings.HasPrefix(c.text, "jetstream") {
				r, text = alone, c.text
			}
			before := r.Log.Count("INF Reloaded server configuration")
			r.MustChange(text)
			if r.Log.Count("INF Reloaded server configuration") != before+1 || c.logged != "" && !strings.Contains(r.Log.All(), "INF Reloaded: "+c.logged) {
				t.Errorf("%s: not logged as %s", c.text, c.logged)
			}
		}
	})
}
