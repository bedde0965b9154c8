package takeover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/host/hostfs"
	"weir/internal/links/rpc"
	"weir/internal/protocol/api"
	"weir/internal/store/natsstore"
)

// These are the calls between nodes. The numbers are part of the wire format and are never reused.
var (
	// methodReport asks what a server's old store holds for the given accounts, or for all accounts
	// if the list is empty.
	methodReport = rpc.Method[[]string, *report]{Number: 30, Limit: time.Minute}
	// methodConsumers asks which consumers of a stream a server's old store holds.
	methodConsumers = rpc.Method[streamName, *heldConsumers]{Number: 31, Limit: time.Minute}
	// methodOutset tells a server that the takeover begins, so that it writes its mark.
	methodOutset = rpc.Method[outset, rpc.None]{Number: 60, Limit: time.Minute}
	// methodMark asks for a server's mark.
	methodMark = rpc.Method[rpc.None, *mark]{Number: 61, Limit: time.Minute}
)

type streamName struct {
	Account string `json:"account"`
	Stream  string `json:"stream"`
}

// report describes one server's old store. A nil report means that there is nothing to take over.
type report struct {
	// Server is the server's ID in the old cluster.
	Server string `json:"server"`
	// Problem, if set, prevents the whole takeover.
	Problem string `json:"problem,omitempty"`
	// Cluster is the old server's view of its cluster, or nil if it was standalone.
	Cluster *natsstore.Cluster `json:"cluster,omitempty"`
	Held    []held             `json:"held"`
	Damages []string           `json:"damages,omitempty"`
	// Left maps the accounts that cannot have streams on this server to the reasons.
	Left map[string]string `json:"left,omitempty"`
	// Without lists the servers that the operator has chosen not to wait for.
	Without []string `json:"without,omitempty"`
}

// held is a stream on the disk of a server.
type held struct {
	streamName
	At      natsstore.Position `json:"at"`
	Config  api.StreamConfig   `json:"config"`
	Created time.Time          `json:"created"`
	// Last is the stream's last sequence.
	Last *uint64 `json:"last,omitempty"`
	// Unstored means that the stream's last messages are only in the log of its Raft group.
	Unstored bool `json:"unstored,omitempty"`
}

// held finds a stream on the server's disk, or returns nil if it is not there.
func (r *report) held(name streamName) *held {
	if i := slices.IndexFunc(r.Held, func(h held) bool { return h.streamName == name }); i >= 0 {
		return &r.Held[i]
	}
	return nil
}

// listed returns the server's own list entry for a stream on its disk, or nil if its list does not
// have the stream. On a standalone server, all streams on the disk count as listed.
func (r *report) listed(h *held) *natsstore.Listed {
	if r.Cluster != nil {
		return r.Cluster.Stream(h.Account, h.Stream)
	}
	return &natsstore.Listed{Account: h.Account, Config: h.Config, Assignment: natsstore.Assignment{Created: h.Created, Peers: []string{r.Server}}}
}

// isEmpty reports whether the server knows of no stream.
func (r *report) isEmpty() bool {
	return r.Problem == "" && len(r.Held)+len(r.Damages)+len(r.Left) == 0 && (r.Cluster == nil || len(r.Cluster.Streams) == 0)
}

func (s *Service) handleReport(_ context.Context, _ base.NodeID, accounts []string) (*report, error) {
	return s.report(accounts)
}

// report reads this server's old store. The result is cached if it covers all accounts and has no
// problems.
func (s *Service) report(accounts []string) (*report, error) {
	s.reporting.Lock()
	defer s.reporting.Unlock()
	without, err := readWithout(s.cfg.FS, s.cfg.Dir)
	if err != nil {
		return nil, err
	}
	if s.reported != nil && accounts == nil {
		r := *s.reported
		r.Without = without
		return &r, nil
	}
	if s.cfg.From.IsEmpty() {
		return nil, nil
	}
	r := &report{Server: base.ShortName(s.cfg.Name), Without: without}
	if err := s.read(r, accounts); err != nil {
		r.Problem = err.Error()
		return r, nil
	}
	if accounts == nil && r.Left == nil {
		s.reported = r
	}
	return r, nil
}

var errNotAsked = errors.New("the account was not asked for")

func (s *Service) read(r *report, accounts []string) error {
	from := s.cfg.From
	if user := hostfs.UserOf(from.Path(), "nats-server"); user != "" {
		return fmt.Errorf("%s uses %s: stop it", user, from.Path())
	}
	p, err := Survey(from, func(name string) error {
		if accounts != nil && !slices.Contains(accounts, name) {
			return errNotAsked
		}
		return s.cfg.Account(name)
	})
	if err != nil {
		return err
	}
	if err := p.Fits(s.cfg.Room(), s.cfg.Dir); err != nil {
		return err
	}
	for name, why := range p.Accounts {
		if why != errNotAsked {
			base.Put(&r.Left, name, why.Error())
		}
	}
	for _, d := range p.Damages {
		r.Damages = append(r.Damages, d.String())
	}
	unstored, err := p.Unstored(from)
	if err != nil {
		return err
	}
	r.Cluster = p.Cluster
	for _, st := range slices.Concat(p.Streams, p.Unlisted) {
		h := held{streamName: streamName{st.Account, st.Config.Name}, Config: st.Config, Created: st.Created, Unstored: slices.Contains(unstored, st)}
		if l := r.listed(&h); l != nil && r.Cluster != nil {
			h.Last = new(uint64)
			*h.Last, err = st.LastSeq()
			if err != nil {
				return err
			}
			h.At, err = from.Position(r.Cluster, l.Group)
			if err != nil {
				return err
			}
		}
		r.Held = append(r.Held, h)
	}
	return nil
}

// gather returns the reports of all servers that have an old store, or nil if no store has a
// stream.
func (s *Service) gather(accounts []string) (map[base.NodeID]*report, error) {
	reports := map[base.NodeID]*report{}
	own, err := s.report(accounts)
	if err != nil {
		return nil, err
	}
	if own != nil {
		reports[s.cfg.Node.ID()] = own
	}
	var silent base.NodeID
	if s.cfg.Cluster != "" {
		methodReport.CallAll(s.ctx, s.cfg.Node.Calls(), accounts, func(from base.NodeID, r *report, err error) {
			if err != nil {
				silent = from
			} else if r != nil {
				reports[from] = r
			}
		})
	}
	if !slices.ContainsFunc(slices.Collect(maps.Values(reports)), func(r *report) bool { return !r.isEmpty() }) {
		return nil, nil
	}
	if silent != 0 {
		return nil, fmt.Errorf("server %s does not say what it has", s.cfg.Node.NodeName(silent))
	}
	return reports, nil
}

// reporter caches this server's report.
type reporter struct {
	reporting sync.Mutex
	reported  *report
}
