package meta

import (
	"slices"
	"strings"
	"testing"
	"time"

	"weir/internal/base"
)

const minute, hour = time.Minute, time.Hour

// withOneDown returns a cluster with a stream on n1, n2 and n3, of which n1 has just gone offline.
func withOneDown(t *testing.T, servers int) (*model, base.GroupID) {
	m := newModel(t, 1).add(servers)
	m.node(1).down = true
	return m, m.create(1, 10*mib, 1, 2, 3)
}

func TestOfflineServerIsReplaced(t *testing.T) {
	m, _ := withOneDown(t, 5)
	m.expect(3*minute, 0, 5)
	if want := (OfflineServer{Name: "n1", For: 3 * minute, ReplacedIn: 12 * minute, Replicas: 1, Votes: true}); m.outlook.Offline[0] != want {
		t.Errorf("%+v", m.outlook)
	}
	m.policy, m.node(2).absences = Policy{}, Absences{} // a restart of the leader puts nothing off
	m.expect(12*minute, 0, 5)
	m.expect(minute, 1, 5)
	m.node(1).down = false
	m.expect(hour, 0, 5)
	m.node(1).down = true
	m.expect(14*minute, 0, 5)
}

func TestVotesAreTakenOnlyToLowerTheMajority(t *testing.T) {
	for servers, voters := range map[int][]int{3: {3}, 4: {3, 3}, 5: {5, 3, 3}, 6: {5, 5, 3}, 7: {7, 5, 5, 3}} {
		m := newModel(t, 1).add(servers)
		for i, want := range voters {
			m.machines[i].down = true
			m.expect(hour, 0, want)
		}
	}
}

func TestAbsenceUnderHoldIsForgotten(t *testing.T) {
	m, _ := withOneDown(t, 4)
	m.do(&HoldSet{"n1", m.now().Add(2 * hour)})
	m.run(hour)
	m.node(1).down = false
	m.run(minute)
	m.do(&HoldSet{Server: "n1"})
	m.node(1).down = true
	m.expect(5*minute, 0, 4)
}

func TestNoReplicaIsSparedWhileAnotherIsDown(t *testing.T) {
	m := balancing(t, 4, 1, mib)
	m.do(&NodeJoin{Name: "n1", Node: 1, Cluster: "C", Tags: []string{"!jetstream"}})
	m.node(2).down = true
	m.expect(10*minute, 0, 4)
	m.node(2).down = false
	m.expect(minute, 1, 4)
}

func TestServerIsRemovedAfterAWeek(t *testing.T) {
	m, _ := withOneDown(t, 7)
	m.create(1, mib, 6)
	m.node(6).down = true
	m.expect(167*hour, 1, 5)
	before := len(m.Nodes())
	m.run(hour)
	if before != 7 || !m.Node("n1").Removed || m.Node("n6").Removed {
		t.Errorf("%d nodes before; %+v, %+v", before, m.Node("n1"), m.Node("n6"))
	}
}

func TestClusterOfThreeWaitsForAFourth(t *testing.T) {
	m, _ := withOneDown(t, 3)
	m.expect(hour, 0, 3)
	m.join("C").room = 12 * mib
	m.join("D")
	m.join("C", "!jetstream")
	m.expect(2*minute, 0, 5)
	if o := m.outlook.Obstacles; len(o) != 1 || !strings.Contains(o[0].Why, "cluster C with room for 10 MiB") {
		t.Errorf("%+v", o)
	}
	m.add(1).expect(minute, 1, 6)
}

func TestServersThatWentOfflineTogether(t *testing.T) {
	m, _ := withOneDown(t, 6)
	m.create(1, mib, 1, 5, 6) // has no majority
	m.node(6).down = true
	m.expect(59*minute, 0, 6)
	m.expect(hour, 1, 5)

	m, _ = withOneDown(t, 6)
	m.node(6).down = true
	m.run(30 * minute)
	m.node(6).down = false
	m.expect(5*minute, 0, 6) // n1 may be about to return, too
	m.expect(5*minute, 1, 5)
}

func TestServerThatKeepsCrashing(t *testing.T) {
	m, _ := withOneDown(t, 4)
	for range 3 {
		m.expect(4*minute, 0, 4)
		m.node(1).down = false
		m.run(minute)
		m.node(1).down = true
	}
	m.expect(4*minute, 1, 3)
}

func TestTimeWithoutQuorumOrClusterDoesNotCount(t *testing.T) {
	m, _ := withOneDown(t, 4)
	m.node(2).down = true
	m.run(2 * hour)
	if missed := m.node(3).absences.Missed(); missed != nil {
		t.Errorf("missed without a quorum: %v", missed)
	}
	for range 5 {
		m.join("D")
	}
	m.node(3).down, m.node(4).down = true, true
	m.expect(2*hour, 0, 9)
	m.node(2).down, m.node(3).down, m.node(4).down = false, false, false
	m.expect(14*minute, 0, 9)
}

func TestHoldsAndSwitch(t *testing.T) {
	for _, server := range []string{"", "n1"} {
		m, _ := withOneDown(t, 4)
		m.do(&HoldSet{server, m.now().Add(2 * hour)})
		m.State = reopen(t, m.State)
		m.expect(2*hour, 0, 4)
		m.expect(2*minute, 1, 3)
	}
	m, _ := withOneDown(t, 4)
	m.do(&HoldSet{"n4", m.now().Add(2 * hour)})
	m.expect(hour, 0, 3)
	m.do(&HoldSet{Server: "n4"})
	m.ReplaceAfter = 0
	m.expect(hour, 0, 3)
	m.ReplaceAfter = hour
	m.expect(minute, 1, 3)
}

func TestWeakestStreamsGoFirst(t *testing.T) {
	m := newModel(t, 1).add(6)
	m.create(10, 100*mib, 1, 2, 3, 4, 5)
	weak := m.create(1, 100*mib, 1, 2, 3)
	m.node(1).down, m.stalled = true, true
	m.expect(20*minute, largeCopies, 5)
	if m.moves[0].Group != weak || m.outlook.Queued != 7 {
		t.Errorf("%+v, %+v", m.moves, m.outlook)
	}
}

func TestFailedMoveIsPlannedAnew(t *testing.T) {
	for name, fail := range map[string]func(*model){
		"dies":    func(m *model) { m.node(4).down = true },
		"refuses": func(m *model) { m.node(4).refuses = true },
		"stalls":  func(m *model) { m.run(movePatience) },
	} {
		m, group := withOneDown(t, 5)
		m.stalled = true
		m.expect(16*minute, 1, 5)
		fail(m)
		m.expect(2*minute, 1, 5)
		if nodes := m.ByGroup(group).Nodes(); !slices.Equal(nodes, []base.NodeID{2, 3, 5}) {
			t.Errorf("n4 %s: the stream is on %d", name, nodes)
		}
	}
}

func TestMoveOfLargeStreamOutlastsRestart(t *testing.T) {
	m, group := withOneDown(t, 6)
	m.stalled, m.bytes[group] = true, 10_000*mib
	m.expect(16*minute, 1, 5)
	m.node(4).down = true
	m.expect(4*minute, 0, 5)
	m.do(&HoldSet{"n4", m.now().Add(5 * minute)})
	m.expect(4*minute, 0, 5)
	m.expect(4*minute, 1, 5)
}

func TestUserWinsOverAutomaticMove(t *testing.T) {
	for config, nodes := range map[string][]base.NodeID{
		`{"name":"S0","num_replicas":1}`:                            {2},
		`{"name":"S0","num_replicas":3,"placement":{"tags":["t"]}}`: {2, 3, 5},
	} {
		m, _ := withOneDown(t, 5)
		m.expect(16*minute, 1, 5)
		a := m.do(&StreamUpdate{Account: "A", Name: "S0", Config: []byte(config), Nodes: nodes}).Result.Assignment
		if a.Auto != nil || !slices.Equal(a.Nodes(), nodes) {
			t.Error(formatAssignment(a))
		}
		m.expect(hour, 0, 5)
	}
}

// balancing returns a cluster with rebalance_after, and with streams on its first three servers.
func balancing(t *testing.T, servers, streams int, bytes int64) *model {
	m := newModel(t, 1).add(servers)
	m.RebalanceAfter = hour
	m.create(streams, bytes, 1, 2, 3)
	return m
}

func TestThreeServersBecomeSix(t *testing.T) {
	for _, bytes := range []int64{0, 100 * mib} {
		m := balancing(t, 6, 36, bytes)
		m.expect(59*minute, 0, 6)
		m.expect(3*hour, 54, 6)
	}
	balancing(t, 6, 6, mib).expect(3*hour, 0, 6) // a few megabytes are no reason
}

func TestBalancingWaits(t *testing.T) {
	m := balancing(t, 4, 8, 100*mib)
	m.node(4).evacuated = true
	m.expect(2*hour, 0, 4)
	m.node(4).evacuated, m.node(1).down, m.ReplaceAfter = false, true, 0
	m.expect(2*hour, 0, 4)
	m.node(1).down, m.RebalanceAfter = false, 0
	m.expect(2*hour, 0, 4)
	m.RebalanceAfter = hour
	m.expect(2*hour, 6, 4)
}

func TestCrowdedAndExcludedServers(t *testing.T) {
	m := balancing(t, 3, 9, 10*mib)
	m.node(1).room = 100 * mib
	m.expect(minute, 0, 3)
	if o := m.outlook.Obstacles; len(o) != 1 || o[0].Reason != ServerFull {
		t.Errorf("%+v", o)
	}
	m.add(1).expect(10*minute, 1, 4)
	m.create(1, mib, 1)
	m.do(&NodeJoin{Name: "n1", Node: 1, Cluster: "C", Tags: []string{"!jetstream"}})
	m.expect(10*minute, 8, 4)
}

// TestQueuesCauseNoMovesBackAndForth fills other work queues every few hours.
func TestQueuesCauseNoMovesBackAndForth(t *testing.T) {
	m := balancing(t, 6, 12, 0)
	m.create(12, 0, 4, 5, 6)
	m.step = 10 * minute
	for shift := range 40 {
		for i, id := range m.groupIDs() {
			m.bytes[id] = 0
			if i/6 == shift%4 {
				m.bytes[id] = int64(90+m.rand.IntN(10)) * mib
			}
		}
		if shift < 8 {
			m.run(3 * hour)
		} else {
			m.expect(3*hour, 0, 6)
		}
	}
}
