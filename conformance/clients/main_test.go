// Package clients runs programs that use the official NATS clients against Weir and against
// nats-server, and expects the same output from both runs.
//
// Each directory has one client, or a framework with a client in it. Its file run, called with
// "parts", prints the names of the parts that it has. With a part and the addresses of servers it
// prints a line for each step. It ends with status 77 if its tools are missing. REPLICAS is the
// number of replicas of its streams. Two parts have further inputs:
//
//   - logins: LOGINS is a directory with keys and certificates, URL_* has the address of each
//     server, and WEB_* that for WebSocket if it has one (logins_test.go)
//   - failover: a line "please WHAT SERVER" asks for a server to be killed, started, or sent into
//     lame duck mode, and "please restart all" for a restart of all servers. An empty line on the
//     program's input confirms that the request was carried out.
//
// A file PART.want holds the expected output. Such a part runs only against Weir. So does the part
// "steady", which "parts" does not name (steady_test.go).
package clients

import (
	"testing"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

func TestMain(m *testing.M) { trial.Main(m) }

// servers are the programs that are compared, by name.
func servers(t *testing.T) map[string]string {
	t.Helper()
	return map[string]string{"nats-server": trial.Need(t, procs.NatsServer), "weir": trial.Weir}
}
