package manual

// The walks of this file follow the shop of the path: the stream ORDERS, the declared queue, and
// the programs app and billing in Go. conformance/jobs runs those in TypeScript.

const buildShop = `go build -C $MANUAL/../jobs -o $PWD/app ../docs/examples/app.go ../docs/examples/business.go
go build -C $MANUAL/../jobs -o $PWD/billing ../docs/examples/billing.go
`

// devShop is what a reader has after application.md.
const devShop = dev + buildShop + `./app &
until grep -q '^invoice: ' said; do sleep 0.1; done
`

// pathServers starts the cluster of clustering.md. Each server also reads more.conf, and writes
// its process id to HOST.pid.
const pathServers = `touch more.conf
printf '%s_PASSWORD="secret"\n' APP ADMIN ROUTE > passwords.conf
export APP_PASSWORD=secret ADMIN_PASSWORD=secret
for i in 1 2 3; do
	sed -n "/^server_name: n1/,/^system_account/{s/: n1/: n$i/;p}" $MANUAL/clustering.md > host$i.conf
	echo "pidfile: host$i.pid, include more.conf" >> host$i.conf
	serve host$i host$i.conf
done
well host1 host2 host3
`

// logIn gives a shell the variables of clustering.md.
const logIn = `eval "$(grep '^export NATS_' $MANUAL/clustering.md)"`

// startShop starts both programs against the cluster.
const startShop = buildShop + "(" + logIn + `; exec ./app) &
until grep -q '^invoice: ' said; do sleep 0.1; done
(` + logIn + "; exec ./billing) &\n"

// readersCluster has the servers, the two contexts and the stream of clustering.md.
const readersCluster = pathServers + "grep -E '^    nats (context|stream|consumer) ' $MANUAL/clustering.md | sh -e\n"

// invoiced defines a function that waits until the shop has made the invoice for an order.
const invoiced = "invoiced() { until grep -q \"^made the invoice for order $1$\" said; do sleep 0.1; done; }\n"

// readersShop is what a reader has after clustering.md.
const readersShop = readersCluster + startShop + invoiced + `grep '^    nats pub ' $MANUAL/clustering.md | sh -e
invoiced 1
`

var threeHosts = []string{"host1", "host2", "host3"}

var pathWalks = []walk{
	{
		page: "docs/application.md", skip: "^go ", // conformance/jobs builds both programs as the page says
		before: devShop, after: "weir jobs\n", answers: []string{"sent to ada@example.com", "Total:42", "shop"},
	},
	{
		page: "docs/jobs.md", before: devShop,
		names: []string{"weir jobs cancel", "echo y | weir jobs cancel", "weir jobs remove", "echo y | weir jobs remove"},
		then: map[string]string{
			"nats pub queue.shop.jobs.acme.email.order-8": `until weir jobs list shop --state retrying | grep -q order-7; do sleep 0.1; done
until weir jobs list shop --state dead | grep -q order-8; do sleep 0.1; done
`,
			"weir jobs retry shop --state": `until [ $(grep -c 'order-8 has failed' said) = 2 ]; do sleep 0.1; done
until weir jobs list shop --state dead | grep -q order-8; do sleep 0.1; done
`,
		},
		after:   "weir jobs list shop > left\ngrep delayed left\nfails grep order- left\n",
		answers: []string{"nobody is no address", "unreadable payload"},
	},
	{
		page: "docs/processing.md", section: "From an order to a job",
		before: devShop + invoiced + "./billing &\n", after: "invoiced 1\ninvoiced 2\n",
	},
	{page: "docs/planning.md", inline: true, before: dev, after: "nats stream info ORDERS\n"},
	{
		page: "docs/clustering.md", hosts: []string{"host1", "host2", "host3", "host4"}, inline: true,
		files:  map[string]string{"#!/bin/sh": "replace.sh"}, // package healing runs the script
		before: pathServers + fourthServer + invoiced,
		names:  []string{"nats server", "nats --context admin server", "SERVER", "n2"},
		then:   map[string]string{"nats consumer add": startShop, "nats pub": "invoiced 1\n"},
		skip:   "peer-remove|^weir -c", // the servers run already, and the fourth is removed at the end
		after:  "nats stream info QUEUE_shop | grep 'Replicas: 3'\nnats --context admin server cluster peer-remove n4 --force\n",
	},
	{
		page: "docs/configuration.md", hosts: threeHosts, files: map[string]string{"max_payload": "line"},
		before: readersShop + "cat line > more.conf\ncp host1.conf weir.conf\n",
		names:  []string{"weir --signal reload=PID", "for i in 1 2 3; do weir --signal reload=host$i.pid; done"},
		after: `for i in 1 2 3; do until grep Reloaded host$i.log; do sleep 0.1; done; done
head -c 2000000 /dev/zero | nats pub orders.eu --jetstream --force-stdin
invoiced 2
`,
	},
	{
		page: "docs/monitoring.md", inline: true, tools: []string{"curl"}, hosts: threeHosts, before: readersShop,
		names: []string{
			"nats server", "nats --context admin server", "nats audit", "nats --context admin audit", "NAME", "n1", "KIND", "variables",
			"gather", "gather --output archive.zip --no-server-profiles", "ARCHIVE", "archive.zip",
		},
		skip:  " watch | events | top ", // these need a terminal
		after: "weir alarms ORDERS billing | grep 5m\n",
	},
	{
		page: "docs/backups.md", hosts: []string{"host1", "host2", "host3", "new1"},
		before: readersShop + `mkdir bucket
echo "backups { to: '$PWD/bucket' }" > more.conf
for i in 1 2 3; do weir --signal reload=host$i.pid; done
for i in 1 2 3; do until grep 'Backups go to' host$i.log; do sleep 0.1; done; done
cp host1.conf weir.conf
`,
		then: map[string]string{"weir backups now": `sed '/^cluster/,/^}/d; /^pidfile/d' host1.conf > new1.conf
echo "backups { to: '$PWD/bucket', read_only: true }" >> new1.conf
serve new1 new1.conf
`},
		after:   "nats --server nats://new1:4222 stream get ORDERS 1\nweir jobs list shop --server nats://new1:4222 | grep delayed\n",
		answers: []string{"ORDERS restored: 1 message", "QUEUE_shop restored", "DEAD_shop restored", "TRACKED_shop restored", "Stream Report"},
	},
	{
		// TestRollingUpgrade does the same with an earlier release.
		page: "docs/upgrading.md", inline: true, hosts: threeHosts, before: readersShop,
		names: []string{"ldm=PID", "ldm=host1.pid"},
		skip:  "^weir (status$|jobs$|alarms)", // these are only names
		then: map[string]string{"weir --signal": `wait $(cat host1.pid)
grep 'lame duck' host1.log
nats pub orders.eu 'two crates' --jetstream
invoiced 2
rm host1.log
serve host1 host1.conf
well host1 host2 host3
`},
		after: "nats pub orders.eu 'three boxes' --jetstream\ninvoiced 3\nweir jobs list shop | grep delayed\n",
	},
}
