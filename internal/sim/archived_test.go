package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/state/msg"
)

// archived is a stream that is backed up while messages are published to it. Its backups are
// restored to a second stream, again and again. A complete backup must contain every message that
// was acknowledged before it began, and the restored stream must match the backup.
type archived struct {
	world            *world
	config, restored api.StreamConfig
	pub              publisher

	mu     sync.Mutex
	number int // counts backups and restores
	backup *backup
	last   *backup // the newest complete backup
	work   *restoring
	holds  *backup // the source of the restored stream; nil until the last restore is complete
}

// backup is a backup that is in progress or complete.
type backup struct {
	number int
	of     *life
	began  time.Time
	must   []*publication // the messages that the backup must contain
	told   *api.StreamSnapshotResponse
	chunks [][]byte
	over   bool // complete, or given up
}

// restoring is a restore that is under way.
type restoring struct {
	number int
	of     *life
	from   *backup
	to     string // the subject to which chunks are sent
	next   int    // the index of the next chunk
	heard  time.Time
}

// patience is how long the client waits for a backup, or for the next answer to a restore, before
// it gives up.
const patience = 6 * time.Second

func newArchived(w *world) side {
	a := &archived{world: w, config: plainStream("Z", "z.>", min(w.options.Nodes, 3))}
	a.restored = plainStream("ZR", "zr.>", a.config.Replicas)
	a.pub = publisher{world: w, inbox: "arc.pub.", subjects: "z.", letter: "z"}
	return a
}

func (a *archived) streams() []api.StreamConfig { return []api.StreamConfig{a.config} }

func (a *archived) step(n *node) {
	switch p := a.world.rand.IntN(100); {
	case p < 50:
		for range 1 + a.world.rand.IntN(20) {
			a.pub.publish(n)
		}
	case p < 65:
		a.pub.retry(n)
	case p < 80:
		a.backUp(n)
	default:
		a.restore(n)
	}
}

// backUp asks for a backup, unless one is under way.
func (a *archived) backUp(n *node) {
	a.mu.Lock()
	if b := a.backup; b != nil && !b.over && now().Sub(b.began) < patience {
		a.mu.Unlock()
		return
	}
	a.number++
	b := &backup{number: a.number, of: n.life, began: now(), must: a.pub.acknowledged()}
	a.backup = b
	a.mu.Unlock()
	inbox := fmt.Sprintf("_INBOX.%s.arc.backup.%d", n.name, b.number)
	a.say(n.life, apiPrefix+"STREAM.SNAPSHOT.Z", inbox, api.StreamSnapshotRequest{DeliverSubject: inbox, ChunkSize: 1024})
}

// restore deletes the second stream so that it can be restored from the last backup, unless a
// restore is in progress.
func (a *archived) restore(n *node) {
	a.mu.Lock()
	if a.last == nil || a.work != nil && now().Sub(a.work.heard) < patience {
		a.mu.Unlock()
		return
	}
	a.number++
	a.work, a.holds = &restoring{number: a.number, of: n.life, from: a.last, heard: now()}, nil
	inbox := a.inbox(a.work, "gone")
	a.mu.Unlock()
	a.say(n.life, apiPrefix+"STREAM.DELETE.ZR", inbox, nil)
}

func (a *archived) inbox(r *restoring, kind string) string {
	return fmt.Sprintf("_INBOX.%s.arc.%s.%d", r.of.node.name, kind, r.number)
}

// say sends a document as a client of a node.
func (a *archived) say(l *life, subject, reply string, doc any) {
	var body []byte
	if doc != nil {
		var err error
		if body, err = json.Marshal(doc); err != nil {
			a.world.fail("%s: %v", subject, err)
		}
	}
	l.say(subject, reply, nil, body)
}

func (a *archived) heard(l *life, rest string, m *message) {
	kind, id, _ := strings.Cut(rest, ".")
	if kind == "pub" {
		a.pub.answered(id, m.Payload)
		return
	}
	number, err := strconv.Atoi(id)
	if err != nil {
		a.world.fail("message to %q", rest)
		return
	}
	var send func()
	a.mu.Lock()
	if b := a.backup; kind == "backup" && b != nil && b.number == number && b.of == l && !b.over {
		send = a.chunk(b, m)
	}
	if r := a.work; r != nil && r.number == number && r.of == l {
		r.heard = now()
		send = a.goOn(r, kind, slices.Clone(m.Payload))
	}
	a.mu.Unlock()
	if send != nil {
		send()
	}
}

// chunk handles a message of a backup. It returns a function that sends the reply, or nil if no
// reply is needed. The caller holds mu.
func (a *archived) chunk(b *backup, m *message) func() {
	code, _, isStatus := wire.Status(m.Header)
	switch {
	case isStatus:
		b.over = true
		if code == 204 {
			a.last = b
		}
		a.world.logf("backup %d ends with %d, %d chunks", b.number, code, len(b.chunks))
	case b.told == nil:
		b.told = new(api.StreamSnapshotResponse)
		if err := json.Unmarshal(m.Payload, b.told); err != nil || b.told.Error != nil {
			a.world.logf("backup %d: %s", b.number, m.Payload)
			b.over = true
		}
	default:
		b.chunks = append(b.chunks, slices.Clone(m.Payload))
		reply := string(m.Reply)
		if reply == "" {
			return nil
		}
		if !strings.HasSuffix(reply, fmt.Sprint(".", len(b.chunks))) {
			a.world.logf("backup %d: a chunk before %s is lost", b.number, reply)
			b.over = true
			return nil
		}
		return func() { b.of.say(reply, "", nil, nil) }
	}
	return nil
}

// goOn handles an answer during a restore. It returns a function that sends the next request, or
// nil if the restore is over. The caller holds mu.
func (a *archived) goOn(r *restoring, kind string, body []byte) func() {
	var answer api.StreamRestoreResponse
	if len(body) > 0 && json.Unmarshal(body, &answer) != nil {
		a.world.logf("restore %d: %s", r.number, body)
		a.work = nil
		return nil
	}
	switch kind {
	case "gone": // the stream was deleted, or did not exist
		cfg := *r.from.told.Config
		cfg.Name, cfg.Subjects = a.restored.Name, a.restored.Subjects
		inbox := a.inbox(r, "ready")
		return func() {
			a.say(r.of, apiPrefix+"STREAM.RESTORE.ZR", inbox, api.StreamRestoreRequest{Config: cfg, State: *r.from.told.State})
		}
	case "ready":
		r.to = answer.DeliverSubject
		if answer.Error != nil {
			a.world.logf("restore %d: %v", r.number, answer.Error)
			a.work = nil
			return nil
		}
	case "chunk":
		r.next++
		if r.next > len(r.from.chunks) {
			a.work = nil
			if answer.Error == nil {
				a.holds = r.from
			}
			a.world.logf("restore %d of backup %d: %v", r.number, r.from.number, answer.Error)
			return nil
		}
	}
	var data []byte
	if r.next < len(r.from.chunks) {
		data = r.from.chunks[r.next]
	}
	to, inbox := r.to, a.inbox(r, "chunk")
	return func() { r.of.say(to, inbox, nil, data) }
}

// unsettled continues until the second stream has been restored from a backup.
func (a *archived) unsettled(n *node) string {
	a.pub.retry(n)
	if left := a.pub.unacknowledged(); len(left) > 0 {
		return fmt.Sprintf("%d publishes are not acknowledged, %s for one", len(left), left[0].id)
	}
	a.mu.Lock()
	complete, restored := a.last != nil, a.holds != nil
	a.mu.Unlock()
	switch {
	case !complete:
		a.backUp(n)
		return "no backup is complete"
	case !restored:
		a.restore(n)
		return "no restore is complete"
	}
	return a.world.apart(a.restored)
}

func (a *archived) check() {
	a.world.eachContent(a.config.Name, func(n *node, _ *replica.Stream, list []msg.Message) {
		a.compare(n, a.config.Name, list, a.pub.acknowledged())
	})
	if a.holds == nil {
		return // unsettled has already reported this
	}
	a.world.eachContent(a.restored.Name, func(n *node, _ *replica.Stream, list []msg.Message) {
		a.compare(n, a.restored.Name, list, a.holds.must)
		if state := a.holds.told.State; uint64(len(list)) != state.Msgs {
			a.world.fail("%s: %d messages were restored, of %d", n.name, len(list), state.Msgs)
		}
	})
}

// compare checks that list, the messages of a replica, contains all publications in must.
func (a *archived) compare(n *node, name string, list []msg.Message, must []*publication) {
	at := map[uint64]string{}
	for _, m := range list {
		at[m.Seq] = string(m.Data)
	}
	for _, p := range must {
		if at[p.seq] != p.id {
			a.world.fail("%s: %s holds %q at %d, where %s was acknowledged", n.name, name, at[p.seq], p.seq, p.id)
		}
	}
}
