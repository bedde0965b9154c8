package problems

import (
	"slices"
	"testing"
	"time"

	"weir/internal/state/meta"
)

func TestRunningRepairIsANoteAndNoProblem(t *testing.T) {
	now := time.Unix(1e9, 0)
	move := meta.RunningMove{From: "n1", To: "n4", Reason: meta.ServerOffline, Bytes: 30 << 20}
	outlook := &meta.Outlook{Moves: []meta.RunningMove{move, move}, Queued: 3, QueuedBytes: 40 << 20}
	st := Merge([]Report{
		new(Finder).Find(&Facts{Server: "n2", Healing: Healing{Outlook: outlook}}, now),
		new(Finder).Find(&Facts{Server: "n4", Healing: Healing{Received: 25 << 20}}, now),
	}, now)
	want := []string{"2 replicas are moving from n1 (offline) to n4, and 3 more wait: 75 MiB left to copy."}
	if st.Status != OK || !slices.Equal(st.Notes, want) {
		t.Errorf("%s, %q", st.Status, st.Notes)
	}
}

func TestLastingObstaclesAndDifferencesAreProblems(t *testing.T) {
	f := &Facts{Server: "n2", Healing: Healing{Outlook: &meta.Outlook{
		Differing: []string{"n3"},
		Obstacles: []meta.Obstacle{{Server: "n1", Reason: meta.ServerOffline, Streams: 2}, {Server: "n3", Reason: meta.ServerFull, Streams: 1}},
	}}}
	finder, now := new(Finder), time.Unix(1e9, 0)
	for _, want := range [][]Kind{{RepairBlocked, MoveBlocked}, {RepairBlocked, MoveBlocked, SettingsDiffer}} {
		var got []Kind
		for _, p := range finder.Find(f, now).Problems {
			got = append(got, p.Kind)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
		now = now.Add(moment)
	}
}
