package resolver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"weir/internal/base"
	"weir/internal/config"
)

// Subjects of the requests between servers.
const (
	lookUpSubject = "$SYS.REQ.ACCOUNT.%s.CLAIMS.LOOKUP"
	syncSubject   = "$SYS.REQ.SERVER.%s.CLAIMS.SYNC"
)

// expireInterval is the time between two checks for expired accounts.
const expireInterval = time.Minute

// peerStart is how long a server that is new in the cluster may take until it answers.
const peerStart = 2 * time.Second

// errTimeout means that not all servers that were asked have answered in time.
var errTimeout = errors.New("fetching jwt timed out")

// Start begins to ask other servers for accounts and, for a FULL resolver, to compare directories
// with them.
func (r *Resolver) Start(operator Operator, peers Peers) {
	r.mu.Lock()
	r.operator, r.peers = operator, peers
	r.mu.Unlock()
	if r.dir != nil {
		r.running.Go(r.work)
	}
}

// Stop ends what Start began.
func (r *Resolver) Stop() {
	close(r.quit)
	r.running.Wait()
}

// PeerUp is called when another server has joined.
func (r *Resolver) PeerUp() {
	select {
	case r.syncNow <- struct{}{}:
	default: // a sync is already pending
	}
}

func (r *Resolver) work() {
	expire := r.cfg.Clock.NewTicker(expireInterval)
	defer expire.Stop()
	compare, timer := base.Due(r.cfg.Clock, r.settings.Load().Interval)
	defer func() { timer.Stop() }()
	again := false // the next comparison is with all servers
	for turn := 0; ; turn++ {
		pause := r.settings.Load().Interval
		select {
		case <-r.quit:
			return
		case <-expire.C():
			if err := r.dir.expire(); err != nil {
				r.cfg.Logger.Errorf("Account resolver: remove expired accounts: %v", err)
			}
			continue
		case <-compare:
			if again {
				r.syncWithAll()
			} else {
				r.syncWithOne(turn)
			}
			again = false
		case <-r.syncNow:
			r.syncWithAll()
			again, pause = true, min(pause, peerStart)
		}
		timer.Stop()
		compare, timer = base.Due(r.cfg.Clock, pause)
	}
}

// within returns a context that ends after the resolver's time limit, and with Stop.
func (r *Resolver) within(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := r.cfg.Clock.AfterFunc(r.settings.Load().Timeout, func() { cancel(errTimeout) })
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

func (r *Resolver) others() (Operator, Peers) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.operator, r.peers
}

// lookUp asks the other servers for an account, and stores the first valid JWT that arrives. It
// ignores a JWT whose account was deleted since, as the answering server may not know that yet.
func (r *Resolver) lookUp(ctx context.Context, key string) (string, error) {
	operator, peers := r.others()
	if peers == nil {
		return "", ErrNotFound
	}
	ctx, cancel := r.within(ctx)
	defer cancel()
	var found *claims
	err := peers.Ask(ctx, fmt.Sprintf(lookUpSubject, key), nil, func(answer []byte) bool {
		c, err := decode(string(answer))
		if err == nil && c.key == key && operator.Check(key, c.token) == nil && !r.dir.wasDeleted(c) {
			found = c
		}
		return found == nil
	})
	switch {
	case found == nil && err != nil:
		return "", context.Cause(ctx)
	case found == nil:
		return "", ErrNotFound
	}
	if _, err := r.dir.merge(found); err != nil {
		r.cfg.Logger.Warnf("Account resolver: store account %s: %v", key, err)
	}
	return found.token, nil
}

// syncRequest asks for the accounts whose keys sort after After, unless both directories have the
// same State.
type syncRequest struct {
	State string `json:"state"`
	After string `json:"after,omitempty"`
}

// syncAnswer holds one page of accounts. More means that further pages follow.
type syncAnswer struct {
	Deleted  tombstones    `json:"deleted,omitempty"`
	Accounts []syncAccount `json:"accounts,omitempty"`
	More     bool          `json:"more,omitempty"`
}

type syncAccount struct {
	Key    string    `json:"key"`
	Token  string    `json:"jwt"`
	Stored time.Time `json:"stored"`
}

// syncPage is the size in bytes of the JWTs after which a page ends.
const syncPage = 256 << 10

// Sync answers the request of another server that compares directories.
func (r *Resolver) Sync(body []byte) (any, error) {
	var req syncRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, err
	}
	return r.dir.page(&req)
}

// syncWithOne compares directories with one other server, a different one on each turn.
func (r *Resolver) syncWithOne(turn int) {
	_, peers := r.others()
	if r.Type() == config.ResolverFull {
		if servers := peers.Servers(); len(servers) > 0 {
			r.syncWith(servers[turn%len(servers)])
		}
	}
}

func (r *Resolver) syncWithAll() {
	_, peers := r.others()
	if r.Type() == config.ResolverFull {
		for _, server := range peers.Servers() {
			r.syncWith(server)
		}
	}
}

// syncWith copies the newer JWTs and deletions from another server.
func (r *Resolver) syncWith(server string) {
	_, own := r.dir.list()
	req := syncRequest{State: fmt.Sprintf("%x", own)}
	for more := true; more; {
		answer, err := r.askSync(server, &req)
		if err == nil {
			err = r.take(answer)
		}
		if err != nil {
			r.cfg.Logger.Warnf("Account resolver: compare accounts with server %s: %v", server, err)
			return
		}
		if more = answer.More && len(answer.Accounts) > 0; more {
			req.After = answer.Accounts[len(answer.Accounts)-1].Key
		}
	}
}

func (r *Resolver) askSync(server string, req *syncRequest) (*syncAnswer, error) {
	body, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	_, peers := r.others()
	ctx, cancel := r.within(context.Background())
	defer cancel()
	answer := &syncAnswer{}
	asked := peers.Ask(ctx, fmt.Sprintf(syncSubject, server), body, func(text []byte) bool {
		err = json.Unmarshal(text, answer)
		return false
	})
	return answer, errors.Join(asked, err)
}

func (r *Resolver) take(answer *syncAnswer) error {
	operator, _ := r.others()
	if r.settings.Load().AllowDelete {
		gone, err := r.dir.learn(answer.Deleted, operator.SystemAccount())
		for _, key := range gone {
			operator.Removed(key)
		}
		if err != nil {
			return err
		}
	}
	for _, a := range answer.Accounts {
		c, err := decode(a.Token)
		if err == nil {
			err = operator.Check(a.Key, a.Token)
		}
		if err != nil {
			r.cfg.Logger.Warnf("Account resolver: another server has a JWT of account %s that is not taken: %v", a.Key, err)
			continue
		}
		c.stored = a.Stored
		stored, err := r.dir.merge(c)
		if err != nil {
			return err
		}
		if stored {
			r.updated(operator, c)
		}
	}
	return nil
}
