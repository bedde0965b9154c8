package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/store/offsite"
)

// listBackups lists the newest backup of every stream, or all backups of the named streams.
func (env *environment) listBackups(args []string) error {
	s, err := env.readBackups("weir backups list", args)
	if s == nil || err != nil {
		return err
	}
	ctx, cancel := env.interruptible()
	defer cancel()
	s.query.All = true
	contents, err := s.store.Contents(ctx, s.query)
	if err != nil {
		return err
	}
	clusters, described := contents.Clusters(ctx)
	found := s.byCluster(contents, clusters)
	if err := checkFound(s.args, found); err != nil {
		return err
	}
	var rows []listedBackup
	for _, saved := range found {
		for _, e := range saved.Backups {
			rows = append(rows, listedBackup{saved: saved, entry: e, hasLost: e.HasLost || len(s.args) == 0 && slices.ContainsFunc(saved.Backups, hasLost)})
			if len(s.args) == 0 {
				break
			}
		}
	}
	if len(rows) == 0 {
		if err := s.whyNone(ctx); err != nil {
			return err
		}
	}
	slices.SortStableFunc(rows, func(a, b listedBackup) int { return b.entry.Time.Compare(a.entry.Time) })
	readAll(ctx, s.store, rows)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	switch {
	case s.asJSON:
		err = printJSON(env.stdout, backupDocuments(rows))
	case len(rows) == 0:
		fmt.Fprintln(env.stdout, "There are no backups")
	default:
		err = printBackups(env.stdout, rows, len(s.args) == 0)
		if len(clusters) > 1 {
			fmt.Fprintf(env.stdout, "\nSeveral clusters have backups here:\n    %s\n", inLocalTime(strings.Join(described, "\n    ")))
		}
	}
	if err != nil {
		return err
	}
	rows = slices.DeleteFunc(rows, func(r listedBackup) bool { return r.err == nil })
	if len(rows) > 0 {
		return fmt.Errorf("%s cannot be read, such as this one: %w", base.Counted(len(rows), "backup"), rows[0].err)
	}
	return nil
}

// whyNone returns an error if the bucket has backups, and the flags leave out all of them.
func (s *savedStreams) whyNone(ctx context.Context) error {
	if s.query == (offsite.Query{All: true}) {
		return nil
	}
	all, err := s.store.Contents(ctx, offsite.Query{All: true})
	if err != nil {
		return err
	}
	var accounts []string
	var oldest time.Time
	for _, saved := range all.Streams {
		accounts = append(accounts, offsite.Visible(saved.Account))
		for _, e := range saved.Backups {
			if (s.query.Account == "" || s.query.Account == saved.Account) && (oldest.IsZero() || e.Time.Before(oldest)) {
				oldest = e.Time
			}
		}
	}
	slices.Sort(accounts)
	switch {
	case len(accounts) == 0:
		return nil
	case oldest.IsZero() && s.query.Account != "":
		return fmt.Errorf("there are no backups of account %s, but of %s", s.query.Account, strings.Join(slices.Compact(accounts), ", "))
	case !s.query.Before.IsZero() && oldest.After(s.query.Before):
		return fmt.Errorf("there are no backups from before %s. The oldest is from %s", localTime(s.query.Before), localTime(oldest))
	}
	return errors.New("no backup matches these flags. Without them, weir backups list shows all")
}

// backupDocument is a row of the list as JSON.
type backupDocument struct {
	Account  string    `json:"account"`
	Stream   string    `json:"stream"`
	Cluster  string    `json:"cluster"`
	Time     time.Time `json:"time"`
	Messages *uint64   `json:"messages,omitempty"` // missing if the backup cannot be read
	Bytes    *uint64   `json:"bytes,omitempty"`
	Backups  int       `json:"backups"` // how many the stream has
	Deleted  bool      `json:"deleted,omitempty"`
	HasLost  bool      `json:"has_lost_messages,omitempty"`
	Error    string    `json:"error,omitempty"`
}

func backupDocuments(rows []listedBackup) []backupDocument {
	list := make([]backupDocument, len(rows))
	for i, r := range rows {
		d := &list[i]
		*d = backupDocument{Account: r.saved.Account, Stream: r.saved.Stream, Cluster: offsite.ShortID(r.entry.Cluster), Time: r.entry.Time.UTC(), Backups: len(r.saved.Backups), Deleted: r.saved.Deleted, HasLost: r.hasLost}
		switch {
		case r.state != nil:
			d.Messages, d.Bytes = &r.state.Msgs, &r.state.Bytes
		case r.err != nil:
			d.Error = r.err.Error()
		default:
			d.Error = offsite.ErrUnencrypted.Error()
		}
	}
	return list
}

// byCluster returns each requested stream once for each cluster that has saved it, with only the
// backups that --before allows.
func (s *savedStreams) byCluster(contents *offsite.Contents, clusters []string) (found []*offsite.Saved) {
	for _, all := range contents.Streams {
		for _, id := range clusters {
			saved := all.Of(id)
			if saved == nil || !isWanted(saved, s.args) || !strings.HasPrefix(id, strings.ToLower(s.query.Cluster)) {
				continue
			}
			if before := s.query.Before; !before.IsZero() {
				saved.Backups = slices.DeleteFunc(saved.Backups, func(e offsite.Entry) bool { return e.Time.After(before) })
			}
			if len(saved.Backups) > 0 {
				found = append(found, saved)
			}
		}
	}
	return found
}

// printBackups prints the table. In a summary, each row stands for all backups of its stream.
func printBackups(w io.Writer, rows []listedBackup, isSummary bool) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprint(table, "ACCOUNT\tSTREAM\tSAVED\tMESSAGES\tSIZE")
	if isSummary {
		fmt.Fprint(table, "\tBACKUPS\tSINCE")
	}
	fmt.Fprintln(table, "\tCLUSTER")
	for _, r := range rows {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s", offsite.Visible(r.saved.Account), offsite.Visible(r.saved.Stream), backupTime(r.entry.Time), r.contents)
		all := r.saved.Backups
		if isSummary {
			fmt.Fprintf(table, "\t%d\t%s", len(all), backupTime(all[len(all)-1].Time))
		}
		fmt.Fprint(table, "\t", offsite.ShortID(r.entry.Cluster))
		if isSummary && r.saved.Deleted {
			fmt.Fprint(table, "  deleted")
		}
		if r.hasLost {
			fmt.Fprint(table, "  has lost messages")
		}
		fmt.Fprintln(table)
	}
	return table.Flush()
}

// listedBackup is a row of the list.
type listedBackup struct {
	saved    *offsite.Saved
	entry    offsite.Entry
	hasLost  bool             // in a summary, of any backup of the stream
	contents string           // the columns for messages and size
	state    *api.StreamState // nil if the backup cannot be read
	err      error
}

// readers is how many backups are read at once.
const readers = 8

// readAll reads each row's backup to fill in its number of messages and its size.
func readAll(ctx context.Context, store *offsite.Store, rows []listedBackup) {
	base.Parallel(readers, len(rows), func(i int) {
		r := &rows[i]
		r.contents, r.err = "unreadable\t-", r.saved.Err
		if r.err != nil {
			return
		}
		var b *offsite.Backup
		b, r.err = store.Read(ctx, r.entry)
		switch {
		case r.err == nil:
			r.contents = fmt.Sprintf("%d\t%s", b.State.Msgs, base.Size(b.State.Bytes))
			r.state = new(b.State)
		case errors.Is(r.err, offsite.ErrUnencrypted):
			r.contents, r.err = "unencrypted\t-", nil
		}
	})
}
