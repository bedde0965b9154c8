package jobs

import (
	"cmp"
	"crypto/rand"
	"encoding/base32"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
)

// ref names a job. Its texts are escaped. It has these forms:
//
//	TENANT.KIND.KEY      whichever job has the key
//	TENANT.KIND.KEY~ID   a job with a key
//	TENANT.KIND.~ID      a job whose subject ends with ~ID
//	TENANT.KIND.~ID~SEQ  a job that shares its subject; SEQ is 0 if it was added with a delay
type ref struct {
	tenant, kind, key, id string
	shared                bool
	seq                   uint64
}

// Ref returns the ref of the job that has the Tenant and the Key or IdempotencyKey of the options.
// A job that was added with both is found by its key.
func (k Kind[T]) Ref(o AddOptions) string {
	return newRef(string(k), o).String()
}

func newRef(kind string, o AddOptions) ref {
	return ref{tenant: Token(cmp.Or(o.Tenant, defaultTenant)), kind: Token(kind), key: Token(o.Key), id: Token(o.IdempotencyKey)}
}

// newID returns the id of a request. It begins with the time, which keeps the jobs of bundles
// together in the server's index of subjects.
func newID() string {
	var random [10]byte
	rand.Read(random[:]) // it never fails
	id := strconv.AppendInt(make([]byte, 0, 32), time.Now().UnixMilli(), 36)
	return string(base32.StdEncoding.AppendEncode(id, random[:]))
}

// String allocates once, because each delivery calls it.
func (r ref) String() string {
	return r.tenant + "." + r.kind + "." + r.key + string(r.appendSuffix(make([]byte, 0, 64)))
}

// mayBeTracked reports whether the ref names one job, which can then have records.
func (r ref) mayBeTracked() bool { return r.tenant != "" && r.kind != "" && (r.shared || r.id != "") }

func (r ref) appendSuffix(text []byte) []byte {
	if r.shared || r.id != "" {
		text = append(append(text, '~'), r.id...)
	}
	if r.shared {
		text = strconv.AppendUint(append(text, '~'), r.seq, 10)
	}
	return text
}

// refOf returns the ref of a job that was delivered, as the server does.
func (q *Queue) refOf(subject string, header nats.Header, seq uint64) ref {
	tenant, kind, last := split(subject, q.config.Subject)
	ownID := header.Get(headerID)
	if !isEscaped(ownID) {
		ownID = ""
	}
	r := ref{tenant: tenant, kind: kind, id: ownID}
	if ownID == "" {
		r.id = Token(cmp.Or(header.Get(headerMsgID), header.Get(headerTenantID)))
	}
	isUsual := isEscaped(tenant) && isEscaped(kind)
	switch {
	case !isUsual:
		r.tenant, r.kind, r.shared, r.seq = Token(textOf(tenant)), Token(textOf(kind)), true, seq
	case r.id != "" && last == "~"+r.id:
	case last != "" && isEscaped(last):
		r.key = last
	case last == "" && kind != "" && ownID != "":
		r.shared = true
	default:
		r.shared, r.seq = true, seq
	}
	return r
}
