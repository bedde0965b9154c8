package offsite

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/store/bucket"
)

// TestOperators performs random operator actions on a bucket for months of virtual time. Operators
// purge and delete streams, start copies of production with its backups block, and lose production.
// Applications may start and days may pass before the restore, and objects get damaged. The test
// checks these properties:
//
//   - A restore uses production's last backups, or asks which cluster is meant. It does not ask if
//     only one cluster has backups. It reads a copy of the bucket.
//   - Each backup of production can be fetched for the retention period, unless it was damaged.
//   - Later backups do not inherit the damage.
//   - The backups of replaced clusters are eventually removed.
func TestOperators(t *testing.T) {
	eachSeed(t, 2, func(t *testing.T, seed uint64) {
		o := &operators{world: newWorld(t, seed), isTidy: seed%3 == 0, damaged: map[string]bool{}}
		o.in = o.store(o.bucket)
		o.production = o.start()
		for o.step = 0; o.step < 120 && !t.Failed(); o.step++ {
			o.act()
			o.pass(o.upTo(20 * time.Hour))
		}
		o.checkKept()
		for range 3 * testKeep / day {
			o.pass(day)
		}
		if ids, _ := o.contents(Query{}).Clusters(o.ctx); o.isTidy && len(ids) > 1 {
			o.failf("backups of %v are left", ids)
		}
	})
}

type operators struct {
	*world
	in         *Store
	step       int
	isTidy     bool // no copies run, and no application starts before a restore
	clusters   int
	production *site
	copies     []*site
	kept       []kept
	damaged    map[string]bool // the names of the damaged objects
}

// site is a cluster that is running.
type site struct {
	id      string
	keep    time.Duration
	signer  *Signer
	groups  uint64
	streams map[string]*siteStream
	sweptAt time.Time
}

type siteStream struct {
	group  uint64
	image  *image
	series *Series
	label  int // the label of the last backup
}

// kept is a backup of production.
type kept struct {
	cluster, stream string
	label           int
	at              time.Time
}

var streamNames = []string{"A", "B", "C"}

func (o *operators) failf(format string, args ...any) {
	o.t.Helper()
	o.t.Fatalf("seed %d, step %d: %s", o.seed, o.step, fmt.Sprintf(format, args...))
}

func (o *operators) must(err error) {
	o.t.Helper()
	if err != nil {
		o.failf("%v", err)
	}
}

func (o *operators) start() *site {
	o.clusters++
	return &site{id: fmt.Sprintf("cluster%03d", o.clusters), keep: testKeep, signer: o.in.Signer(), streams: map[string]*siteStream{}}
}

func (s *site) idOf(name string) ID {
	return ID{Account: "A", Stream: name, Cluster: s.id, Group: s.streams[name].group}
}

func (o *operators) create(s *site, name string, from image) {
	s.groups++
	from.index = 1
	s.streams[name] = &siteStream{group: s.groups, image: &from}
	s.streams[name].series = o.in.Series(s.idOf(name), base.SystemClock, testLogger{})
}

func (o *operators) delete(s *site, name string) {
	time.Sleep(time.Second)
	o.must(o.in.MarkDeleted(o.ctx, s.idOf(name), time.Now()))
	delete(s.streams, name)
}

func (o *operators) act() {
	for _, s := range append([]*site{o.production}, o.copies...) {
		o.work(s)
	}
	switch k := o.random.IntN(100); {
	case k < 8:
		o.loseProduction()
	case k < 14 && !o.isTidy:
		s := o.start()
		if o.chance(0.3) {
			s.keep = time.Hour
		}
		if o.chance(0.8) {
			o.restore(s, o.production)
		}
		o.copies = append(o.copies, s)
	case k < 22 && len(o.copies) > 0:
		o.copies = o.copies[1:]
	case k < 30:
		o.damage()
	case k < 40:
		o.checkKept()
	}
}

// work creates, deletes, purges or adds to a stream, as applications and their operators do.
func (o *operators) work(s *site) {
	name := streamNames[o.random.IntN(len(streamNames))]
	st := s.streams[name]
	switch k := o.random.IntN(10); {
	case st == nil:
		o.create(s, name, image{})
	case k == 0 && len(s.streams) > 1:
		o.delete(s, name)
	case k < 3: // a purge, minutes after the last messages were saved
		o.add(st, 5)
		o.save(s, name)
		time.Sleep(10 * time.Minute)
		next := *st.image
		next.index, next.msgs = next.index+1, nil
		st.image = &next
		o.save(s, name)
	default:
		o.add(st, 1+o.random.IntN(40))
	}
}

func (o *operators) add(st *siteStream, n int) {
	next := *st.image
	next.index++
	next.add(o.world, n)
	st.image = &next
}

func (o *operators) save(s *site, name string) {
	st := s.streams[name]
	for complete := false; !complete; {
		var err error
		complete, err = st.series.Save(o.ctx, func() (*Source, error) {
			st.label, o.taken = len(o.taken), append(o.taken, st.image)
			src := st.image.source(st.label)
			src.Config.Name = name
			return src, nil
		})
		o.must(err)
	}
	if s == o.production {
		o.kept = append(o.kept, kept{s.id, name, st.label, time.Now()})
	}
}

// pass lets time pass. Then all clusters that are running do their work.
func (o *operators) pass(d time.Duration) {
	time.Sleep(d + time.Minute)
	for _, s := range append([]*site{o.production}, o.copies...) {
		if s == nil {
			continue
		}
		_, err := s.signer.Sign(o.ctx, &Sign{Cluster: s.id, Server: "n1", Time: time.Now()})
		o.must(err)
		isDaily := time.Since(s.sweptAt) > day
		var groups []uint64
		for _, name := range slices.Sorted(maps.Keys(s.streams)) {
			groups = append(groups, s.streams[name].group)
			o.save(s, name)
			if isDaily {
				o.must(s.streams[name].series.Clean(o.ctx, s.keep))
			}
		}
		if isDaily {
			s.sweptAt = time.Now()
			o.must(o.in.Sweep(o.ctx, s.id, time.Now(), s.keep, func(group uint64) bool { return slices.Contains(groups, group) }))
		}
	}
	time.Sleep(time.Second)
}

func (o *operators) loseProduction() {
	o.pass(0)
	lost := o.production
	o.production = nil
	if o.chance(0.3) {
		o.pass(o.upTo(20 * day))
	}
	o.production = o.start()
	early := !o.isTidy && o.chance(0.5)
	if early {
		o.create(o.production, streamNames[0], image{})
	}
	for range o.random.IntN(3) * 5 {
		o.pass(day)
	}
	if early && o.chance(0.5) { // the operator begins again
		o.production = o.start()
	}
	o.kept = slices.DeleteFunc(o.kept, func(k kept) bool { return k.cluster > lost.id })
	o.restore(o.production, lost)
}

func (o *operators) contents(q Query) *Contents {
	c, err := o.store(copied{o.bucket, o.world}).Contents(o.ctx, q)
	o.must(err)
	return c
}

// copied is a copy of a bucket, whose objects were uploaded in any order within the last hour.
type copied struct {
	bucket.Bucket
	w *world
}

func (c copied) List(ctx context.Context, prefix string, visit func(bucket.Object) error) error {
	return c.Bucket.List(ctx, prefix, func(o bucket.Object) error {
		o.Modified = time.Now().Add(-c.w.upTo(time.Hour))
		return visit(o)
	})
}

// choose returns the backups that a restore of all streams would use, or nil if the restore would
// ask which cluster is meant.
func (o *operators) choose(q Query) map[string]*Choice {
	c, chosen := o.contents(q), map[string]*Choice{}
	for _, saved := range c.Streams {
		choice, err := c.Choose(o.ctx, saved, false)
		if errors.As(err, new(*WhichCluster)) {
			return nil
		}
		o.must(err)
		if choice != nil && !choice.Deleted && choice.Cluster != q.Own {
			chosen[saved.Stream] = choice
		}
	}
	return chosen
}

// restore restores the streams of one cluster into a new cluster, after deleting the new cluster's
// own streams.
func (o *operators) restore(to, from *site) {
	o.pass(0)
	chosen := o.choose(Query{Own: to.id})
	if ids, _ := o.contents(Query{}).Clusters(o.ctx); chosen == nil && o.isTidy && len(ids) == 1 {
		o.failf("the restore asks for a cluster")
	}
	if chosen == nil {
		chosen = o.choose(Query{Own: to.id, Cluster: from.id})
	}
	if got, want := slices.Sorted(maps.Keys(chosen)), slices.Sorted(maps.Keys(from.streams)); !slices.Equal(got, want) {
		o.failf("%s gets the streams %v, and %s has %v", to.id, got, from.id, want)
	}
	for _, name := range slices.Sorted(maps.Keys(to.streams)) {
		o.delete(to, name)
	}
	for _, name := range slices.Sorted(maps.Keys(chosen)) {
		found, err := o.checkOne(o.in, chosen[name].Entry)
		o.must(err)
		if found.label != from.streams[name].label {
			o.failf("%s gets %s from %s, and not the last backup of %s", to.id, name, chosen[name].name, from.id)
		}
		o.create(to, name, *o.taken[found.label])
		o.must(o.in.MarkRestored(o.ctx, to.idOf(name), chosen[name], Replicas{}, time.Now()))
	}
}

// damage corrupts a part of production's newest backup of a stream. The other parts can still be
// fetched, and within days the newest backup is intact again.
func (o *operators) damage() {
	o.pass(0)
	name := streamNames[o.random.IntN(len(streamNames))]
	st := o.production.streams[name]
	if st == nil || len(st.series.parts) == 0 {
		return
	}
	parts := len(st.series.parts)
	part := st.series.parts[o.random.IntN(parts)]
	object := st.series.dir + part.name()
	data, err := o.bucket.Get(o.ctx, object)
	o.must(err)
	data[len(data)/2] ^= 1
	days := 0
	switch o.random.IntN(3) {
	case 0:
		o.must(o.bucket.Delete(o.ctx, object))
	case 1:
		o.must(o.bucket.Put(o.ctx, object, data[:len(data)/2]))
	default:
		o.must(o.bucket.Put(o.ctx, object, data))
		days = parts // at least one part is read each day
	}
	o.damaged[object] = true
	newest := func() Entry { return o.choose(Query{Cluster: o.production.id})[name].Entry }
	b, err := o.in.Read(o.ctx, newest())
	o.must(err)
	var skipped []uint64
	o.must(o.in.FetchWith(o.ctx, b, io.Discard, Fetching{Skipped: func(d *Damage) { skipped = append(skipped, d.First) }}))
	if !slices.Equal(skipped, []uint64{part.First}) {
		o.failf("%s is damaged, and the parts at %v are skipped", object, skipped)
	}
	for range 1 + days {
		o.pass(day)
	}
	_, err = o.checkOne(o.in, newest())
	o.must(err)
}

// checkKept fetches the backups that production has made within the time to keep.
func (o *operators) checkKept() {
	o.kept = slices.DeleteFunc(o.kept, func(k kept) bool { return time.Since(k.at) > testKeep })
	streams := o.contents(Query{All: true}).Streams
	for _, k := range o.kept {
		isKept := func(e Entry) bool {
			if e.Cluster != k.cluster || e.Time.Sub(k.at).Abs() > time.Minute {
				return false
			}
			found, err := o.checkOne(o.in, e)
			var damage *Damage
			if errors.As(err, &damage) {
				return o.damaged[e.name[:strings.LastIndexByte(e.name, '/')+1]+damage.name()]
			}
			return err == nil && found.label == k.label
		}
		if !slices.ContainsFunc(streams, func(s *Saved) bool { return s.Stream == k.stream && slices.ContainsFunc(s.Backups, isKept) }) {
			o.failf("the backup of %s that %s made %v ago is gone", k.stream, k.cluster, time.Since(k.at))
		}
	}
}
