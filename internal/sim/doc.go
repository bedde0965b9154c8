// Package sim tests whole servers in one process, in virtual time, under faults. It has only tests.
//
// # A run
//
// A world has one to six servers: a cluster, two clusters with gateways, or a cluster with a leaf
// node (world_test.go). Each is a server.Server that is built from a configuration text
// (node_test.go, configuration_test.go). Its network and clock are those of package virtual, and
// its disk is in memory and loses unsynced data with the power (disk_test.go). Clients speak the
// NATS protocol (connection_test.go) or MQTT (device_test.go). Checkers also read the servers'
// replicas directly.
//
// A seed draws the streams and consumers of a run, and a schedule of a few hundred steps
// (schedule_test.go). In a step, a client or an operator does something, or a fault occurs
// (faults_test.go):
//
//   - servers crash, lose power, stop, or are suspended (suspensions_test.go);
//   - disks are slow, hang, refuse writes, have a bit flipped, or are replaced;
//   - links are cut in one direction or both, are slow, fall behind, or lose Raft frames;
//   - clocks jump by seconds, or step by hours and back (clock_steps_test.go).
//
// Then all faults end. The servers have 30 seconds to finish what clients have asked for, and the
// checkers judge the result. During the run they also compare the replicas (check_test.go).
//
// # Workloads
//
// Every schedule has the main stream, with consumers of many kinds (kinds_test.go, client_test.go,
// retained_test.go), and writes under conditions that must be linearizable (registers_test.go).
// The seed and the test add other workloads, called sides (side_test.go). Each has its own clients
// and its own checker:
//
//	limited_test.go     limits and purges
//	batched_test.go     atomic and fast batches
//	scheduled_test.go   scheduled messages
//	copied_test.go      mirrors and sources
//	archived_test.go    backups and restores
//	acking_test.go      results that are stored together with acks, as in bank_test.go
//	dying_test.go       dead letters
//	jobs_test.go        retries, dead workers, limits, rates, tenants and priorities
//	job_calls_test.go   adds, ends, cancels, removals and retries of jobs, and their repeats
//	job_flows_test.go   flows in and across queues, jobs that replace others, and totals
//	crashing_test.go    jobs that crash their workers, and the jobs beside them
//	leaving_test.go     messages that are removed while their acks are pending
//	lost_pulls_test.go  workers that react to statuses as the six stock clients do
//	fleet_test.go       MQTT sessions, QoS 1 and 2, and wills
//	leaf_test.go        mirrors and sources over the link of a leaf node
//	interest_test.go    subscriptions and queue groups over routes, gateways and leaf nodes
//	lines_test.go       order and loss of core messages on far, thin and stalling lines
//
// Some tests use a world without such a schedule. In metamorphic_test.go, a list of operations must
// give equal results on different clusters. In older_disks_test.go, servers return with older
// copies of their disks, and in forgotten_members_test.go from before a stream got more replicas.
// In forgotten_servers_test.go, the disk is from before the cluster had more servers than one.
// In lives_test.go, the origins of mirrors and sources lose their messages
// and begin again. In last_copy_test.go, a server returns with a replica that has moved away.
// In healing_test.go, the cluster replaces dead servers and balances itself. In redeclared_test.go,
// a client creates, updates, deletes and resets while servers stop. In catch_up_test.go and
// long_repairs_test.go, copies take a minute. In pods_test.go, servers have no volumes.
// Others play one story each, such as full_disks_test.go.
// In roaming_test.go, consumers follow workers that change servers. In planned_stops_test.go, a
// rolling restart must lose no delivery.
//
// # Running and repeating
//
// The flag -seeds says how many schedules TestSchedules runs, from the seed -first on. The other
// tests run a fixed share of that number. The flag -seed repeats one seed, -v prints the log of the
// run, and -debug adds the servers' debug lines:
//
//	go test ./internal/sim -run '^TestSchedules$' -seeds 100
//	go test ./internal/sim -run '^TestDevices$' -seed 17 -debug -v
//
// With -short-logs, every replica that lags has to catch up from snapshots.
//
// A seed draws the same schedule each time. The order of the servers' goroutines within one instant
// of virtual time is up to Go's scheduler, so a failure may take a few repetitions of its seed
// (-count).
//
// A run that hangs in real time has a goroutine that waits for a sync.Mutex, whose holder waits for
// a timer or the network. Virtual time cannot pass then. Such a mutex must be a base.LongMutex.
package sim
