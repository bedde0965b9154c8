package offsite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"weir/internal/base"
	"weir/internal/store/bucket"
)

// proveAll is the period in which all parts of a stream are read once to verify them. It is long
// because reading from a cloud costs money.
const proveAll = 30 * day

// listedPart is a part of the newest backup, with its object's entry in the bucket's listing.
type listedPart struct {
	*Part
	object bucket.Object
	fault  error
}

// sound returns the parts that a new backup can rely on. It compares the sizes of all objects, and
// reads the objects that have gone unread the longest. The next backup uploads the messages of the
// other parts again.
func (r *Series) sound(ctx context.Context, parts []Part) ([]Part, error) {
	list, byName := make([]*listedPart, len(parts)), make(map[string]*listedPart, len(parts))
	for i := range parts {
		list[i] = &listedPart{Part: &parts[i], fault: fmt.Errorf("%s is missing: check the bucket's lifecycle rules", r.dir+parts[i].name())}
		byName[r.dir+parts[i].name()] = list[i]
	}
	err := r.store.bucket.List(ctx, r.dir+kindPart+"-", func(o bucket.Object) error {
		if p := byName[o.Name]; p != nil {
			p.object, p.fault = o, nil
			if p.Size != 0 && p.Size != o.Size {
				p.fault = fmt.Errorf("%s has %d bytes, and had %d", o.Name, o.Size, p.Size)
			}
		}
		return nil
	})
	if err == nil {
		err = r.readAgain(ctx, slices.Clone(list))
	}
	if err != nil {
		return nil, err
	}
	var out []Part
	var first error
	for _, p := range list {
		first = cmp.Or(first, p.fault)
		if p.fault == nil {
			out = append(out, *p.Part)
		}
	}
	if first != nil {
		r.log.Warnf("Backups of stream %s > %s: %s of the newest one cannot be used. Their messages are uploaded again, but older backups may be incomplete: %v",
			r.id.Account, r.id.Stream, base.Counted(len(parts)-len(out), "object"), first)
	}
	return out, nil
}

// readAgain reads a share of the parts and records their errors. A new Series reads at least
// partSize bytes, because it does not know when its predecessor last checked. After an error it
// continues for as long as it may, because damage rarely affects only one object.
func (r *Series) readAgain(ctx context.Context, list []*listedPart) error {
	slices.SortStableFunc(list, func(a, b *listedPart) int {
		return cmp.Or(cmp.Compare(a.Checked, b.Checked), a.object.Modified.Compare(b.object.Modified))
	})
	began, total, damaged := r.clock.Now(), int64(0), false
	for _, p := range list {
		total += p.object.Size
		damaged = damaged || p.fault != nil
	}
	left, newest := r.store.partSize, int64(math.MaxInt64)
	if !r.proved.IsZero() {
		left = 1 + int64(float64(total)*float64(began.Sub(r.proved))/float64(proveAll))
		newest = began.Add(-24 * r.ProveEvery).Unix()
	}
	for _, p := range list {
		if !damaged && (left <= 0 || p.Checked > newest) || r.clock.Now().Sub(began) > imageTime {
			break
		}
		if p.fault != nil {
			continue
		}
		_, p.fault = r.store.get(ctx, p.object.Name)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case p.fault == nil:
			p.Size, p.Checked = p.object.Size, began.Unix()
			left -= p.Size
		case errors.Is(p.fault, ErrUnencrypted):
			// Release 0.3.0 continued backups from before the key was added. The
			// oldest part, which is read first, reveals that. No part that the release wrote is
			// then trusted.
			for _, other := range list {
				if other.Size == 0 {
					other.fault = p.fault
				}
			}
			return nil
		case bucket.MayPass(p.fault):
			p.fault = nil // the next check begins with this part
			return nil
		default:
			damaged = true
		}
	}
	return nil
}
