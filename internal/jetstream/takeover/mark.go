package takeover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
	"weir/internal/links/rpc"
	"weir/internal/store/natsstore"
)

// markFile is the file in Weir's store that records that the store of nats-server was taken over.
const markFile = "takeover.json"

// mark is the content of markFile. Every server writes it before the first stream is assigned, so a
// server without a mark had no part in the takeover. Release 0.3.0 writes only the
// first four fields, and only the meta group's leader writes them before the end.
type mark struct {
	From  string    `json:"from"`
	Begun time.Time `json:"begun"`
	Ended time.Time `json:"ended,omitzero"`
	// Changed is when a file in the old store was last changed, and Content is that store's
	// fingerprint.
	Changed time.Time `json:"changed"`
	Content string    `json:"content,omitempty"`
	outset
}

// outset is the information that the server that begins a takeover sends to all servers.
type outset struct {
	// Servers lists the participating servers by their IDs in the old cluster.
	Servers []string `json:"servers,omitempty"`
	// Filled is how many streams are filled from the old stores.
	Filled int `json:"filled,omitempty"`
	// Left maps the accounts whose streams remain in the old stores to the reasons.
	Left map[string]string `json:"left,omitempty"`
	// Lost names data that is only in the old stores, as far as this server knows.
	Lost []string `json:"lost,omitempty"`
}

// maxLost limits the losses that a mark lists, except those of whole streams, which Leftovers
// needs. The log has all of them.
const maxLost = 100

// lose adds losses to the mark.
func (o *outset) lose(list ...string) {
	for _, what := range list {
		if (len(o.Lost) < maxLost || wholeStream.MatchString(what)) && !slices.Contains(o.Lost, what) {
			o.Lost = append(o.Lost, what)
		}
	}
}

// describe records the current state of the old store in the mark.
func (m *mark) describe(from *natsstore.Store) (err error) {
	m.From = from.Path()
	m.Changed, err = from.Changed()
	if err == nil {
		m.Content, err = from.Fingerprint()
	}
	return err
}

// readMark returns the mark of the store in dir, or nil if there is none.
func readMark(fs vfs.FS, dir string) (*mark, error) {
	path := fs.PathJoin(dir, markFile)
	data, err := hostfs.ReadFile(fs, path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	m := new(mark)
	if err == nil {
		err = json.Unmarshal(data, m)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return m, nil
}

func (m *mark) write(fs vfs.FS, dir string) error {
	return hostfs.WriteFile(fs, fs.PathJoin(dir, markFile), base.JSON(m))
}

func (s *Service) mark() (*mark, error) { return readMark(s.cfg.FS, s.cfg.Dir) }

// changeMark changes this server's mark, and creates the mark first if there is none.
func (s *Service) changeMark(change func(*mark)) error {
	s.marking.Lock()
	defer s.marking.Unlock()
	m, err := s.mark()
	if m == nil && err == nil {
		m = &mark{Begun: s.cfg.Clock.Now()}
		err = m.describe(s.cfg.From)
	}
	if err != nil {
		return err
	}
	change(m)
	return m.write(s.cfg.FS, s.cfg.Dir)
}

func (s *Service) handleOutset(_ context.Context, _ base.NodeID, o outset) (rpc.None, error) {
	return rpc.None{}, s.changeMark(func(m *mark) {
		m.Servers, m.Filled, m.Left, m.Ended = o.Servers, o.Filled, o.Left, time.Time{}
		m.lose(o.Lost...)
	})
}

// announce makes all servers write their marks.
func (s *Service) announce(o outset) error {
	if _, err := s.handleOutset(s.ctx, 0, o); err != nil {
		return err
	}
	var err error
	methodOutset.CallAll(s.ctx, s.cfg.Node.Calls(), o, func(from base.NodeID, _ rpc.None, failed error) {
		if failed != nil {
			err = fmt.Errorf("server %s: %w", s.cfg.Node.NodeName(from), failed)
		}
	})
	return err
}

func (s *Service) handleMark(context.Context, base.NodeID, rpc.None) (*mark, error) {
	s.assigning.Lock() // The mark has all losses only when the streams are assigned.
	defer s.assigning.Unlock()
	return s.mark()
}

// othersMarks returns the marks of the other servers that answer, keyed by their IDs in the old
// cluster. The value is nil for a server that has no mark.
func (s *Service) othersMarks() map[string]*mark {
	marks := map[string]*mark{}
	methodMark.CallAll(s.ctx, s.cfg.Node.Calls(), rpc.None{}, func(from base.NodeID, m *mark, err error) {
		if err == nil {
			marks[base.ShortName(s.cfg.Node.NodeName(from))] = m
		}
	})
	return marks
}

// lost logs data that is not taken over, and records it in the mark.
func (s *Service) lost(what any) {
	s.cfg.Logger.Errorf("JetStream takeover: %v", what)
	s.mu.Lock()
	s.status.Lost++
	noted := s.status.Lost > maxLost
	s.mu.Unlock()
	if noted {
		return
	}
	if err := s.changeMark(func(m *mark) { m.lose(fmt.Sprint(what)) }); err != nil {
		s.cfg.Logger.Errorf("JetStream takeover: %v", err)
	}
}
