package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// restoreBackups asks the servers to restore the backups in their bucket, and shows their progress.
func (env *environment) restoreBackups(args []string) error {
	r := &restore{session: env.newSession("weir backups restore", ofServers), results: map[string]*api.RestoredStream{}}
	r.changes = true
	set := r.flags
	set.StringVar(&r.req.Account, "account", "", "")
	dir := set.String("from", "", "")
	set.StringVar(&r.req.As, "as", "", "")
	set.BoolVar(&r.req.AllowUnencrypted, "allow-unencrypted", false, "")
	set.BoolVar(&r.req.SkipDamaged, "skip-damaged", false, "")
	set.StringVar(&r.req.Cluster, "cluster", "", "")
	defineTime(set, "before", func(t time.Time) { r.req.Before = &t })
	if ok, err := env.parse(set, args, restoreUsage); !ok {
		return err
	}
	if set.NArg() > 0 {
		r.req.Streams = set.Args()
	}
	if *dir != "" {
		return r.restoreFolder(*dir, &r.req)
	}
	if err := r.req.Check(); err != nil {
		return err
	}
	return r.connected(nil, r.follow)
}

// restore follows a restore over all servers that take part in it.
type restore struct {
	*session
	req api.BackupsRestoreRequest
	// results holds the result of each finished stream, by account and name. A server that
	// continues the work of another server reports the streams that were already restored as
	// existing.
	results map[string]*api.RestoredStream
	shown   time.Time // when progress was last shown
}

const (
	// restoreSilence is how long the restoring server may be silent before it counts as lost. It
	// reports every two seconds.
	restoreSilence = 15 * time.Second
	// leaderPatience is how long a new cluster may take to have a leader.
	leaderPatience = time.Minute
	showInterval   = 10 * time.Second
)

// follow requests the restore, and repeats the request if the server that does the work is lost.
func (r *restore) follow() error {
	heard := clock.Now()
	r.shown = heard
	for {
		err := r.attempt(&heard)
		if !errors.Is(err, errNoLeader) || clock.Now().Sub(heard) > leaderPatience {
			return err
		}
		base.Sleep(clock, time.Second, nil)
	}
}

// attempt sends the request and shows its answers until the final answer. It sets heard to the time
// of the latest answer.
func (r *restore) attempt(heard *time.Time) error {
	answers, over := make(chan *nats.Msg), make(chan struct{})
	defer close(over)
	sub, err := r.nc.Subscribe(r.nc.NewInbox(), func(m *nats.Msg) {
		select {
		case answers <- m:
		case <-over:
		}
	})
	if err != nil {
		return err
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection may be closed
	body, err := json.Marshal(&r.req)
	if err == nil {
		err = r.nc.PublishRequest(r.login.apiSubject("BACKUPS.RESTORE"), sub.Subject, body)
	}
	if err != nil {
		return err
	}
	look, last := clock.NewTicker(time.Second), clock.Now()
	defer look.Stop()
	for {
		select {
		case <-r.ctx.Done():
			if err := context.Cause(r.ctx); !errors.Is(err, errInterrupted) {
				return err
			}
			return errors.New("the servers continue. Run the same command again to follow them")
		case now := <-look.C():
			if now.Sub(last) > restoreSilence {
				return errNoLeader
			}
		case m := <-answers:
			doc, err := readRestore(m)
			if err != nil {
				return err
			}
			last = clock.Now()
			*heard = last
			if r.take(doc) {
				return r.conclude(doc)
			}
		}
	}
}

var errNoLeader = errors.New("no server answers: JetStream is off or has no leader, or these servers are of a version without this command")

func readRestore(m *nats.Msg) (*api.BackupsRestoreResponse, error) {
	if len(m.Data) == 0 { // the status of a request without a responder
		return nil, errNoLeader
	}
	doc := new(api.BackupsRestoreResponse)
	if err := json.Unmarshal(m.Data, doc); err != nil {
		return nil, err
	}
	const unavailable = 10008
	switch e := doc.Error; {
	case e == nil:
		return doc, nil
	case e.ErrCode == unavailable:
		return nil, errNoLeader
	case doc.Server != "":
		return nil, fmt.Errorf("server %s: %s", doc.Server, inLocalTime(e.Description))
	default:
		return nil, errors.New(inLocalTime(e.Description))
	}
}

// take records and shows an answer. It returns true for the final answer.
func (r *restore) take(doc *api.BackupsRestoreResponse) (done bool) {
	if s := doc.Stream; s != nil {
		key := streamLabel(s.Account, s.Name)
		if known := r.results[key]; known == nil || known.Error != "" && !s.Existing {
			r.results[key] = s
			r.show(key, s)
		}
	}
	if now := clock.Now(); len(doc.Running) > 0 && now.Sub(r.shown) >= showInterval {
		r.shown = now
		var now []string
		for _, s := range doc.Running {
			now = append(now, fmt.Sprintf("%s %d%% (%s)", streamLabel(s.Account, s.Name), 100*s.Sent/max(s.Messages, 1), base.Size(s.Bytes)))
		}
		fmt.Fprintf(r.stdout, "%d of %s; now %s\n", doc.Restored+doc.Existing+doc.Failed, base.Counted(doc.Total, "stream"), strings.Join(now, ", "))
	}
	return doc.Done
}

func (r *restore) show(key string, s *api.RestoredStream) {
	switch {
	case s.Existing:
	case s.Error != "":
		fmt.Fprintf(r.stdout, "%s FAILED: %s\n", key, inLocalTime(s.Error))
	default:
		from := ""
		if s.Cluster != "" {
			from = ", from cluster " + s.Cluster
		}
		fmt.Fprintf(r.stdout, "%s restored: %s, as of %s%s\n", key, base.Counted(s.Messages, "message"), localTime(s.Time), from)
		for _, note := range s.Notes {
			fmt.Fprintf(r.stdout, "    %s\n", inLocalTime(note))
		}
		if s.MaxAge > 0 {
			fmt.Fprintf(r.stdout, "    It deletes those older than %v again, as its max_age says. A copy keeps them: add --as NAME\n", s.MaxAge)
		}
		if s.HadReplicas > 0 {
			fmt.Fprintf(r.stdout, "    It has %s and had %d, as there are not enough servers\n", base.Counted(s.Replicas, "replica"), s.HadReplicas)
		}
	}
}

// conclude sums up. Its error names the streams that could not be restored.
func (r *restore) conclude(last *api.BackupsRestoreResponse) error {
	restored, existing, skipped, failed := 0, 0, uint64(0), []string{}
	missing := slices.Clone(r.req.Streams)
	for key, s := range r.results {
		missing = slices.DeleteFunc(missing, func(name string) bool { return name == s.Name || r.req.As != "" })
		switch {
		case s.Error != "":
			failed = append(failed, key)
		case s.Existing:
			existing++
		default:
			restored++
			skipped += s.Skipped
		}
	}
	switch {
	case last.Total+last.Deleted > 0:
	case r.req.Before != nil:
		return fmt.Errorf("the bucket has no such backups from before %s. To see what it has: weir backups list -c FILE", localTime(*r.req.Before))
	default:
		return errors.New("the bucket has no such backups. Check that the backups block names the folder, and that accounts have the same names")
	}
	fmt.Fprintf(r.stdout, "%s restored, %s already, %d failed\n", base.Counted(restored, "stream"), base.Counted(existing, "exists", "exist"), len(failed))
	if existing > 0 && (len(r.req.Streams) > 0 || r.req.Before != nil) && r.req.As == "" {
		fmt.Fprintln(r.stdout, "What exists stays as it is. To get the backup as a copy beside it: weir backups restore STREAM --as NAME", r.targetFlags())
	}
	if last.Deleted > 0 {
		fmt.Fprintf(r.stdout, "%s deleted. To restore one, name it: weir backups restore STREAM %s\n", base.Counted(last.Deleted, "more was", "more were"), r.targetFlags())
	}
	slices.Sort(failed)
	switch {
	case len(failed) > 0:
		return fmt.Errorf("not restored: %s", strings.Join(failed, ", "))
	case len(r.results) < last.Total && (last.Failed > 0 || r.req.SkipDamaged):
		return errors.New("some answers were lost, and not everything may be restored. The server's log has the errors")
	case len(missing) > 0:
		return fmt.Errorf("there is no such backup of %s", strings.Join(missing, ", "))
	case skipped > 0:
		return fmt.Errorf("%s left out", base.Counted(skipped, "damaged message was", "damaged messages were"))
	}
	return nil
}
