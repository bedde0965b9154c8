package export

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/jetstream/replica"
	"weir/internal/state/stream"
	"weir/internal/store/backup"
	"weir/internal/store/bucket"
	"weir/internal/store/offsite"
)

// writer writes the copies, one after the other.
type writer struct {
	ctx       context.Context
	cfg       *Config
	bucket    *offsite.Store
	folders   map[string]bool // the names in use, in lower case, as some file systems ignore case
	done, all uint64          // messages of the finished copies, and of all
}

func newWriter(ctx context.Context, cfg *Config, copies []*streamCopy) (*writer, error) {
	w := &writer{ctx: ctx, cfg: cfg, folders: map[string]bool{}}
	for _, c := range copies {
		if c.Err == nil {
			w.all += c.stored.Store.Reader().State().Msgs
		}
	}
	dir, err := bucket.Open(&config.Backups{To: cfg.To}, nil, cfg.FS, cfg.Clock, base.NopLogger{})
	if err != nil {
		return nil, err
	}
	w.bucket, err = offsite.Open(dir, "")
	return w, err
}

// write writes a copy. If that fails at a damaged message, it writes the messages that are intact.
func (w *writer) write(c *streamCopy) error {
	b, err := c.stored.Backup(w.cfg.Clock.Now())
	if err != nil {
		return err
	}
	defer b.Close()
	c.State = b.State
	all := b.State.Msgs
	defer func() { w.done += all }()
	skipSequences(c, b)
	if w.cfg.Folders || c.extra {
		c.Folder = w.folderOf(c)
	}
	im := &image{Snapshot: b.Image, ctx: w.ctx, reader: c.stored.Store.Reader(), last: b.State.LastSeq}
	if err := w.writeForms(c, b, im); !base.IsCorrupt(err) {
		return err
	}
	damaged, first, err := im.findDamage()
	if err != nil {
		return err
	}
	c.Damaged, c.State.Msgs, b.State.Msgs = true, all-damaged, all-damaged
	c.Notes = append(c.Notes, fmt.Sprintf("%s left out, the first at sequence %d", base.Counted(damaged, "damaged message is", "damaged messages are"), first))
	return w.writeForms(c, b, im)
}

// A stream whose copy may lack its last messages skips minSkip sequences, and as many as it used in
// its last skipTime. Mirrors, sources and applications that have seen the missing messages would
// otherwise take new messages for those. Some tools step through a gap, so it is not made huge.
const (
	minSkip  = 10_000
	skipTime = time.Minute
)

// skipSequences sets the sequence after which the restored stream continues.
func skipSequences(c *streamCopy, b *replica.Backup) {
	// A mirror gets its missing messages from its origin.
	last := b.State.LastSeq
	if !c.isWhole() && b.Config.Mirror == nil && !b.Config.Sealed {
		b.State.LastSeq += minSkip
		recent, err := c.stored.Store.Reader().SeqAtTime(b.State.LastTime.Add(-skipTime).UnixNano())
		if err == nil && b.State.Msgs > 0 { // damage is reported when the messages are read
			b.State.LastSeq += last + 1 - recent
		}
		if b.State.Msgs == 0 {
			b.State.FirstSeq = b.State.LastSeq + 1
		}
		stream.ExtendAncestors(b.Former, last, b.State.LastSeq)
		c.Notes = append(c.Notes, fmt.Sprintf("It may have had later messages, so it continues at sequence %d", b.State.LastSeq+1))
	}
	b.Former = stream.WithAncestor(b.Former, c.stored.Machine.Stream().Identity(), b.State.LastSeq)
}

// folderOf returns the path of a copy's folder. No folder of the bucket has a "+" in its name.
func (w *writer) folderOf(c *streamCopy) string {
	name := fmt.Sprintf("%.100s+%.100s", escape(c.Account), escape(c.Stream))
	if c.extra || w.folders[strings.ToLower(name)] {
		name += fmt.Sprintf("+%d-%d", uint64(c.id.Group), uint64(c.id.Replica))
	}
	w.folders[strings.ToLower(name)] = true
	return w.cfg.FS.PathJoin(w.cfg.To, name)
}

func escape(name string) string { return strings.ReplaceAll(url.QueryEscape(name), "+", "%20") }

// clusterID is the cluster of all exported backups. It is not the store's own, so that a cluster
// which still runs does not take the export for backups of its present streams.
const clusterID = "exported"

// writeForms writes a copy into its folder, and into the bucket.
func (w *writer) writeForms(c *streamCopy, b *replica.Backup, im *image) (err error) {
	inBucket, forms := w.cfg.Bucket && !c.extra, uint64(1)
	if inBucket && c.Folder != "" {
		forms = 2
	}
	var visited uint64
	im.visited = func() {
		visited++
		w.cfg.Progress(w.done+min(visited/forms, b.State.Msgs), w.all)
	}
	if c.Folder != "" {
		folder := backup.Folder{Account: c.Account, Config: b.Config, State: b.State}
		err = folder.Write(w.cfg.FS, c.Folder, func(to io.Writer) error { return writeArchive(to, b, im) })
	}
	if !inBucket {
		return err
	}
	series := w.bucket.Series(offsite.ID{Account: c.Account, Stream: c.Stream, Cluster: clusterID, Group: uint64(c.id.Group)}, w.cfg.Clock, base.NopLogger{})
	for complete := false; !complete && err == nil; {
		complete, err = series.Save(w.ctx, func() (*offsite.Source, error) {
			return &offsite.Source{Config: b.Config, State: b.State, Index: im.Index(), Head: b.WriteHead, Image: im, Created: c.stored.Machine.Stream().Created()}, nil
		})
	}
	return err
}

func writeArchive(to io.Writer, b *replica.Backup, im *image) error {
	if err := b.WriteHead(to); err != nil {
		return err
	}
	out := backup.NewPart(to)
	if err := im.MessagesFrom(0, out.Message); err != nil {
		return err
	}
	return out.Close()
}
