package endtoend

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/server/servertest"
)

// TestScaleAndMove scales and moves streams on five servers while clients publish and consume. No
// message or ack is lost, and the consumers move with their stream.
func TestScaleAndMove(t *testing.T) {
	sub := func(name string, show func(r *servertest.APICluster, t *testing.T)) {
		virtualtest.Case(t, name, func(t *testing.T) { show(servertest.StartAPICluster(t, 5), t) })
	}
	sub("TestScale", streamScales)
	sub("TestMove", streamMoves)
	sub("TestChange", streamChangesAtOnce)
	sub("TestRefused", refusedChanges)
	sub("TestPeerRemove", peerIsRemoved)
	sub("TestMoveByTags", streamMovesByTags)
	sub("TestEvacuate", serverIsEvacuated)
	sub("TestStalledLeader", leaderStalls)
}

// load publishes to a stream and consumes it with a durable consumer until stop is called.
type load struct {
	r         *servertest.APICluster
	stream    string
	quit      chan struct{}
	done      chan struct{} // closed when publishing has ended
	work      sync.WaitGroup
	published int
	seen      map[uint64]bool // by sequence: whether its ack was confirmed
}

func loadOf(r *servertest.APICluster, stream, consumer string) *load {
	l := &load{r: r, stream: stream, quit: make(chan struct{}), done: make(chan struct{}), seen: map[uint64]bool{}}
	l.work.Go(func() {
		defer close(l.done)
		pace := time.NewTicker(time.Millisecond) // leaves processor time for other work
		defer pace.Stop()
		for i := 0; ; i++ {
			select {
			case <-l.quit:
				return
			case <-pace.C:
			}
			if err := r.TryPublish(stream+".x", jetstream.WithMsgID(fmt.Sprint(i))); err != nil {
				r.T.Errorf("message %d: %v", i, err)
				return
			}
			l.published++
		}
	})
	l.work.Go(func() { l.consume(consumer) })
	return l
}

// consume fetches and acks messages, with confirmation, until publishing has ended and the consumer
// has no messages left.
func (l *load) consume(name string) {
	stopped := false
	for r := l.r; r.Ctx.Err() == nil; {
		select {
		case <-l.done:
			stopped = true
		default:
		}
		cons, err := r.JS.Consumer(r.Ctx, l.stream, name)
		if err != nil {
			r.T.Errorf("consumer %s: %v", name, err)
			return
		}
		batch, err := cons.Fetch(50, jetstream.FetchMaxWait(300*time.Millisecond))
		if err != nil {
			r.T.Errorf("consumer %s: %v", name, err)
			return
		}
		n := 0
		for m := range batch.Messages() {
			n++
			l.take(m)
		}
		if stopped && n == 0 {
			if info, err := cons.Info(r.Ctx); err == nil && info.NumPending == 0 && info.NumAckPending == 0 {
				return
			}
		}
	}
}

func (l *load) take(m jetstream.Msg) {
	meta, err := m.Metadata()
	if err != nil {
		l.r.T.Error(err)
		return
	}
	if l.seen[meta.Sequence.Stream] {
		l.r.T.Errorf("message %d came again after its ack was confirmed", meta.Sequence.Stream)
	}
	ctx, cancel := context.WithTimeout(l.r.Ctx, servertest.RequestTime)
	defer cancel()
	if err := m.DoubleAck(ctx); err != nil {
		l.r.T.Errorf("ack of message %d: %v", meta.Sequence.Stream, err)
		return
	}
	l.seen[meta.Sequence.Stream] = true
}

// stop ends the load and checks that every published message is stored and was consumed.
func (l *load) stop() {
	l.r.T.Helper()
	close(l.quit)
	l.work.Wait()
	info := l.r.Info(l.stream)
	if int(info.State.Msgs) < l.published || len(l.seen) < l.published || l.published == 0 {
		l.r.T.Errorf("%d published, %d in the stream, %d consumed", l.published, info.State.Msgs, len(l.seen))
	}
}

// settled waits until a stream has n members, all of them current, and no pending membership
// change.
func settled(r *servertest.APICluster, name string, n int) *api.ClusterInfo {
	r.T.Helper()
	var c *api.ClusterInfo
	var a *servertest.Answer
	defer func() {
		if r.T.Failed() {
			r.T.Logf("%s", a.Raw)
		}
	}()
	r.Until(fmt.Sprintf("%s on %d servers", name, n), func() bool {
		if a = r.Ask(r.App, "STREAM.INFO."+name, nil); a.Error != nil {
			return false
		}
		info := new(api.StreamInfo)
		a.Into(r.T, info)
		c = info.Cluster
		behind := func(p *api.PeerInfo) bool { return !p.Current || p.Pending }
		return c.Leader != "" && len(c.Replicas) == n-1 && c.Desired == nil && !slices.ContainsFunc(c.Replicas, behind)
	})
	return c
}

func streamScales(r *servertest.APICluster, t *testing.T) {
	r.Stream("SC", 1)
	r.Consumer("SC", "c", durable("c", `"ack_wait":2000000000`))
	l := loadOf(r, "SC", "c")
	was := settled(r, "SC", 1)
	for _, n := range []int{3, 5, 3, 1} {
		if a := r.Update("SC", func(c *api.StreamConfig) { c.Replicas = n }); a.Error != nil {
			t.Fatalf("to %d: %s", n, a.Raw)
		}
		c := settled(r, "SC", n)
		if n < len(was.Replicas)+1 && c.Leader != was.Leader {
			t.Errorf("from %v to %d: %s leads, %s did", servertest.Members(was), n, c.Leader, was.Leader)
		}
		if kept := func(p string) bool { return slices.Contains(servertest.Members(c), p) }; n > len(was.Replicas)+1 && slices.ContainsFunc(servertest.Members(was), func(p string) bool { return !kept(p) }) {
			t.Errorf("from %v to %v", servertest.Members(was), servertest.Members(c))
		}
		if len(was.Replicas) > 0 && len(c.Replicas) > 0 && was.RaftGroup != c.RaftGroup {
			t.Errorf("group %s became %s", was.RaftGroup, c.RaftGroup)
		}
		r.Until("the consumer has the stream's members", func() bool {
			got := servertest.Members(r.ConsumerInfo("SC", "c").Cluster)
			return len(got) == n && got[0] != "" && !slices.ContainsFunc(got, func(p string) bool { return !slices.Contains(servertest.Members(c), p) })
		})
		was = c
	}
	l.stop()
	if a := r.Update("SC", func(c *api.StreamConfig) { c.Placement = &api.Placement{Tags: []string{was.Leader}} }); a.Error != nil {
		t.Fatalf("%s", a.Raw)
	}
	settled(r, "SC", 1)
	if a := r.Update("SC", func(c *api.StreamConfig) { c.Replicas, c.Placement = 3, nil }); a.Error != nil {
		t.Fatalf("leaving out the placement: %s", a.Raw)
	}
	settled(r, "SC", 3)
	if p := r.Info("SC").Config.Placement; p != nil {
		t.Errorf("placement %+v was left out", p)
	}
	sameOnAll(r, "SC")
}

func streamMoves(r *servertest.APICluster, t *testing.T) {
	r.Stream("MV", 2, onlyOn(excludes("n3", "n4", "n5")...))
	r.Consumer("MV", "c", durable("c", `"ack_wait":2000000000`))
	l := loadOf(r, "MV", "c")
	settled(r, "MV", 2)
	before := r.ConsumerInfo("MV", "c")
	move := func(tags []string) {
		t.Helper()
		if a := r.Update("MV", func(c *api.StreamConfig) { c.Placement = &api.Placement{Tags: tags} }); a.Error != nil {
			t.Fatalf("move: %s", a.Raw)
		}
	}
	move(excludes("n1", "n2", "n3"))
	c := settled(r, "MV", 2)
	if got := slices.Sorted(slices.Values(servertest.Members(c))); !slices.Equal(got, []string{"n4", "n5"}) {
		t.Errorf("on %v", got)
	}
	r.Until("the consumer moved", func() bool {
		info := r.ConsumerInfo("MV", "c")
		if info.AckFloor.Stream < before.AckFloor.Stream || info.Delivered.Stream < before.Delivered.Stream {
			t.Fatalf("from %+v back to %+v", before, info)
		}
		return info.Cluster.Leader == "n4" || info.Cluster.Leader == "n5"
	})
	// The system account moves the stream off a server, and cancels the move if it is not complete
	// yet.
	move(excludes("n2"))
	if got := servertest.Members(settled(r, "MV", 2)); !slices.Contains(got, "n4") || !slices.Contains(got, "n5") {
		t.Errorf("on %v: those that suit should stay", got)
	}
	r.Must(r.Sys, "ACCOUNT.STREAM.MOVE.APP.MV", `{"server":"n4"}`)
	a := r.Ask(r.Sys, "ACCOUNT.STREAM.CANCEL_MOVE.APP.MV", nil)
	if a.Error != nil && a.Code() != int(apierr.JSStreamReconfigureNotInProgressErr.ErrCode) {
		t.Errorf("%s", a.Raw)
	}
	settled(r, "MV", 2)
	l.stop()
	sameOnAll(r, "MV")
}

// streamChangesAtOnce updates a stream several times, finally its retention, while the leaders of
// the stream and of its consumer step down.
func streamChangesAtOnce(r *servertest.APICluster, t *testing.T) {
	r.Stream("CH", 3)
	r.Consumer("CH", "c", durable("c", `"ack_wait":2000000000`))
	l := loadOf(r, "CH", "c")
	for i, change := range []func(*api.StreamConfig){
		func(c *api.StreamConfig) { c.Subjects = append(c.Subjects, "CH2.>") },
		func(c *api.StreamConfig) { c.MaxMsgs, c.MaxAge = 1_000_000, time.Hour },
		func(c *api.StreamConfig) { c.Compression, c.Duplicates = api.S2Compression, time.Minute },
		func(c *api.StreamConfig) { c.Retention = api.InterestRetention },
	} {
		before := r.ConsumerInfo("CH", "c").AckFloor.Stream
		if a := r.Update("CH", change); a.Error != nil {
			t.Fatalf("change %d: %s", i, a.Raw)
		}
		r.Must(r.App, "STREAM.LEADER.STEPDOWN.CH", nil)
		r.Must(r.App, "CONSUMER.LEADER.STEPDOWN.CH.c", nil)
		r.Until("the consumer goes on", func() bool { return r.ConsumerInfo("CH", "c").AckFloor.Stream > before+20 })
	}
	close(l.quit)
	l.work.Wait()
	if len(l.seen) < l.published || l.published == 0 {
		t.Errorf("%d published, %d consumed", l.published, len(l.seen))
	}
	if state := r.Info("CH").State; state.Msgs != 0 || int(state.LastSeq) < l.published {
		t.Errorf("everything was acked: %+v of %d", state, l.published)
	}
	sameOnAll(r, "CH")
}

func refusedChanges(r *servertest.APICluster, t *testing.T) {
	r.Stream("RF", 3)
	edit := func(change func(*api.StreamConfig)) int {
		a := r.Update("RF", change)
		return a.Code()
	}
	for _, c := range []struct {
		what   string
		change func(*api.StreamConfig)
		want   int
	}{
		{"storage", func(c *api.StreamConfig) { c.Storage = api.MemoryStorage }, 10052},
		{"move and scale", func(c *api.StreamConfig) { c.Replicas, c.Placement = 1, &api.Placement{Tags: []string{"n1"}} }, 10123},
		{"more than there are", func(c *api.StreamConfig) { c.Replicas = 7 }, 10052},
		{"nowhere", func(c *api.StreamConfig) { c.Placement = &api.Placement{Tags: []string{"nowhere"}} }, 10005},
	} {
		if got := edit(c.change); got != c.want {
			t.Errorf("%s: %d, want %d", c.what, got, c.want)
		}
	}
	r.Refused(r.App, "STREAM.UPDATE.NONE", limited("NONE", ""), 10059)
	r.Stream("RF2", 1)
	if a := r.Update("RF2", func(c *api.StreamConfig) { c.Subjects = []string{"RF.x"} }); a.Code() != 10065 {
		t.Errorf("overlap: %s", a.Raw)
	}
}

func peerIsRemoved(r *servertest.APICluster, t *testing.T) {
	r.Stream("PR", 3, onlyOn(excludes("n5")...))
	r.Publish("PR.x", 20)
	c := settled(r, "PR", 3)
	victim := c.Replicas[0].Name
	r.Must(r.App, "STREAM.PEER.REMOVE.PR", `{"peer":"`+victim+`"}`)
	without(r, "PR", victim)
	if got := servertest.Members(settled(r, "PR", 3)); slices.Contains(got, victim) || slices.Contains(got, "n5") {
		t.Errorf("%v without %s", got, victim)
	}
	sameOnAll(r, "PR")
	r.Refused(r.App, "STREAM.PEER.REMOVE.PR", `{"peer":"nobody"}`, 10040)
	// Remove a member by its peer id when no server can replace it. The group continues with fewer
	// members.
	r.Stream("PR3", 3, onlyOn(excludes("n4", "n5")...))
	c = settled(r, "PR3", 3)
	r.Refused(r.App, "STREAM.PEER.REMOVE.PR3", `{"peer":"`+c.Replicas[0].Peer+`"}`, 10075)
	without(r, "PR3", c.Replicas[0].Name)
	settled(r, "PR3", 2)
	r.Stream("PR1", 1, onlyOn("n2"))
	r.Refused(r.App, "STREAM.PEER.REMOVE.PR1", `{"peer":"n2"}`, 10075)
	if got := servertest.Members(settled(r, "PR1", 1)); got[0] != "n2" {
		t.Errorf("%v", got)
	}
}

// streamMovesByTags checks that a move request can name a server, a cluster or tags, and that a
// move does not change the stream's configured placement.
func streamMovesByTags(r *servertest.APICluster, t *testing.T) {
	r.Stream("MW", 1)
	r.Publish("MW.x", 20)
	at := settled(r, "MW", 1).Leader
	to := "n2"
	if at == to {
		to = "n3"
	}
	r.Refused(r.Sys, "ACCOUNT.STREAM.MOVE.APP.MW", nil, 10003)
	r.Refused(r.Sys, "ACCOUNT.STREAM.MOVE.APP.NONE", `{"tags":["n1"]}`, 10059)
	r.Refused(r.Sys, "ACCOUNT.STREAM.MOVE.APP.MW", `{"cluster":"elsewhere"}`, 10005)
	r.Refused(r.Sys, "ACCOUNT.STREAM.MOVE.APP.MW", `{"server":"n9"}`, 10044)
	a := r.Refused(r.Sys, "ACCOUNT.STREAM.MOVE.APP.MW", `{"tags":["none"]}`, 10005)
	if want := "no suitable peers for placement, tags not matched ['none']"; a.Error.Description != want {
		t.Errorf("%q, want %q", a.Error.Description, want)
	}
	r.Must(r.Sys, "ACCOUNT.STREAM.MOVE.APP.MW", fmt.Sprintf(`{"tags":[%q]}`, to))
	r.Until("the stream is on "+to, func() bool {
		c := r.Info("MW").Cluster
		return c.Leader == to && len(c.Replicas) == 0 && c.Desired == nil
	})
	if info := r.Info("MW"); info.State.Msgs != 20 || info.Config.Placement != nil {
		t.Errorf("%d messages, placement %+v", info.State.Msgs, info.Config.Placement)
	}
	r.Must(r.Sys, "ACCOUNT.STREAM.MOVE.APP.MW", fmt.Sprintf(`{"server":%q,"cluster":"test"}`, to))
	r.Until("the stream is off "+to, func() bool {
		c := r.Info("MW").Cluster
		return c.Leader != to && len(c.Replicas) == 0
	})
}

// serverIsEvacuated checks that an evacuation moves all replicas off a server, and that it reports
// an error for a stream that no other server can take.
func serverIsEvacuated(r *servertest.APICluster, t *testing.T) {
	r.Stream("EV1", 1, onlyOn("n5"))
	r.Update("EV1", func(c *api.StreamConfig) { c.Placement = nil })
	r.Stream("EV3", 3, onlyOn(excludes("n1", "n2")...))
	r.Update("EV3", func(c *api.StreamConfig) { c.Placement = nil })
	r.Publish("EV3.x", 20)
	r.Refused(r.Sys, "SERVER.EVACUATE", nil, 10003)
	r.Refused(r.Sys, "SERVER.EVACUATE", `{"peer":"n9"}`, 10044)
	stays := r.Stream("EVN", 1, onlyOn("n5"))
	r.Refused(r.Sys, "SERVER.EVACUATE", `{"peer":"n5"}`, 10075)
	r.Must(r.App, "STREAM.DELETE."+stays.Config.Name, nil)
	r.Must(r.Sys, "SERVER.EVACUATE", `{"peer":"n5"}`)
	for name, replicas := range map[string]int{"EV1": 1, "EV3": 3} {
		without(r, name, "n5")
		settled(r, name, replicas)
	}
	sameOnAll(r, "EV3")
}

// without waits until a server is no member of a stream any more.
func without(r *servertest.APICluster, name, server string) {
	r.T.Helper()
	r.Until(server+" left "+name, func() bool { return !slices.Contains(servertest.Members(r.Info(name).Cluster), server) })
}

// leaderStalls checks that the meta leader scales a stream down without waiting for the stream's
// leader, which is offline.
func leaderStalls(r *servertest.APICluster, t *testing.T) {
	r.Stream("ST", 3, onlyOn(excludes("n4", "n5")...))
	c := settled(r, "ST", 3)
	if c.Leader == "n1" {
		r.Must(r.App, "STREAM.LEADER.STEPDOWN.ST", `{"placement":{"preferred":"n2"}}`)
		c = settled(r, "ST", 3)
	}
	stopServer(r, c.Leader)
	a := r.Ask(r.App, "STREAM.UPDATE.ST", api.StreamConfig{Name: "ST", Subjects: []string{"ST.>"}, Replicas: 1,
		Retention: api.LimitsRetention, Storage: api.FileStorage, Placement: &api.Placement{Tags: excludes("n4", "n5")}})
	if a.Error != nil {
		t.Fatalf("%s", a.Raw)
	}
	if got := servertest.Members(settled(r, "ST", 1)); got[0] == c.Leader {
		t.Errorf("on %v, which is down", got)
	}
}
