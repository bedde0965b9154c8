package manual

// threeServers starts three servers with backups, and stores a message. Their configurations are
// 1.conf to 3.conf, and weir.conf is that of the first. It defines these functions:
//
//	up N...        starts servers, and waits until they are healthy
//	down N...      stops them
//	wipe N...      kills them, expects the status of SIGKILL, and deletes their disks
//	has STREAM N   waits until a stream has N messages
const threeServers = `mount -t tmpfs none /mnt
mkdir /mnt/backups
echo 127.0.0.1 host1 >> hosts
echo "backups { to: /mnt/backups, $KEY }" > backups.part
for i in 1 2 3; do
	echo "server_name: n$i, port: 422$i, http: 822$i, server_tags: [ t$i ], include backups.part
	jetstream { store_dir: /var/lib/weir/$i, $KEY }
	accounts { APP { jetstream: enabled, users: [ { user: app, password: app } ] }, SYS { users: [ { user: admin, password: '…' } ] } }
	system_account: SYS, no_auth_user: app
	cluster { name: c, port: 622$i, routes: [ nats://127.0.0.1:6221, nats://127.0.0.1:6222, nats://127.0.0.1:6223 ] }" > $i.conf
done
ln -s 1.conf weir.conf
up() {
	for i; do weir -c $i.conf >> $i.log 2>&1 & pids[i]=$!; done
	for i; do until weir health http://127.0.0.1:822$i; do kill -0 ${pids[i]}; sleep 0.1; done; done
}
down() { for i; do kill ${pids[i]}; wait ${pids[i]}; done; }
wipe() { for i; do kill -9 ${pids[i]}; wait ${pids[i]} || [ $? = 137 ]; rm -r /var/lib/weir/$i; done; }
has() { until [ "$(nats stream info $1 --json | jq .state.messages)" = $2 ]; do sleep 0.1; done; }
up 1 2 3
nats stream add ORDERS --subjects 'orders.>' $PLACEMENT --defaults
nats consumer add ORDERS billing --pull --ack explicit --defaults
nats pub orders.eu 'one pallet' --jetstream
`

const (
	replicated = "PLACEMENT='--replicas 3'\n" + threeServers
	// lostAlone leaves a stream whose only replica is lost, and a backup of it.
	lostAlone = "PLACEMENT='--tag t1'\n" + threeServers + `weir backups now
wipe 1
weir -c 1.conf >> 1.log 2>&1 &
until nats stream info ORDERS 2>&1 | grep 'its data is gone'; do sleep 0.1; done
`
	// begunAgain continues that stream without its message. TIME is the time that weir status
	// names.
	begunAgain = lostAlone + `nats req '$JS.API.STREAM.PEER.REMOVE.ORDERS' '{"peer":"n1"}'
has ORDERS 0
weir backups now
until TIME=$(weir status http://127.0.0.1:8222 | tr -s ' \n' ' ' | grep -oP -e '--before "?\K[0-9][0-9TZ:. -]*[0-9Z]' | head -1 | grep .); do sleep 0.1; done
`
	// diverged reverts two servers, so that only the first has the second message.
	diverged = replicated + `down 1 2 3
cp -a /var/lib/weir snapshots
up 1 2 3
down 3
nats pub orders.eu 'two crates' --jetstream
down 1 2
for i in 2 3; do rm -r /var/lib/weir/$i; cp -a snapshots/$i /var/lib/weir; done
up 2 3
nats pub orders.eu 'three boxes' --jetstream
up 1
until grep 'ORDERS .* is saved in' 1.log; do sleep 0.1; done
`
	consumerContinues = "nats consumer next ORDERS billing | grep 'one pallet'\n"
)

// disasters cause each loss of recovery.md. Where a section offers a choice, each walk skips the
// commands of the other choices. The accounts have no operator, so none runs nsc.
var disasters = []walk{
	{
		section: "One disk is lost", variant: ", continue", inline: true, before: lostAlone, skip: "stream rm|restore",
		names: []string{"REMOVE.STREAM", "REMOVE.ORDERS", "NAME", "n1"}, after: "has ORDERS 0\n",
	},
	{
		section: "One disk is lost", variant: ", restore", inline: true, before: lostAlone, skip: "^nats req",
		names: []string{"rm STREAM", "rm ORDERS --force", "STREAM", "ORDERS"}, after: consumerContinues,
	},
	{
		section: "Most disks are lost", inline: true, skip: "^nsc",
		before: replicated + `nats stream add OTHER --subjects other --tag t3 --defaults
nats pub other 'two crates' --jetstream
weir backups now
wipe 3
until nats pub orders.eu 'not in a backup' --jetstream -H Nats-Msg-Id:2; do sleep 0.1; done
wipe 2
down 1
`,
		names: []string{"STREAM", "OTHER", "backups list", "backups list -c weir.conf"},
		then: map[string]string{
			"weir scrub": `mv /var/lib/weir/1 old-store
mv backups.part own.part
grep -o 'backups { to: "/mnt/saved".*' $MANUAL/recovery.md > backups.part
up 1 2 3
`,
			"weir backups restore --server": "has ORDERS 2\n" + consumerContinues + `mv own.part backups.part
for i in 1 2 3; do weir --signal reload=${pids[i]}; until grep 'Reloaded server' $i.log; do sleep 0.1; done; done
`,
			"weir backups restore STREAM": "has OTHER 1\nnats stream rm ORDERS --force\n",
		},
		after: "has ORDERS 2\n", answers: []string{"OTHER MISSING"},
	},
	{section: "All disks are lost", before: replicated + "weir backups now\nwipe 1 2 3\nup 1 2 3\n", after: consumerContinues},
	{
		section: "Bring back deleted messages", inline: true,
		before: replicated + `nats consumer next ORDERS billing --ack
nats pub orders.eu 'one pallet' --jetstream
weir backups now
TIME=$(date '+%F %T')
until [ "$(date '+%F %T')" != "$TIME" ]; do sleep 0.1; done # --before includes its whole second
nats stream purge ORDERS --force
weir backups now
`,
		names: []string{"2026-12-23 18:00", "$TIME", "weir replay", "weir replay --force"},
		skip:  "restore ORDERS$", // it needs a stream that was deleted
		after: "has ORDERS 2\nweir backups now\nnats stream rm ORDERS --force\nweir backups restore ORDERS\n" + consumerContinues,
	},
	{
		section: "Bring back deleted messages", variant: ", the manual's queue", inline: true,
		before: replicated + `awk '/^REPLICAS: 3/ { on = 1 } on && /^\x60/ { exit } on' $MANUAL/operators-queue.md > queue.conf
weir apply -c queue.conf --safe
nats pub jobs.acme '{}' --jetstream -H Nats-Msg-Id:1
nats pub later.acme.nightly '{}' --schedule-cron '0 0 3 1 7 *' --schedule-dest jobs.acme
weir backups now
TIME=$(date '+%F %T')
until [ "$(date '+%F %T')" != "$TIME" ]; do sleep 0.1; done
nats stream purge JOBS --force
weir backups now
`,
		names: []string{"2026-12-23 18:00", "$TIME", "weir replay", "weir replay --force --schedules", "ORDERS", "JOBS"},
		skip:  "restore (ORDERS|JOBS)$",
		after: "has JOBS 2\nweir jobs list JOBS workers --state delayed | grep later.acme.nightly\n",
	},
	{
		section: "A server was reverted to a snapshot", inline: true, before: diverged,
		names: []string{"DIRECTORY", "copies/*", "DIR", "copies"},
		then:  map[string]string{"weir backups restore": "nats stream get ORDERS_OLD 2 | grep 'two crates'\nnats stream rm ORDERS --force\n"},
		after: "has ORDERS 2\n" + consumerContinues,
	},
	{
		section: "A stream has lost messages", variant: ", restore", inline: true, before: begunAgain, skip: "give-up|^weir status",
		names: []string{"TIME", `"$TIME"`, "rm ORDERS", "rm ORDERS --force"}, after: "has ORDERS_OLD 1\n" + consumerContinues,
	},
	{
		section: "A stream has lost messages", variant: ", give up", inline: true, skip: "restore|stream rm|^weir status",
		before: begunAgain + "weir backups list -c weir.conf ORDERS | grep 'has lost messages'\n",
		after:  "weir backups list -c weir.conf ORDERS > list\nfails grep 'has lost messages' list\n",
	},
}

// recoveries returns each disaster twice: without encryption, and with encrypted stores and
// backups.
func recoveries() (all []walk) {
	for _, plain := range disasters {
		plain.page, plain.tools = "docs/recovery.md", []string{"jq"}
		encrypted := plain
		encrypted.variant += ", encrypted"
		encrypted.before = "export SECRET=thirty-two-random-bytes-or-more-than-that KEY='key: $SECRET'\n" + plain.before
		plain.before = "KEY=\n" + plain.before
		all = append(all, plain, encrypted)
	}
	return all
}
