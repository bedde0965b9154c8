package offsite

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"weir/internal/store/bucket"
)

// list returns the objects whose names begin with a prefix, each once and sorted by name. The
// prefix should select no more than one stream, because the objects are held in memory.
func (s *Store) list(ctx context.Context, prefix string) (objects []bucket.Object, err error) {
	err = s.bucket.List(ctx, prefix, func(o bucket.Object) error {
		objects = append(objects, o)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return byName(objects), nil
}

func byName(objects []bucket.Object) []bucket.Object {
	slices.SortFunc(objects, func(a, b bucket.Object) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), b.Modified.Compare(a.Modified))
	})
	return slices.CompactFunc(objects, func(a, b bucket.Object) bool { return a.Name == b.Name })
}

// walkObjects is how many objects walk holds at a time, which take about 40 MB.
const walkObjects = 200_000

// walk visits the incarnations of each stream whose folder begins with a prefix, in the order of
// the streams' folders. A stream is complete only when the listing has ended. If there are too many
// objects to hold, walk notes only the further streams, and lists each of those again.
func (s *Store) walk(ctx context.Context, prefix string, visit func(lives []*life) error) error {
	streams, held := map[string][]bucket.Object{}, 0 // a stream with nil is listed again
	err := s.bucket.List(ctx, prefix, func(o bucket.Object) error {
		dir, _, ok := split(o.Name)
		if !ok {
			return nil
		}
		held++
		if held <= s.walkObjects {
			streams[streamOf(dir)] = append(streams[streamOf(dir)], o)
		} else {
			streams[streamOf(dir)] = nil
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, dir := range slices.Sorted(maps.Keys(streams)) {
		objects := byName(streams[dir])
		delete(streams, dir)
		if objects == nil {
			objects, err = s.list(ctx, dir)
		}
		if lives := livesOf(objects); len(lives) > 0 {
			err = visit(lives)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// livesOf returns the incarnations in the sorted objects of one stream. Those with newer backups
// come first, and those without a backup last.
func livesOf(objects []bucket.Object) (lives []*life) {
	for _, o := range objects {
		dir, _, ok := split(o.Name)
		if ok && (len(lives) == 0 || lives[len(lives)-1].dir != dir) {
			l := &life{dir: dir}
			l.cluster, l.group, ok = incarnationOf(dir)
			if ok {
				lives = append(lives, l)
			}
		}
		if ok {
			lives[len(lives)-1].add(o)
		}
	}
	for _, l := range lives {
		l.finish()
	}
	slices.SortStableFunc(lives, func(a, b *life) int { return cmp.Or(b.shows().Compare(a.shows()), cmp.Compare(b.group, a.group)) })
	return lives
}
