package takeover

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/state/msg"
	"weir/internal/store/backup"
	"weir/internal/store/natsstore"
)

// atOnce is how many streams are filled at a time.
const atOnce = 2

// job is a stream that waits to be filled.
type job struct {
	*replica.Stream
	bytes uint64
}

// take queues a stream to be filled. It is called when this node has become the stream's leader.
func (s *Service) take(st *replica.Stream) {
	old, err := s.cfg.From.Stream(st.Account(), st.Name())
	if err != nil {
		old = new(natsstore.Stream) // fill reports the error later
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return
	}
	if len(s.taken) == 0 {
		s.cfg.Logger.Noticef("JetStream takes over the streams of nats-server in %s, which it only reads", s.cfg.From.Path())
	}
	if name := (streamName{st.Account(), st.Name()}); !s.taken[name] {
		base.Put(&s.taken, name, true)
		s.status.Streams++
		s.status.TotalBytes += old.Bytes
	}
	s.waiting = append(s.waiting, job{st, old.Bytes})
	if s.running < atOnce {
		s.running++
		s.wg.Go(s.work)
	}
}

func (s *Service) work() {
	for {
		s.mu.Lock()
		if len(s.waiting) == 0 || s.ended {
			s.running--
			s.mu.Unlock()
			return
		}
		slices.SortStableFunc(s.waiting, func(a, b job) int { return cmp.Compare(a.bytes, b.bytes) })
		next := s.waiting[0]
		s.waiting = s.waiting[1:]
		s.mu.Unlock()
		s.fill(next.Stream)
	}
}

// fillAgainAfter is the pause before another attempt to fill a stream.
const fillAgainAfter = time.Second

func (s *Service) fill(st *replica.Stream) {
	name := streamName{st.Account(), st.Name()}
	in, err := s.copy(st)
	if err == nil {
		// All servers conclude as soon as the last stream is complete, so record the losses first.
		for _, d := range in.Damages() {
			s.lost(d)
		}
		err = st.EndRestore(s.ctx, true)
	}
	switch {
	case s.ctx.Err() != nil:
	case !s.cfg.Node.HasStream(st.Account(), st.Name()): // the stream was deleted in the meantime
		s.completed(name)
	case err != nil:
		s.cfg.Logger.Errorf("JetStream cannot take over stream %s > %s and tries again: %v", st.Account(), st.Name(), err)
		s.failed(name, err)
		if base.Sleep(s.cfg.Clock, fillAgainAfter, s.ctx.Done()) {
			_ = st.EndRestore(s.ctx, false) // the node restarts the takeover in any case
		}
	default:
		s.cfg.Logger.Noticef("JetStream took over stream %s > %s with %s", st.Account(), st.Name(), base.Counted(in.messages, "message"))
		s.completed(name)
	}
}

// copy copies a stream's data from the old store into the new stream.
func (s *Service) copy(st *replica.Stream) (*counted, error) {
	// A disk may have gone missing since the server restarted.
	if err := s.cfg.From.CheckStream(st.Account(), st.Name()); err != nil {
		return nil, err
	}
	old, err := s.cfg.From.Stream(st.Account(), st.Name())
	if err != nil {
		return nil, err
	}
	in := &counted{Archive: old.Open(), s: s}
	if s.cfg.Cluster != "" {
		in.consumers, err = s.newestConsumers(streamName{st.Account(), st.Name()})
		if err != nil {
			return nil, err
		}
		in.gathered = true
	}
	return in, st.TakeOver(s.ctx, in, func(consumer string, why error) {
		s.lost(natsstore.Damage{Account: st.Account(), Stream: st.Name(), Consumer: consumer, File: old.File(), Reason: why.Error(), All: true})
	})
}

// counted is an archive that counts the messages that were read.
type counted struct {
	*natsstore.Archive
	s        *Service
	messages uint64
	// consumers replaces the archive's own consumers if gathered is true.
	consumers []*backup.Consumer
	gathered  bool
}

func (c *counted) Consumer() (*backup.Consumer, error) {
	if !c.gathered {
		return c.Archive.Consumer()
	}
	if len(c.consumers) == 0 {
		return nil, nil
	}
	next := c.consumers[0]
	c.consumers = c.consumers[1:]
	return next, nil
}

func (c *counted) Message(m *msg.Message) (bool, error) {
	ok, err := c.Archive.Message(m)
	if ok {
		c.messages++
		c.s.count(len(m.Subject) + len(m.Header) + len(m.Data))
	}
	return ok, err
}

const (
	progressEvery = 10 * time.Second
	// countedAtOnce is how many messages are counted between two readings of the clock.
	countedAtOnce = 1 << 10
)

// count counts a message, and periodically logs the progress of the takeover.
func (s *Service) count(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status.Messages++
	s.status.Bytes += uint64(bytes)
	if s.status.Messages%countedAtOnce != 0 {
		return
	}
	if now := s.cfg.Clock.Now(); now.Sub(s.told) >= progressEvery {
		s.told = now
		s.cfg.Logger.Noticef("JetStream takeover: %s", s.status.progress())
	}
}

func (st *Status) progress() string {
	return fmt.Sprintf("%d of %s complete, %s of about %s were read", st.Completed, base.Counted(st.Streams, "stream is", "streams are"), base.Size(st.Bytes), base.Size(st.TotalBytes))
}
