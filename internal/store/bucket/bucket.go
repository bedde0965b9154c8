// Package bucket stores the objects of backups, in a bucket of S3 or a compatible service, or in a
// directory. It adds deadlines and retries to requests, so callers need neither.
package bucket

import (
	"context"
	"errors"
	"time"
)

// A Bucket holds objects by name. Names are relative to the configured location, and consist of
// elements separated by slashes, such as "ORDERS/part-1". A Bucket is safe for concurrent use.
//
// Every method returns in bounded time, and within a second when ctx is done.
type Bucket interface {
	// Put stores an object. It is complete and durable when Put returns nil. After an error it may
	// be there or not, but never in part.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns an object's data. The error is ErrNotFound (errors.Is) if there is none.
	Get(ctx context.Context, name string) ([]byte, error)
	// List calls visit for the objects whose names begin with prefix, in any order: services list
	// by name, by time or by encrypted names. An object may be visited twice if the bucket changes
	// meanwhile. An error from visit ends the listing and is returned.
	List(ctx context.Context, prefix string, visit func(Object) error) error
	// Delete removes an object. There is no error if there is none.
	Delete(ctx context.Context, name string) error
}

// Object is an entry in the listing of a bucket.
type Object struct {
	Name     string
	Size     int64
	Modified time.Time // by the clock of the service
}

// ErrNotFound says that a bucket has no object of a name.
var ErrNotFound = errors.New("no such object")

// Passing marks the error of a request that may succeed later, as when the service is busy.
type Passing struct{ Err error }

func (p Passing) Error() string { return p.Err.Error() }
func (p Passing) Unwrap() error { return p.Err }

// MayPass reports whether an error is Passing.
func MayPass(err error) bool { return errors.As(err, new(Passing)) }
