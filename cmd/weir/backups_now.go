package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

const (
	// unledPatience is how long a stream may be without a leader, as during an election.
	unledPatience = 15 * time.Second
	longestPoll   = time.Second
)

// saveNow asks the servers to back up streams at once, and waits until they are done.
func (env *environment) saveNow(args []string) error {
	s, req := env.newSession("weir backups now", ofServers), new(api.BackupsSaveRequest)
	set := s.flags
	set.StringVar(&req.Account, "account", "", "")
	if ok, err := env.parse(set, args, nowUsage); !ok {
		return err
	}
	req.Streams, s.changes = set.Args(), true
	return s.connected(nil, func() error { return s.save(req) })
}

func (s *session) save(req *api.BackupsSaveRequest) error {
	doc, err := s.awaitSaved(s.ctx, s.nc, s.login.apiSubject("BACKUPS.SAVE"), req)
	if err != nil {
		return err
	}
	for _, stream := range doc.Unsaved {
		fmt.Fprintf(s.stdout, "%s FAILED: %s\n", streamLabel(stream.Account, stream.Name), stream.Error)
	}
	fmt.Fprintf(s.stdout, "%s saved, %d failed\n", base.Counted(doc.Saved, "stream"), doc.Failed+doc.Unled)
	if doc.InMemory > 0 {
		fmt.Fprintf(s.stdout, "%s in memory, and never saved\n", base.Counted(doc.InMemory, "more is", "more are"))
	}
	if doc.Failed+doc.Unled > 0 {
		return errors.New("not all streams are saved")
	}
	return nil
}

// awaitSaved repeats the request until no stream is being saved.
func (env *environment) awaitSaved(ctx context.Context, nc *nats.Conn, subject string, req *api.BackupsSaveRequest) (*api.BackupsSaveResponse, error) {
	began := clock.Now()
	heard, busy, shown := began, began, began
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, longestPoll) {
		doc, err := askSaved(ctx, nc, subject, req)
		now := clock.Now()
		switch {
		case errors.Is(err, errNoLeader) && now.Sub(heard) < unledPatience:
		case err != nil:
			return nil, err
		case doc.Pending == 0 && (doc.Unled == 0 || now.Sub(busy) > unledPatience):
			return doc, nil
		case doc.Pending > 0 && now.Sub(shown) >= showInterval:
			fmt.Fprintf(env.stdout, "%d saved, %d being saved\n", doc.Saved, doc.Pending)
			heard, busy, shown = now, now, now
		case doc.Pending > 0:
			heard, busy = now, now
		default:
			heard = now
		}
		if !base.Sleep(clock, pause, ctx.Done()) {
			return nil, context.Cause(ctx)
		}
		req.Waited = clock.Now().Sub(began)
	}
}

func askSaved(ctx context.Context, nc *nats.Conn, subject string, req *api.BackupsSaveRequest) (*api.BackupsSaveResponse, error) {
	timed, cancel := context.WithTimeout(ctx, restoreSilence)
	defer cancel()
	m, err := nc.RequestWithContext(timed, subject, base.JSON(req))
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case errors.Is(err, nats.ErrNoResponders) || timed.Err() != nil:
		return nil, errNoLeader
	case err != nil:
		return nil, err
	}
	doc := new(api.BackupsSaveResponse)
	switch err := json.Unmarshal(m.Data, doc); {
	case err != nil || doc.Error == nil:
		return doc, err
	case errors.Is(doc.Error, apierr.JSClusterNotAvailErr):
		return nil, errNoLeader
	}
	return nil, errors.New(doc.Error.Description)
}
