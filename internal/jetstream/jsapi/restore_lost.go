package jsapi

import (
	"context"
	"sync"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/links/rpc"
	"weir/internal/protocol/apierr"
	"weir/internal/router"
	"weir/internal/state/meta"
)

// restoreWatch watches a client of this server that sends a backup to another server. Such a client
// waits a long time for answers, hours for the last one. If the receiving server is lost, this
// server answers in its place, so that the client can start again.
type restoreWatch struct {
	svc      *Service
	acc      *account.Account
	receiver base.NodeID
	group    base.GroupID

	mu    sync.Mutex
	reply string // reply subject of the last chunk
	end   bool   // the last chunk was the empty final chunk
}

// watchedRestore is the description of a restore that the receiver sends before the restore begins.
type watchedRestore struct {
	Group   base.GroupID `json:"group"`
	Account string       `json:"account"`
	Deliver string       `json:"deliver"` // where the client sends the backup
}

// methodWatchRestore asks the client's server to watch a restore.
var methodWatchRestore = rpc.Method[watchedRestore, rpc.None]{Number: 33, Limit: restoreLook}

const (
	restoreLook = time.Second
	// refusalTime is how long the receiver may take to tell the client why a restore has failed.
	// After that it is assumed to be suspended.
	refusalTime = 3 * time.Second
)

// haveWatched asks the client's server to watch this restore, unless the client is connected to
// this server.
func (in *restoreReceiver) haveWatched(deliver string) {
	if in.Origin == in.node.ID() {
		return
	}
	w := watchedRestore{in.st.Group().ID(), in.Account, deliver}
	if _, err := methodWatchRestore.Call(in.svc.ctx, in.node.Calls(), in.Origin, w); err != nil {
		in.svc.cfg.Logger.Debugf("Restore of stream %s > %s: the client's server does not watch it: %v", in.Account, in.st.Name(), err)
	}
}

func (s *Service) handleWatchRestore(_ context.Context, from base.NodeID, r watchedRestore) (none rpc.None, err error) {
	w := &restoreWatch{svc: s, acc: s.cfg.Accounts.Account(r.Account), receiver: from, group: r.Group}
	if w.acc == nil {
		return none, nil
	}
	sub, err := s.cfg.Router.Subscribe(w.acc, r.Deliver, "", w.note, router.SubOptions{Local: true})
	if err == nil && !s.spawn(func() { w.run(sub) }) {
		s.cfg.Router.Unsubscribe(sub)
	}
	return none, err
}

// note records each chunk that the client sends to the receiver.
func (w *restoreWatch) note(_ *router.Sub, _ router.Source, m *router.Msg) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reply, w.end = string(m.Reply), len(m.Payload) == 0
}

func (w *restoreWatch) run(sub *router.Sub) {
	s := w.svc
	var a *meta.Assignment
	linked := true
	for look := true; look; look = linked && a != nil && a.Restoring && base.Sleep(s.cfg.Clock, restoreLook, s.ctx.Done()) {
		s.node.View(func(st *meta.State) { a = st.ByGroup(w.group) })
		linked = s.node.Linked(w.receiver)
	}
	if linked && a == nil {
		base.Sleep(s.cfg.Clock, refusalTime, s.ctx.Done())
	}
	s.cfg.Router.Unsubscribe(sub)
	w.mu.Lock()
	defer w.mu.Unlock()
	if (a == nil || a.Restoring) && w.reply != "" && s.ctx.Err() == nil {
		s.cfg.Router.Publish(w.acc, router.Internal, &router.Msg{Subject: []byte(w.reply), Payload: refusal(apierr.WeirRestoreAgain, w.end)})
	}
}
