package manual

import (
	"slices"

	"weir/conformance/internal/trial"
)

// dev starts a cluster in the background and stores a message.
const dev = `weir dev > dev.log 2>&1 &
until grep -q 'Weir is running' dev.log; do sleep 0.1; done
nats stream add ORDERS --subjects 'orders.>' --replicas 3 --defaults
nats pub orders.eu 'one pallet' --jetstream
nats consumer add ORDERS billing --pull --ack explicit --defaults
`

// production is the context that a reader has selected: no page may send its first commands there.
const production = "nats context save production --server nats://127.0.0.1:1 --select\n"

// firstOrder waits until a worker in the background has the message that dev stored.
const firstOrder = "until grep -q '^orders.eu: one pallet' said; do sleep 0.1; done\n"

// slowWorkers runs three copies of a command behind a backlog. A buffer of 100 messages holds more
// work than the ack wait of 4 s allows. Each customer's orders have to be done in order, and once.
func slowWorkers(command string) string {
	return `for i in 1 2 3; do ` + command + ` >> done & done
until grep -q '^orders.eu: one pallet' done; do sleep 0.1; done
nats consumer edit ORDERS shipping --wait 4s --force
for round in 1 2 3; do nats pub 'orders.c{{Count}}' $round --count 400 --quiet; done
until [ $(grep -c '^orders.c' done) -ge 1200 ]; do sleep 0.1; done
awk '/^orders.c/ && $2 != ++round[$1] { print "out of order or repeated:", $0; exit 1 }' done
echo all orders are in order
`
}

// jobWorker checks a complete worker: its reasons, and a job that outlasts its ack wait and
// SIGTERM.
func jobWorker(command string) string {
	return command + ` > worker.log &
until grep -q ' is ready' worker.log; do sleep 0.1; done
nats pub jobs.failing '{"fail": true}' --jetstream
until weir jobs list JOBS workers | grep 'nak: the service is down'; do sleep 0.1; done
until weir letters list DEAD | grep -E 'permanent: |unreadable payload: '; do sleep 0.1; done
nats consumer edit JOBS workers --wait 3s --max-deliver 1 --force
nats pub jobs.long '{"seconds": 6}' --jetstream
until weir jobs show JOBS workers 5 | grep 'running: '; do sleep 0.1; done
kill $!
wait $!
grep 'jobs.long: done' worker.log
weir jobs show JOBS workers 5 | grep 'ended: '
`
}

// configuredQueue uses all that queue.conf declares, with a complete worker.
const configuredQueue = goWorker + `nats kv put settings colour blue
weir status
nats pub jobs.acme.report '{"seconds": 1}' --jetstream
nats pub jobs.acme.report 'no JSON' --jetstream
until grep -q 'jobs.acme.report: done' said && nats stream get DEAD 1 > /dev/null 2>&1; do sleep 0.1; done
nats stream info KV_settings
`

// queueFile writes the queue.conf of operators-queue.md.
const queueFile = "sed -n '/^REPLICAS: 3/,/^}$/p' $MANUAL/operators-queue.md > queue.conf\n"

// jobQueue creates the queue with the commands of queues.md. jobStreams leaves it to the worker in
// Java or Python to create its consumer.
const (
	jobStreams = "grep '^    nats stream add' $MANUAL/queues.md | sh -e\n"
	jobQueue   = jobStreams + "grep '^    nats consumer add' $MANUAL/queues.md | sh -e\n"
)

// threeJobs adds the jobs of operators-queue.md: one succeeds, one is unreadable, and one fails.
const threeJobs = "grep '^    nats pub jobs' $MANUAL/operators-queue.md | sh -e\n"

// goWorker starts the complete worker in Go.
const goWorker = `go build -C $MANUAL/../jobs -o $PWD/worker ../docs/examples/jobs.go
./worker &
until grep -q ' is ready' said; do sleep 0.1; done
`

// fourthServer adds a spare server to pathServers.
const fourthServer = `sed 's/: n1/: n4/; s/host1.pid/host4.pid/; s#routes: .*#routes: [ nats://host2:6222 ]#' host1.conf > host4.conf
serve host4 host4.conf
well host4
`

// Client libraries that examples use.
var (
	python     = library{" Python", "python3 -c 'import nats.js'", "pip install nats-py"}
	java       = library{" Java", `test -n "$NATS_JAVA_JAR" && command -v javac`, "a JDK, and jnats in NATS_JAVA_JAR"}
	javaScript = library{" JavaScript", `cd "$(npm root -g)" && test -d @nats-io/jetstream -a -d weir-jobs`, "npm install -g @nats-io/transport-node @nats-io/jetstream ./dist/weir-jobs-*.tgz"}
)

// javaScripts copies the manual's JavaScript examples to a directory in which they find the
// globally installed modules.
const javaScripts = "ln -s \"$(npm root -g)\" node_modules; cp $MANUAL/examples/*.mjs .\n"

// packaged starts a server with the configuration of the packages. The walk's directory stands for
// /etc/weir.
const packaged = `cp $MANUAL/../packaging/files/weir.conf .
printf 'APP_PASSWORD="one"\nADMIN_PASSWORD="two"\n' > passwords.conf
weir -c weir.conf > weir.log 2>&1 &
until grep -q 'Server is ready' weir.log; do sleep 0.1; done
`

// walks are the pages whose commands can be typed on one machine. TestEveryPageIsWalked names those
// that are missing.
var walks = slices.Concat(pathWalks, recoveries(), []walk{
	{
		page: "README.md", section: "Run it", before: production, answers: []string{"one pallet"},
		// The commands that weir dev prints must work too.
		after: "nats stream rm ORDERS --force\nnats context select production\ngrep -h '^  nats ' server*.log | sh -e\n",
		skip:  `^go (test|install)`, // no tests within a test, and nats is installed
	},
	{
		page: "README.md", section: "Install it", answers: []string{"Stored in Stream"},
		// The module packaging tests the packages.
		before: production + packaged, skip: "-C packaging|^weir -c", names: []string{"sudo cat /etc/weir/", "cat "},
	},
	{
		page: "docs/installation.md", hosts: []string{"weir1.example.com", "weir2.example.com", "weir3.example.com"}, skip: "^go ",
		names: []string{"sudo cat /etc/weir/", "cat "},
		before: production + packaged + `echo 'ROUTE_PASSWORD="three"' >> passwords.conf
for i in 1 2 3; do
	sed "s/^server_name: weir1/server_name: weir$i/" $MANUAL/../packaging/files/cluster.conf > $i.conf
	serve weir$i.example.com $i.conf
done
`,
		after: `weir version
nats --server weir1.example.com --user app --password "$APP_PASSWORD" stream add ORDERS --subjects 'orders.>' --replicas 3 --defaults
`, answers: []string{"Replicas: 3"},
	},
	{
		page: "docs/get-started.md", before: production,
		names: []string{
			"nats sub 'greetings.*'", "nats sub 'greetings.*' --count 1 &",
			"nats pub greetings.world hello", "until grep -q '^hello' said; do nats pub greetings.world hello; done",
		},
		after: "(cd $MANUAL/../conformance && go run $MANUAL/examples/first.go)\n",
		skip:  "^go install", answers: []string{"one pallet", "blue", "stored as message 2"},
	},
	{
		page: "docs/processing.md", section: "In order by key",
		before: dev + "(cd $MANUAL/../conformance && go run $MANUAL/examples/worker.go) &\n" + firstOrder, answers: []string{"weir.status.keys_in_flight"},
	},
	{
		page: "docs/processing.md", section: "In order by key", library: python,
		before: dev + "python3 $MANUAL/examples/worker.py &\n" + firstOrder, answers: []string{"weir.status.keys_in_flight"},
	},
	{
		page: "docs/processing.md", section: "In order by key", library: javaScript,
		before: dev + javaScripts + "node worker.mjs &\n" + firstOrder, answers: []string{"weir.status.keys_in_flight"},
	},
	{
		page: "docs/clients.md", section: "Workers that fetch ahead", before: dev, answers: []string{"all orders are in order"},
		after: `sed 's/fmt.Printf/time.Sleep(60 * time.Millisecond); &/' $MANUAL/examples/worker.go > slow.go
(cd $MANUAL/../conformance && go build -o $OLDPWD/slow $OLDPWD/slow.go)
` + slowWorkers("./slow"),
	},
	{
		page: "docs/clients.md", section: "Workers that fetch ahead", library: python, before: dev, answers: []string{"all orders are in order"},
		// Buffered output keeps lines whole.
		after: "sed 's/print(/await asyncio.sleep(0.06); &/' $MANUAL/examples/worker.py > slow.py\n" + slowWorkers("PYTHONUNBUFFERED= python3 slow.py"),
	},
	{
		page: "docs/clients.md", section: "Workers that fetch ahead", library: javaScript, before: dev + javaScripts, answers: []string{"all orders are in order"},
		after: "sed 's/console.log/await new Promise((done) => setTimeout(done, 60)); &/' worker.mjs > slow.mjs\n" + slowWorkers("node slow.mjs"),
	},
	{
		page: "docs/processing.md", section: "Dead letters",
		before: dev + "(cd $MANUAL/../conformance && go run $MANUAL/examples/letters.go)\n", answers: []string{"terminated: no such customer: one pallet", "Sent back 1 dead letter."},
	},
	{
		page: "docs/processing.md", section: "Dead letters", library: python,
		before: dev + "python3 $MANUAL/examples/letters.py\n", answers: []string{"terminated: one pallet", "Sent back 1 dead letter."},
	},
	{
		page: "docs/processing.md", section: "Dead letters", library: javaScript,
		before: dev + javaScripts + "node letters.mjs\n", answers: []string{"terminated: no such customer: one pallet", "Sent back 1 dead letter."},
	},
	{
		page: "docs/processing.md", section: "Acknowledge and publish in one step", before: dev,
		after: "(cd $MANUAL/../conformance && go run $MANUAL/examples/once.go)\n", answers: []string{"result stored as message 1"},
	},
	{
		page: "docs/processing.md", section: "Acknowledge and publish in one step", before: dev, library: python,
		after: "python3 $MANUAL/examples/once.py\n", answers: []string{"result stored as message 1"},
	},
	{
		page: "docs/processing.md", section: "Acknowledge and publish in one step", before: dev + javaScripts, library: javaScript,
		after: "node once.mjs\n", answers: []string{"result stored as message 1"},
	},
	{
		page: "docs/queues.md", section: "A worker", library: javaScript, before: dev + jobQueue + threeJobs + javaScripts, files: map[string]string{"import {": "short.mjs"},
		after: "node short.mjs &\nuntil grep -q '^jobs.globex' said; do sleep 0.1; done\nkill $!\n" + jobWorker("node jobs.mjs"),
	},
	{
		page: "docs/queues.md", section: "A worker", variant: " without servers", library: javaScript, before: dev + "servers=$!\n" + jobQueue + threeJobs + javaScripts,
		after: `node jobs.mjs &
until grep -q 'jobs.acme.report: done' said; do sleep 0.1; done
kill -KILL $servers
kill $!
fails wait $!
`,
		answers: []string{"no server answers"},
	},
	{page: "docs/queues.md", section: "A worker", library: java, before: dev + jobQueue + threeJobs, after: jobWorker(`java -cp "$NATS_JAVA_JAR" $MANUAL/examples/Jobs.java`)},
	{
		// Each of the four threads meets a stack overflow in the parser.
		page: "docs/queues.md", section: "A worker", variant: " with errors", library: java, before: dev + jobStreams,
		after: `nats pub jobs.deep "$(printf '[%.0s' $(seq 100000))" --count 4 --quiet
nats pub jobs.deep '{}' --jetstream
java -cp "$NATS_JAVA_JAR" $MANUAL/examples/Jobs.java &
`,
		answers: []string{"jobs.deep: failed: java.lang.StackOverflowError", "jobs.deep: done"},
	},
	{
		page: "docs/queues.md", section: "A worker", variant: " with a login", library: javaScript,
		before: javaScripts + `weir --addr 127.0.0.1 --jetstream --store_dir store --user app --pass 50%off@ > weir.log 2>&1 &
until grep -q 'Server is ready' weir.log; do sleep 0.1; done
export NATS_URL=nats://app:50%25off%40@127.0.0.1
grep -E '^    nats (stream|consumer) add' $MANUAL/queues.md | sed 's/--replicas 3//' | sh -e
` + threeJobs,
		files: map[string]string{"import {": "short.mjs"}, after: "NATS_URL=nats://app:50%off%40@127.0.0.1 node jobs.mjs &\n", answers: []string{"jobs.acme.report: done"},
	},
	{page: "docs/queues.md", section: "A worker", library: python, before: dev + jobStreams + threeJobs, after: jobWorker("python3 $MANUAL/examples/jobs.py")},
	{
		// TestWorkerOfTheManual puts the same worker under load.
		page: "docs/operators-queue.md",
		then: map[string]string{
			"weir dev":             goWorker,
			"nats pub jobs.globex": "until grep -q 'jobs.acme.report: done' said && nats stream get DEAD 1 > /dev/null 2>&1; do sleep 0.1; done\n",
		},
		answers: []string{
			"subj: mails.acme.password", "weir.tenant_rate: 600/m", "weir.status.retries_waiting", "nak: the service is down",
			"terminated: unreadable payload", "Sent back 1 dead letter.",
		},
	},
	{
		page: "docs/queues.md", before: dev, then: map[string]string{"nats consumer add JOBS": goWorker},
		names: []string{"--schedule-after 10m", "--schedule-after 2s"}, answers: []string{"jobs.initech.report: done", "Europe/Berlin  0 0 3 * * *"},
	},

	{
		page: "docs/archive.md", files: map[string]string{"server_tags": "tags.part"},
		before: `for i in 1 2 3; do
	echo "server_name: n$i, port: 1422$i, http: 822$i, include tags.part, jetstream { store_dir: store$i }
	cluster { name: c, port: 622$i, routes: [ nats://127.0.0.1:6221, nats://127.0.0.1:6222 ] }" > $i.conf
	weir -c $i.conf > $i.log 2>&1 &
done
nats context save here --server nats://127.0.0.1:14221 --select
until weir health http://127.0.0.1:8221; do sleep 0.1; done
`,
		then:    map[string]string{"nats stream add ORDERS_ARCHIVE": "nats pub orders.eu 'one pallet' --jetstream\n"},
		names:   []string{"weir replay", "weir replay --force"},
		answers: []string{"Mirror: ORDERS", "one pallet", "Published 1 message"},
	},
	{
		page: "docs/embedding.md", files: map[string]string{"package main\n": "main.go", "package main_test": "orders_test.go"},
		skipBlock: "go mod init example\nexport WEIR", // TestModuleFromGitURL runs it
		names:     []string{"../weir", "$MANUAL/.."},
		before:    "go mod init example\ncp $MANUAL/../go.sum .\n", // there is no network to ask for the sums
		// A tidy also reads the modules that the tests of dependencies import, and go doc looks
		// up the versions of all modules.
		online:  []string{"sh", "-c", `cd "$0" && go mod tidy -diff && go list -m all`, trial.Root},
		answers: []string{"stored as message 1"},
	},
	// The lines of the usage texts are no commands.
	{page: "docs/reference/flags.md", skip: `\[|^weir (version|backups|alarms|letters|replay|completion)`, after: "nats stream ls\n"},
	{
		page: "docs/edge.md", before: "export SHOP_PASSWORD=one BERLIN_PASSWORD=two TILL_PASSWORD=three\n",
		answers: []string{"two apples", "PRICES > apple"},
	},
	{
		page: "docs/mqtt.md", tools: []string{"mosquitto_pub", "mosquitto_sub"}, answers: []string{"home/kitchen/temp 21", "home/kitchen/temp 22"},
		// A reader types more slowly than the client subscribes. A script must wait for it.
		then: map[string]string{"mosquitto_sub": "while nats request home.ready '?' 2>&1 | grep -q 'No responders'; do sleep 0.1; done\n"},
	},
	{page: "docs/operator-mode.md", section: "Set it up", tools: []string{"nsc"}, answers: []string{"Account Information"}},

	{
		page: "docs/reference/config-files.md", inline: true, tools: []string{"curl", "jq"},
		before:  packaged + "sed 's/^server_name.*/&; debug: true/' weir.conf > new.conf\n",
		names:   []string{"NEWFILE", "new.conf", "FILE", "weir.conf", "<server id>", "'$(curl -s http://127.0.0.1:8222/varz | jq -r .server_id)'", "nats request", "nats --user admin --password two request"},
		skip:    "^weir --signal$", // the heading of a table
		answers: []string{`"name":"weir1"`},
	},
	{
		page: "docs/apply.md", section: "Change a stream", variant: " on three servers", hosts: []string{"host1", "host2", "host3"},
		before: readersCluster + queueFile + `sed -i 's/APP { jetstream: enabled,/APP { include queue.conf,/' host?.conf
for i in 1 2 3; do weir --signal reload=host$i.pid; done
until nats kv put settings colour blue && nats stream info DEAD && nats consumer info JOBS workers; do sleep 0.1; done
sed -i 's/100MB/200MB/; s/history: 5/history: 10/' queue.conf
for i in 1 2 3; do weir --signal reload=host$i.pid; done
cp host1.conf weir.conf
`,
		names: []string{"weir apply", "echo y | nsenter --net=/run/netns/host1 weir apply"},
		after: "weir apply -c weir.conf\n", answers: []string{"0 to create, 2 to change.", "Nothing to change."},
	},
	{
		page: "docs/apply.md", section: "Change a stream", names: []string{"weir apply", "echo y | weir apply"},
		before: queueFile + `APP_PASSWORD=secret
sed -i 's/^REPLICAS: 3/REPLICAS: 1/' queue.conf
echo 'include queue.conf' > weir.conf
weir -c weir.conf -sd store > weir.log 2>&1 &
until nats kv put settings colour blue; do sleep 0.1; done
sed -i 's/100MB/200MB/; s/history: 5/history: 10/' queue.conf
weir --signal reload=$!
until weir status --server 127.0.0.1 | grep 'weir apply -c'; do sleep 0.1; done
`,
		after:   "weir apply -c weir.conf\nuntil weir status --server 127.0.0.1 | grep ^OK; do sleep 0.1; done\n",
		answers: []string{"max_bytes: 100MB -> 200MB", "history: 5 -> 10", "0 to create, 2 to change.", "Nothing to change."},
	},
	{
		page: "docs/apply.md", section: "Change streams in a pipeline",
		before: queueFile + `sed -i 's/^REPLICAS: 3/REPLICAS: 1/' queue.conf
weir -js -sd store > weir.log 2>&1 &
until nats stream ls; do sleep 0.1; done
`,
		after: "weir apply -c queue.conf --exit-code\n", answers: []string{"Applied consumer JOBS > workers.", "Nothing to change."},
	},
	{
		page: "docs/operators-queue.md", section: "A queue",
		after: `sed -i 's/max_deliver: 5/max_deliver: 7/' queue.conf
eval "$(grep 'weir --signal' server1.log)"
until grep Reloaded server1.log; do sleep 0.1; done
eval "$(grep 'weir apply' server1.log) --force"
` + configuredQueue + "weir apply -c queue.conf\n",
		answers: []string{"Replicas: 3", "max_deliver: 5 -> 7", "Nothing to change."},
	},
	{
		page: "docs/operators-queue.md", section: "A queue", variant: " on one server", before: "sed -i 's/^REPLICAS: 3/REPLICAS: 1/' queue.conf\n",
		names: []string{"weir dev -c queue.conf", "weir -c queue.conf -sd store -m 8222"}, after: configuredQueue, answers: []string{"Replicas: 1"},
	},
	{
		page: "docs/operators-queue.md", section: "A queue", library: javaScript, before: javaScripts,
		after: `sed -n '/^import { jetstream /,/^}$/{p;/^}$/q}' $MANUAL/queues.md > short.mjs
node short.mjs &
nats pub jobs.acme.report '{"seconds": 1}' --jetstream
until grep -q '^jobs.acme' said; do sleep 0.1; done
`,
	},
	{
		page: "docs/operators-queue.md", section: "A queue", variant: " on three servers", skip: "^weir|^nats", answers: []string{"Replicas: 3"},
		after: `for i in 1 2 3; do
	echo "include queue.conf, store_dir: store$i, http: 822$i" > $i.conf
	echo "server_name: n$i, port: $((4221 + i))
	cluster { name: c, port: 622$i, routes: [ nats://127.0.0.1:6221, nats://127.0.0.1:6222, nats://127.0.0.1:6223 ] }" >> $i.conf
	weir -c $i.conf > server$i.log 2>&1 &
done
until grep 'workers of the configuration exists' server?.log; do sleep 0.1; done
for i in 1 2 3; do until weir health http://127.0.0.1:822$i; do sleep 0.1; done; done
` + configuredQueue,
	},
	{
		page: "docs/tls.md", section: "Make certificates", tools: []string{"openssl", "curl"}, hosts: []string{"host1", "host2", "host3"},
		files: map[string]string{"openssl req": "certificates.sh"},
		after: `sh -e certificates.sh
for n in host1 host2 host3; do
	echo "server_name: $n, http: 8222, jetstream { store_dir: /var/lib/weir }
	tls { cert_file: $n.pem, key_file: $n.key }
	cluster { name: c, listen: 0.0.0.0:6222, routes: [ nats://host1:6222, nats://host2:6222, nats://host3:6222 ]
		tls { cert_file: $n.pem, key_file: $n.key, ca_file: ca.pem } }" > $n.conf
	serve $n $n.conf
done
well host1 host2 host3
nats --server tls://host2:4222 --tlsca ca.pem stream add ORDERS --subjects 'orders.>' --replicas 3 --defaults
`, answers: []string{"Replicas: 3"},
	},
	{
		page: "docs/accounts.md", section: "Restrict a user", files: map[string]string{"accounts {\n  SHOP": "weir.conf"},
		after: `weir -c weir.conf -js > weir.log 2>&1 &
until grep 'Server is ready' weir.log; do sleep 0.1; done
nats --user admin --password … stream add ORDERS --subjects 'orders.>' --defaults
nats --user admin --password … consumer add ORDERS billing --pull --ack explicit --defaults
nats --user publisher --password … pub orders.eu 'one pallet' --jetstream
nats --user worker --password … consumer next ORDERS billing --ack
fails nats --user publisher --password … pub other 'one pallet'
fails nats --user worker --password … pub orders.eu 'one pallet'
[ $(grep -c Violation weir.log) = 2 ]
`, answers: []string{"Acknowledged message"},
	},
	{
		page: "docs/tls.md", tools: []string{"openssl"}, hosts: []string{"host1"},
		files: map[string]string{"tls {\n  cert_file: \"/etc/weir/server.pem\"\n  key_file: \"/etc/weir/server.key\"\n}": "tls.part"},
		before: `mkdir -p /run/weir
sed -i "s#/etc/weir#$PWD#" tls.part
renew() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout server.key -out server.pem -days 90 -subj /CN=$1 -addext subjectAltName=DNS:host1; }
renew first
echo 'port: 4222; pidfile: /run/weir/weir.pid; include tls.part' > weir.conf
serve host1 weir.conf
renew second
`,
		names: []string{"reload=PID", "reload=/run/weir/weir.pid"},
		then:  map[string]string{"weir --signal": "until grep Reloaded host1.log; do sleep 0.1; done\n"},
		after: "nats --server tls://host1:4222 --tlsca server.pem pub a b\n",
	},

	{
		page: "docs/rearranging.md", hosts: []string{"host1", "host2", "host3", "host4"}, inline: true,
		before: readersCluster + `nats stream add S --subjects 's.>' --replicas 3 --defaults
nats consumer add S C --pull --ack explicit --defaults
` + fourthServer,
		names: []string{
			"nats server", "nats --context admin server", "NAME", "n2 --force", "--replicas 3", "--replicas 3 --force", "STREAM --cluster NEW", "S --cluster c1 --force",
		},
		// The page shows some commands without the name of a stream, and no move is left to cancel.
		skip: "peer-remove|^nats stream info$|cancel-move",
	},

	{
		page: "docs/managing-backups.md", hosts: []string{"host1"}, files: map[string]string{"#!/bin/sh": "backup.sh"},
		before: `mount -t tmpfs none /var/backups
mkdir /var/backups/weir
echo 'jetstream { store_dir: /var/lib/weir }, accounts { APP { jetstream: enabled, users: [ { user: app, password: secret } ] } }' > weir.conf
serve host1 weir.conf
`,
		names: []string{"'…'", "secret"},
		skip:  "^weir backups|saved/ORDERS", // this server has no bucket
		then: map[string]string{
			"nats context save": `nats --context backup stream add ORDERS --subjects 'orders.>' --defaults
nats --context backup pub orders.eu 'one pallet' --jetstream
./backup.sh
`,
			"nats --context backup backup account": "nats --context backup stream rm ORDERS --force\n",
		},
		after: "nats --context backup stream get ORDERS 1\nls /var/backups/weir/20*/ORDERS\n", answers: []string{"one pallet"},
	},
	{
		page: "docs/disks.md", inline: true, before: dev,
		// A sentence names the first command without a stream. The second needs a stopped server.
		skip: "^nats stream rm$|^weir scrub",
		after: `kill $!
wait
weir scrub --data weir-data/n1
`,
	},

	{
		page: "docs/developers/requests.md", section: "List consumers", tools: []string{"curl"}, before: dev,
		names: []string{"nats req", "nats --user sys --password sys req"},
		after: "curl -sf 'http://127.0.0.1:8222/consumerz?state=stuck'\n",
	},
	// Each of these walks sets up a problem, and types the page's commands while it lasts.
	{
		page: "docs/troubleshooting.md", section: "No responders", inline: true, before: dev,
		names: []string{"SUBJECT", "orders.eu", "STREAM", "ORDERS"}, answers: []string{"│ ORDERS │"},
	},
	{
		page: "docs/troubleshooting.md", section: "Error 10008", inline: true, before: `for i in 1 2 3; do
	cat > $i.conf <<-end
		server_name: n$i, port: 422$i, http: 822$i, jetstream { store_dir: /var/lib/weir/$i }
		accounts { SYS { users: [ { user: sys, password: sys } ] } }, system_account: SYS
		cluster { name: c, port: 622$i, routes: [ nats://127.0.0.1:6221, nats://127.0.0.1:6222, nats://127.0.0.1:6223 ] }
	end
	weir -c $i.conf > $i.log 2>&1 &
	pids[i]=$!
done
for i in 1 2 3; do until weir health http://127.0.0.1:822$i; do sleep 0.1; done; done
kill -9 ${pids[2]} ${pids[3]}
until weir health http://127.0.0.1:8221 2>&1 | grep -q 'meta leader'; do sleep 0.1; done
until weir status http://127.0.0.1:8221 | grep -q 'no majority'; do sleep 0.1; done
`,
		names:   []string{"weir status", "! weir status http://127.0.0.1:8221"},
		answers: []string{"Servers n2 and n3 are offline"},
	},
	{
		page: "docs/troubleshooting.md", section: "Healthz is 503", inline: true, tools: []string{"curl"},
		before: `accounts() {
	echo "http: 8222, jetstream { store_dir: /var/lib/weir }, system_account: SYS
	accounts { SYS { users: [ { user: sys, password: sys } ] }, $1 { jetstream: enabled, users: [ { user: app, password: app } ] } }" > weir.conf
	weir -c weir.conf >> weir.log 2>&1 &
	until nats --user sys --password sys server ping 1; do sleep 0.1; done
}
accounts OLD
nats --user app --password app stream add ORDERS --subjects 'orders.>' --defaults
kill $!
wait
accounts NEW
until curl -s http://127.0.0.1:8222/healthz | grep 'is not configured'; do sleep 0.1; done
`,
		names: []string{"nats req", "nats --user sys --password sys req", "NAME", "OLD"},
		after: "until curl -sf http://127.0.0.1:8222/healthz; do sleep 0.1; done\n",
	},
	{
		page: "docs/troubleshooting.md", section: "A consumer is stalled", inline: true, tools: []string{"curl"},
		before: dev + "nats consumer pause ORDERS billing 1h --force\n",
		names: []string{
			"STREAM SEQUENCE", "ORDERS 1", "STREAM CONSUMER", "ORDERS billing --force", "STREAM", "ORDERS",
			"nats consumer info", "nats consumer info ORDERS billing", "nats stream subjects", "nats stream subjects ORDERS",
		},
		answers: []string{"one pallet", "was resumed"},
	},
	{
		page: "docs/troubleshooting.md", section: "Slow consumers", inline: true,
		before: `echo 'max_pending: 2MB, system_account: SYS, no_auth_user: app
accounts { SYS { users: [ { user: sys, password: sys } ] }, APP { users: [ { user: app, password: app } ] } }' > weir.conf
weir -c weir.conf > weir.log 2>&1 &
until nats pub a b; do sleep 0.1; done
nats sub news > /dev/null 2>&1 &
until nats --user sys --password sys server report connections --account APP --subject news | grep APP; do sleep 0.1; done
kill -STOP $!
until grep 'Slow Consumer Detected' weir.log; do nats bench pub news --size 100KB --msgs 100 --no-progress; done
`,
		names: []string{"nats server", "nats --user sys --password sys server"}, answers: []string{"Slow Consumer"},
	},
	{
		page: "docs/console.md", inline: true, tools: []string{"curl"}, before: dev,
		after: "curl -sf http://127.0.0.1:8222/console/\n",
		skip:  "^weir (console|dev)", // the first is only a name; the cluster already runs
	},
	{
		page: "docs/leaf-nodes.md", hosts: []string{"hub.example.com", "edge"},
		files: map[string]string{"leafnodes {\n  port": "hub.part", "leafnodes {\n  remotes": "edge.part"},
		before: `export EDGE_PASSWORD=abc
sed -i s/PASSWORD/abc/ edge.part
echo 'include hub.part; accounts { FACTORY { users: [ { user: app, password: secret } ] } }' > hub.conf
echo 'include edge.part; accounts { LOCAL { users: [ { user: app, password: secret } ] } }' > edge.conf
serve hub.example.com hub.conf
serve edge edge.conf
`,
		after: `nats --server nats://app:secret@hub.example.com sub 'news.>' > heard 2>&1 &
until grep 'one pallet' heard; do nats --server nats://app:secret@edge pub news.1 'one pallet'; done
grep 'Leafnode connection created for account: FACTORY' hub.example.com.log
`,
	},
	{
		page: "docs/super-clusters.md", inline: true, tools: []string{"curl"},
		hosts: []string{"east-1.example.com", "east-2.example.com", "west-1.example.com", "west-2.example.com"},
		files: map[string]string{"cluster { name: east": "east.part"},
		before: `export GATE_PASSWORD=abc
sed '1s/east/west/g; s/^  name: east/  name: west/' east.part > west.part
for n in east-1 east-2 west-1 west-2; do
	echo "include ${n%-*}.part; server_name: $n; http: 0.0.0.0:8222; jetstream { store_dir: /var/lib/weir }" > $n.conf
	serve $n.example.com $n.conf
done
well east-1.example.com west-2.example.com
nats context save east --server nats://east-1.example.com --select
`,
		names: []string{"add S --cluster west", "add T --subjects 't.>' --defaults --cluster west", "add S", "add S --subjects 's.>' --defaults", "edit S --cluster west", "edit S --cluster west --force"},
		then:  map[string]string{"nats stream add": "nats pub s.1 'one pallet' --jetstream\n"},
		after: "nats stream get S 1\n", skip: "^nats backup|cancel-move", answers: []string{"one pallet"},
	},
	{
		page: "docs/migration.md", section: "Backup and restore", hosts: []string{"old", "new"}, tools: []string{"nats-server"},
		before: `echo 'port: 4222, jetstream { store_dir: /var/lib/weir }' > both.conf
serve old both.conf nats-server
serve new both.conf
nats --server nats://old:4222 stream add ORDERS --subjects 'orders.>' --defaults
nats --server nats://old:4222 consumer add ORDERS billing --pull --ack explicit --defaults
nats --server nats://old:4222 pub orders.eu 'one pallet' --jetstream
`,
		names:   []string{"backup account ./backup", "backup account ./backup --force"},
		then:    map[string]string{"nats --server nats://new:4222 backup restore account": "nats --server nats://new:4222 stream rm ORDERS --force\n"},
		after:   "nats --server nats://new:4222 consumer next ORDERS billing\n",
		answers: []string{"one pallet"},
	},
	{
		page: "docs/live-migration.md", tools: []string{"nats-server", "jq", "curl"},
		hosts: []string{"old1", "old2", "old3", "new1", "new2", "new3"},
		files: map[string]string{"jetstream { store_dir: \"/var/lib/nats\"": "old.part", "jetstream { store_dir: \"/var/lib/weir\"": "new.part", "mappings {": "mappings.part", "for server in": "ssh.sh"},
		before: `cp $MANUAL/move-streams.sh .
APP_PASSWORD=secret
sed -i s/PASSWORD/secret/g new.part
cat > reload.sh <<-'end'
	cp moving/moved.conf .
	for n in old1 old2 old3; do nats-server --signal reload=$(cat $n.pid); done
end
touch moved.conf none.part
for n in old1 old2 old3 new1 new2 new3; do
	kind=${n%?}
	more=mappings.part
	[ $kind = old ] || more=none.part
	echo "server_name: $n; http: 0.0.0.0:8222; pidfile: $PWD/$n.pid; include $kind.part
accounts { APP { jetstream: enabled, users: [ { user: app, password: secret } ], include $more } }
cluster { name: $kind, listen: 0.0.0.0:6222, routes: [ nats://${kind}1:6222, nats://${kind}2:6222, nats://${kind}3:6222 ] }" > $n.conf
	program=nats-server
	[ $kind = old ] || program=weir
	serve $n $n.conf $program
done
well old1 old2 old3 new1 new2 new3
app='nats --server nats://old1 --user app --password secret'
$app stream add ORDERS --subjects 'orders.>' --replicas 3 --defaults
$app consumer add ORDERS billing --pull --ack explicit --defaults
$app kv add sessions
$app kv put sessions a b
$app pub orders.eu 'one pallet' --jetstream
`,
		after: `nats --context new consumer next ORDERS billing
nats --context old kv get sessions a
`,
		answers: []string{"one pallet"},
	},
	{
		page: "docs/encryption-at-rest.md", files: map[string]string{"jetstream {\n  store_dir": "server.conf"}, tools: []string{"openssl"},
		inline: true,
		before: `mount -t tmpfs none /run
mkdir /run/secrets
openssl rand -base64 32 > /run/secrets/weir
`,
		then: map[string]string{`JS_KEY=`: `nats stream add ORDERS --subjects 'orders.>' --defaults
nats pub orders.eu 'one pallet' --jetstream
kill $!
wait
fails grep -r 'one pallet' /var/lib/weir
export JS_KEY="$(cat /run/secrets/weir)"
`},
	},
	{
		// The test creates the issuer's key itself, so the nsc commands are skipped.
		page: "docs/auth-callout.md", tools: []string{"go"}, skip: "^nsc ",
		files: map[string]string{"accounts {\n  AUTH": "weir.conf"},
		before: `export AUTH_PASSWORD=one ADMIN_PASSWORD=two
sed -i "s/issuer: .*/issuer: $ISSUER/" weir.conf
(cd $MANUAL/../conformance && go build -o $OLDPWD/service $MANUAL/examples/callout.go)
weir -c weir.conf > weir.log 2>&1 &
until grep -q 'Server is ready' weir.log; do sleep 0.1; done
./service &
`,
		after: `until nats --user bob --password sesame pub bob.news hello; do sleep 0.1; done
fails nats --user bob --password wrong pub bob.news hello
`,
	},
})
