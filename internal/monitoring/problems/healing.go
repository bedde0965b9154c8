package problems

import (
	"fmt"
	"slices"

	"weir/internal/base"
	"weir/internal/state/meta"
)

// What the cluster does by itself is no problem, and raises no alert. It is shown in notes. What it
// should do and cannot is a problem.

// Healing has the facts about automatic repairs and moves.
type Healing struct {
	Holds []meta.Hold
	// Upgrading means that the upgrade to this release is not finished.
	Upgrading bool
	// Voteless lists the offline servers that have lost their votes. Learners names all servers
	// without a vote.
	Voteless []Peer
	Learners []string
	// Emptied are the voters that were replaced in all their streams.
	Emptied []string
	// Received is how many bytes the running moves have brought to this server.
	Received int64
	// Copies are the replicas on this server that catch up from snapshots.
	Copies []Copy
	// Only the meta leader has an Outlook. It has an Imbalance if rebalance_after would help.
	Outlook   *meta.Outlook
	Imbalance *meta.Imbalance
}

// Activity is the part of a Report about what the cluster does by itself. It names no stream.
type Activity struct {
	Notes []string `json:"notes,omitempty"`
	// Moves describes the running moves, and Bytes is the size of their streams and of those that
	// wait. Both come from the meta leader. Each server reports how much of that it has Received.
	Moves    string `json:"moves,omitempty"`
	Bytes    int64  `json:"bytes,omitempty"`
	Received int64  `json:"received,omitempty"`
}

func (s *search) note(format string, args ...any) {
	s.report.Activity.Notes = append(s.report.Activity.Notes, fmt.Sprintf(format, args...))
}

func (s *search) healing() {
	h := &s.Healing
	s.report.Activity.Received = h.Received
	for _, hold := range h.Holds {
		who := "All servers are"
		if hold.Server != "" {
			who = serverName(hold.Server) + " is"
		}
		s.note("%s on hold until %s: no repair, move or loss of a vote.", who, base.FormatTime(hold.Until.UTC()))
	}
	s.copies(h.Copies)
	if h.Upgrading {
		s.note(`The upgrade to Weir %s is not finished. "weir upgrade" shows until when you can go back, and to which release.`, base.Version)
	}
	if h.Outlook == nil {
		return
	}
	s.announce(h.Outlook)
	s.describeMoves(h.Outlook)
	for _, o := range h.Outlook.Obstacles {
		s.obstacle(&o)
	}
	if list := h.Outlook.Differing; len(list) > 0 {
		s.add(Problem{
			Kind: SettingsDiffer, Severity: Warning, Title: "The servers have different settings for repairs and balancing",
			Cause:  fmt.Sprintf("The values of %s count while it leads the cluster. They differ on %s.", serverName(s.Server), names(list, len(list))),
			Action: "Give all servers the same replace_offline_after and rebalance_after, and reload them.",
		})
	}
}

// announce says what will happen, and what will not.
func (s *search) announce(o *meta.Outlook) {
	for _, x := range o.Offline {
		var f meta.Forecast
		if i := slices.IndexFunc(o.Forecasts, func(f meta.Forecast) bool { return f.Server == x.Name }); i >= 0 {
			f = o.Forecasts[i]
		}
		switch {
		case x.Kept != "" && (x.Replicas > 0 || x.Votes):
			s.note("%s is not replaced: %s.", serverName(x.Name), x.Kept)
		case x.ReplacedIn > 0 && f.Blocked > 0:
			others := ""
			if f.Placed > 0 {
				others = " The others move in " + Duration(x.ReplacedIn) + "."
			}
			s.note("%s cannot be replaced: no other server can take %s of its replicas.%s Start it again, or add a suitable server.", serverName(x.Name), number(f.Blocked), others)
		case x.ReplacedIn > 0 && f.Placed > 0:
			s.note("%s is replaced in %s, unless it returns.", serverName(x.Name), Duration(x.ReplacedIn))
		}
	}
	if o.RebalanceIn > 0 {
		s.note("The servers are filled unevenly. Balancing begins in %s.", Duration(o.RebalanceIn))
	}
	const advice = "Set rebalance_after in the jetstream block, and replicas move by themselves."
	switch x := s.Healing.Imbalance; {
	case x == nil:
	case x.Crowded:
		s.note("%s is nearly full, and %s has room. %s", serverName(x.From), serverName(x.To), advice)
	default:
		s.note("%s stores next to nothing, compared with %s. %s", serverName(x.To), serverName(x.From), advice)
	}
}

// leaveReasons say in a few words why replicas leave a server.
var leaveReasons = map[meta.MoveReason]string{
	meta.ServerOffline: "offline", meta.ServerFull: "nearly full", meta.ServerExcluded: "tagged !jetstream", meta.ClusterUneven: "fuller than others",
}

func (s *search) describeMoves(o *meta.Outlook) {
	if len(o.Moves) == 0 {
		return
	}
	a := &s.report.Activity
	a.Bytes = o.QueuedBytes
	var from, to []string
	for _, m := range o.Moves {
		from, to = append(from, serverName(m.From)+" ("+leaveReasons[m.Reason]+")"), append(to, serverName(m.To))
		a.Bytes += m.Bytes
	}
	from, to = sortedSet(from), sortedSet(to)
	a.Moves = fmt.Sprintf("%s from %s to %s", counted(len(o.Moves), "replica is moving", "replicas are moving"), names(from, len(from)), names(to, len(to)))
	if o.Queued > 0 {
		a.Moves += ", and " + counted(o.Queued, "more waits", "more wait")
	}
}

func sortedSet(list []string) []string {
	slices.Sort(list)
	return slices.Compact(list)
}

func (s *search) obstacle(o *meta.Obstacle) {
	replicas := counted(o.Streams, "replica", "replicas") + " of " + serverName(o.Server)
	p := Problem{
		Kind: MoveBlocked, Severity: Warning, Subject: Subject{Server: o.Server}, Title: replicas + " cannot move, although it is " + leaveReasons[o.Reason],
		Cause: sentence("For one of the streams, " + o.Why), Detail: "no suitable server for stream " + o.Account + " > " + o.Stream,
		Action: "Add such a server, or make room on one. The replicas then move by themselves.",
	}
	if o.Reason == meta.ServerOffline {
		p.Kind, p.Title = RepairBlocked, replicas+" cannot be replaced"
		p.Action = "Start the server that is offline, or add a suitable one. The repair then runs by itself."
	}
	s.add(p)
}

// replaced reports an offline server that the cluster no longer needs.
func (s *search) replaced(peer Peer) {
	s.add(Problem{
		Kind: ServerReplaced, Severity: Warning, Subject: Subject{Server: peer.Name}, Since: s.now.Add(-peer.Away),
		Title: "Server " + serverName(peer.Name) + " is offline and was replaced", Cause: "No replica and no vote is left there.",
		Action: `Start such a server again, or remove it with "nats server cluster peer-remove". Otherwise it is removed after a week.`,
	})
}

// mergeNotes returns each note of the reports once, after one about the running moves.
func mergeNotes(reports []Report) (notes []string) {
	var sum Activity
	for _, r := range reports {
		notes = append(notes, r.Activity.Notes...)
		sum.Received += r.Activity.Received
		if r.Activity.Moves != "" {
			sum.Moves, sum.Bytes = r.Activity.Moves, r.Activity.Bytes
		}
	}
	notes = sortedSet(notes)
	if sum.Moves == "" {
		return notes
	}
	return slices.Insert(notes, 0, fmt.Sprintf("%s: %s left to copy.", sum.Moves, base.Size(max(sum.Bytes-sum.Received, 0))))
}
