package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// getsOnly publishes to the subjects and checks that the subscription receives exactly the subjects
// in want, in any order.
func getsOnly(t *testing.T, from *nats.Conn, sub *nats.Subscription, subjects, want []string) {
	t.Helper()
	for _, subj := range subjects {
		if err := from.Publish(subj, nil); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	for {
		m, err := sub.NextMsg(basetest.Patience)
		if err != nil {
			t.Fatalf("%v after %v", err, got)
		}
		if string(m.Data) == hello { // a late probe from reaches
			continue
		}
		got = append(got, m.Subject)
		if m.Subject == subjects[len(subjects)-1] {
			break
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// Users of the leafnodes block belong to accounts, and each leaf only reaches its own.
func TestLeafUsersAreBoundToAccounts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub := startHub(t, `authorization { users: [ { user: la, password: pa, account: A }, { user: lb, password: pb, account: B } ] }`,
			`accounts { A { users: [ {user: a, password: pw} ] }, B { users: [ {user: b, password: pw} ] } }`)
		leaf := func(name, login string) *server.Server {
			return servertest.Start(t, fmt.Sprintf("listen: '127.0.0.1:-1', server_name: %s\nleafnodes { reconnect: '10ms', remotes: [ { url: 'nats-leaf://%s@%s' } ] }", name, login, hub.Leaves().Addr()))
		}
		one, two := leaf("one", "la:pa"), leaf("two", "lb:pb")
		wrong := leaf("wrong", "la:pb")
		linked(t, 2, hub)
		linked(t, 1, one, two)
		a, b, atOne, atTwo := servertest.Connect(t, hub, "a"), servertest.Connect(t, hub, "b"), servertest.Connect(t, one, ""), servertest.Connect(t, two, "")
		inA, inB := servertest.Subscribe(t, a, "x", ""), servertest.Subscribe(t, b, "x", "")
		reaches(t, atOne, "x", inA)
		reaches(t, atTwo, "x", inB)
		// Extra probes that reaches has published may still be in transit.
		hearsOnly := func(sub *nats.Subscription, from *nats.Conn, own, other string) {
			t.Helper()
			if err := from.Publish("x", []byte(own)); err != nil {
				t.Fatal(err)
			}
			for text := ""; text != own; {
				m, err := sub.NextMsg(basetest.Patience)
				if err != nil {
					t.Fatal(err)
				}
				if text = string(m.Data); text == other {
					t.Errorf("a message of the other account")
				}
			}
		}
		hearsOnly(inA, atOne, "of A", "of B")
		hearsOnly(inB, atTwo, "of B", "of A")
		hearsOnly(inA, atOne, "again of A", "of B")
		linked(t, 0, wrong)
		linked(t, 2, hub)
	})
}

// The permissions of the leaf node's user apply on both sides. The leaf node sends nothing that is
// forbidden, so the connection stays open.
func TestLeafPermissions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub := startHub(t, "", `authorization { users: [ { user: leaf, password: pw, permissions: { publish: ["to.>", "both"], subscribe: { allow: ["from.>", "both", "_INBOX.>"], deny: "from.secret" } } }, {user: all, password: pw} ] }`)
		atHub := servertest.Connect(t, hub, "all")
		early := servertest.Subscribe(t, atHub, ">", "") // subscribed before the link exists
		leaf := servertest.Start(t, fmt.Sprintf("listen: '127.0.0.1:-1', server_name: leaf\nleafnodes { remotes: [ { url: 'nats-leaf://leaf:pw@%s' } ] }", hub.Leaves().Addr()))
		linked(t, 1, hub, leaf)
		atLeaf := servertest.Connect(t, leaf, "")
		all, literal := servertest.Subscribe(t, atLeaf, ">", ""), servertest.Subscribe(t, atLeaf, "other", "")
		reaches(t, atHub, "both", all)
		getsOnly(t, atHub, all, []string{"from.secret", "other", "from.a", "to.a", "both"}, []string{"both", "from.a"})
		if err := atHub.Flush(); err != nil { // then it has received all its own messages
			t.Fatal(err)
		}
		for n, _, _ := early.Pending(); n > 0; n-- {
			if _, err := early.NextMsg(basetest.Patience); err != nil {
				t.Fatal(err)
			}
		}
		getsOnly(t, atLeaf, early, []string{"from.b", "other", "to.b", "both"}, []string{"both", "to.b"})
		if err := atLeaf.Flush(); err != nil { // its own messages arrive before the PONG
			t.Fatal(err)
		}
		if n, _, _ := literal.Pending(); n != 1 {
			t.Errorf("the leaf's own client got %d messages", n)
		}
		linked(t, 1, hub, leaf)
	})
}

// TestLeafThatMayOnlyJoinAQueueGroup checks that the group's members on the leaf node receive the
// messages, and that no other subscriber there does.
func TestLeafThatMayOnlyJoinAQueueGroup(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub := startHub(t, "", `authorization { users: [ { user: leaf, password: pw, permissions: { subscribe: ["jobs workers", "end"] } }, {user: all, password: pw} ] }`)
		leaf := servertest.Start(t, fmt.Sprintf("listen: '127.0.0.1:-1', server_name: leaf\nleafnodes { remotes: [ { url: 'nats-leaf://leaf:pw@%s' } ] }", hub.Leaves().Addr()))
		linked(t, 1, hub, leaf)
		atHub, atLeaf := servertest.Connect(t, hub, "all"), servertest.Connect(t, leaf, "")
		all, plain, others := servertest.Subscribe(t, atLeaf, ">", ""), servertest.Subscribe(t, atLeaf, "jobs", ""), servertest.Subscribe(t, atLeaf, "jobs", "others")
		workers := servertest.Subscribe(t, atLeaf, "jobs", "workers")
		reaches(t, atHub, "jobs", workers)
		reaches(t, atHub, "end", all)
		getsOnly(t, atHub, all, []string{"jobs", "end"}, []string{"end"})
		if _, err := workers.NextMsg(basetest.Patience); err != nil {
			t.Errorf("the group did not get its second message: %v", err)
		}
		for _, sub := range []*nats.Subscription{plain, others} {
			if n, _, _ := sub.Pending(); n != 0 {
				t.Errorf("a subscription to %s in the group %q got %d messages", sub.Subject, sub.Queue, n)
			}
		}
		linked(t, 1, hub, leaf)
	})
}

// Subjects that a remote denies do not cross the link, even for a wildcard subscription. A rule
// that names a queue group applies only to that group.
func TestDeniedImportsAndExports(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub := startHub(t, "", "")
		leaf := startLeaf(t, "leaf", hub, `deny_imports: ["in.no", "in.queue workers"], deny_exports: "out.no"`, "")
		linked(t, 1, hub, leaf)
		atHub, atLeaf := servertest.Connect(t, hub, ""), servertest.Connect(t, leaf, "")
		in, out := servertest.Subscribe(t, atLeaf, "in.>", ""), servertest.Subscribe(t, atHub, "out.>", "")
		basetest.Until(t, "interest", func() bool {
			return hub.Router().HasInterest(hub.Accounts().Global(), "in.x") && leaf.Router().HasInterest(leaf.Accounts().Global(), "out.x")
		})
		getsOnly(t, atHub, in, []string{"in.no", "in.queue", "in.yes"}, []string{"in.queue", "in.yes"})
		getsOnly(t, atLeaf, out, []string{"out.no", "out.yes"}, []string{"out.yes"})
	})
}

// When two servers or clusters dial each other, one link stays, and the other link is refused as a
// loop.
func TestLoopsAreFound(t *testing.T) {
	virtualtest.Case(t, "servers", func(t *testing.T) { dialEachOther(t, "") })
	virtualtest.Case(t, "clusters", func(t *testing.T) { dialEachOther(t, "\ncluster { name: c%[1]d, listen: '127.0.0.1:-1' }") })
}

func dialEachOther(t *testing.T, more string) {
	ports := virtualtest.FreeAddresses(t, 2)
	start := func(i int) *server.Server {
		return servertest.Start(t, fmt.Sprintf("listen: '127.0.0.1:-1', server_name: s%[1]d\nleafnodes { listen: '%[2]s', reconnect: '10ms', remotes: [ { url: 'nats-leaf://%[3]s' } ] }"+more, i, ports[i], ports[1-i]))
	}
	one, two := start(0), start(1)
	basetest.Until(t, "one link and a pause", func() bool {
		pauses := 0
		for _, s := range []*server.Server{one, two} {
			if s.Leaves().Paused() {
				pauses++
			}
		}
		return pauses > 0 && len(one.Leaves().Links()) == 1 && len(two.Leaves().Links()) == 1
	})
	reaches(t, servertest.Connect(t, one, ""), "a", servertest.Subscribe(t, servertest.Connect(t, two, ""), "a", ""))
	reaches(t, servertest.Connect(t, two, ""), "b", servertest.Subscribe(t, servertest.Connect(t, one, ""), "b", ""))
}

// Two links of one leaf node coexist if they belong to different local accounts. The second link
// does not replace the first.
func TestLeafWithTwoLinks(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub := startHub(t, "", "")
		accounts := `accounts { A { users: [ {user: a, password: pw} ] } }`
		leaf := servertest.Start(t, fmt.Sprintf(`listen: '127.0.0.1:-1', server_name: leaf
		leafnodes { reconnect: '10ms', remotes: [ { url: 'nats-leaf://%[1]s', account: A }, { url: 'nats-leaf://%[1]s' } ] }
		%[2]s`, hub.Leaves().Addr(), accounts))
		linked(t, 2, hub, leaf)
	})
}

// Nearby members of a queue group are preferred, and each message goes to exactly one member.
func TestQueueGroupsOverLeafLinks(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub := startHub(t, "", "")
		one, two := startLeaf(t, "one", hub, "", ""), startLeaf(t, "two", hub, "", "")
		linked(t, 2, hub)
		atHub, atOne, atTwo := servertest.Connect(t, hub, ""), servertest.Connect(t, one, ""), servertest.Connect(t, two, "")
		members := []*nats.Subscription{servertest.Subscribe(t, atOne, "jobs", "workers"), servertest.Subscribe(t, atTwo, "jobs", "workers")}
		basetest.Until(t, "both members", func() bool {
			n := 0
			for _, l := range hub.Leaves().Links() {
				for _, sub := range l.Interest() {
					if sub.Subject == "jobs" {
						n += sub.Count
					}
				}
			}
			return n == 2
		})
		const n = 1000
		publish := func(from *nats.Conn) (shares []int) {
			t.Helper()
			before := make([]int, len(members))
			for i, m := range members {
				before[i], _, _ = m.Pending()
			}
			for range n {
				if err := from.Publish("jobs", nil); err != nil {
					t.Fatal(err)
				}
			}
			basetest.Until(t, "all messages", func() bool {
				shares = shares[:0]
				sum := 0
				for i, m := range members {
					now, _, _ := m.Pending()
					shares = append(shares, now-before[i])
					sum += now - before[i]
				}
				return sum >= n
			})
			return shares
		}
		if shares := publish(atHub); shares[0] < n/3 || shares[1] < n/3 {
			t.Errorf("the leaves share %v", shares)
		}
		members = append(members, servertest.Subscribe(t, atHub, "jobs", "workers"))
		if shares := publish(atHub); shares[2] != n {
			t.Errorf("with a member on the hub they share %v", shares)
		}
		if shares := publish(atOne); shares[0] != n {
			t.Errorf("from a leaf they share %v", shares)
		}
	})
}

// An isolated leaf node does not learn the interest of other leaf nodes, but they learn its
// interest.
func TestIsolatedLeaf(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub := startHub(t, "", "")
		one, apart := startLeaf(t, "one", hub, "", ""), startLeaf(t, "apart", hub, "request_isolation: true", "")
		linked(t, 2, hub)
		atOne, atApart := servertest.Connect(t, one, ""), servertest.Connect(t, apart, "")
		servertest.Subscribe(t, atOne, "of.one", "")
		sub := servertest.Subscribe(t, atApart, "of.apart", "")
		reaches(t, atOne, "of.apart", sub)
		reaches(t, servertest.Connect(t, hub, ""), "of.apart", sub)
		if apart.Router().HasInterest(apart.Accounts().Global(), "of.one") {
			t.Error("the isolated leaf hears of another one's interest")
		}
		isolated := 0
		for _, l := range hub.Monitor().Leafz(monitor.LeafzOptions{}).Leafs {
			if l.IsIsolated {
				isolated++
				if l.Name != "apart" || !strings.HasPrefix(l.Compression, "s2") {
					t.Errorf("/leafz has %+v", l)
				}
			}
		}
		if isolated != 1 {
			t.Errorf("%d leaves are isolated", isolated)
		}
	})
}

// A queue group member is skipped if its leaf node lacks the permission for the subject. Another
// member receives the message, and a requestor gets "no responders" if there is none.
func TestQueueGroupsPassOverLeavesWithoutPermission(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub := startHub(t, "", `authorization { users: [ {user: some, password: pw, permissions: { subscribe: { deny: "jobs.secret" } } }, {user: all, password: pw} ] }`)
		leaf := func(user string) *nats.Conn {
			s := servertest.Start(t, fmt.Sprintf("listen: '127.0.0.1:-1', server_name: %s\nleafnodes { remotes: [ { url: 'nats-leaf://%[1]s:pw@%s' } ] }", user, hub.Leaves().Addr()))
			linked(t, 1, s)
			return servertest.Connect(t, s, "")
		}
		atHub := servertest.Connect(t, hub, "all")
		servertest.Subscribe(t, leaf("some"), "jobs.>", "workers")
		members := func(want int) {
			t.Helper()
			basetest.Until(t, fmt.Sprintf("%d members", want), func() bool {
				n := 0
				for _, l := range hub.Leaves().Links() {
					for _, sub := range l.Interest() {
						n += strings.Count(sub.Subject, "jobs")
					}
				}
				return n == want
			})
		}
		members(1)
		if _, err := atHub.Request("jobs.secret", nil, basetest.Patience); err != nats.ErrNoResponders {
			t.Errorf("without a member that may get it: %v", err)
		}
		allowed := servertest.Subscribe(t, leaf("all"), "jobs.>", "workers")
		members(2)
		for range 100 {
			if err := atHub.Publish("jobs.secret", nil); err != nil {
				t.Fatal(err)
			}
		}
		for i := range 100 {
			if _, err := allowed.NextMsg(basetest.Patience); err != nil {
				t.Fatalf("message %d: %v", i, err)
			}
		}
	})
}
