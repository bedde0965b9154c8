package offsite

import "context"

// Has reports whether any cluster has saved a stream of that name, or has begun to. Streams that
// were deleted afterwards count, too. It reads no object, so it needs no key.
func (s *Store) Has(ctx context.Context, account, stream string) (has bool, err error) {
	err = s.walk(ctx, streamDir(account, stream), func(lives []*life) error {
		for _, l := range lives {
			has = has || len(l.backups) > 0 || l.hasParts
		}
		return nil
	})
	return has, err
}
