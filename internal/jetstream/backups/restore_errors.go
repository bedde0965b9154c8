package backups

import (
	"errors"
	"fmt"

	"weir/internal/protocol/apierr"
	"weir/internal/store/offsite"
)

// finalError is an error that retrying the restore would not fix.
type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// mayPass reports whether a restore may succeed if it is retried. Errors from the API are final,
// unless they mean that there is no leader or that the leader is overloaded.
func mayPass(err error) bool {
	if apierr.From(err) != nil {
		return errors.Is(err, apierr.JSClusterNotAvailErr) || errors.Is(err, apierr.JSStreamTooManyRequests)
	}
	return !errors.As(err, new(finalError))
}

// bucketError is an error from reading the bucket. Its text may reveal the bucket, the operator's
// cloud account and its user.
type bucketError struct{ error }

func (e bucketError) Unwrap() error { return e.error }

// shown returns the form of an error that the requesting user may see. The log has the full error.
func (r *Request) shown(err error) error {
	unencrypted := errors.Is(err, offsite.ErrUnencrypted)
	var damage *offsite.Damage
	switch {
	case unencrypted && r.Operator:
		return fmt.Errorf("%w. If this backup is from before the key was added, add --allow-unencrypted", err)
	case unencrypted:
		return errors.New("the backup is not encrypted, although the servers have a key. A user of the system account can restore it with --allow-unencrypted")
	case r.Operator || !errors.As(err, new(bucketError)) || errors.As(err, new(*offsite.WhichCluster)) || errors.As(err, new(*offsite.Unfit)):
		return err
	case errors.As(err, &damage):
		return errors.New(damage.Advice())
	}
	return errors.New("the backups cannot be read. The server's log has the reason")
}
