package jobs

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// names is what identifies a queue and its jobs. Other nodes get it with each errand.
type names struct {
	Stream, Consumer string
	Layout           api.JobLayout
}

// Queue is a queue as one request sees it.
type Queue struct {
	*Service
	names
	account string
	request *Request        // is empty for the server's own work
	replica *replica.Stream // is nil for a declaration, and for another queue that gets jobs

	// These are read when the request begins. The state machine replaces them, and never changes
	// them.
	consumerID uint64
	config     *api.ConsumerConfig
	options    *consumer.Options // may be nil
}

func (s *Service) open(r *Request) (*Queue, *apierr.Error) {
	layout, ok := api.LayoutOf(r.Stream, r.Header)
	if !ok {
		return nil, invalid("the header %s needs three subjects without wildcards", api.JobLayoutHeader)
	}
	q := &Queue{Service: s, names: names{r.Stream, r.Consumer, layout}, account: r.Account.Name(), request: r, replica: r.Replica}
	if r.Replica == nil {
		return q, nil
	}
	// Other prefixes would move the tenant's token, and with it what the sender's rights mean.
	own, _ := api.LayoutOf(r.Stream, nil)
	own.Name = layout.Name
	if layout != own && r.Replica.AppliedConfig().Metadata[queueKey] != "" {
		return nil, invalid("the stream %s is a declared queue: open it by its name, or with the prefixes %s, %s and %s", r.Stream, own.Jobs, own.Later, own.Tracked)
	}
	q.readConsumer()
	return q, nil
}

// declaredNames returns the names of the declared queue in a stream.
func declaredNames(stream string) names {
	layout, _ := api.LayoutOf(stream, nil) // only a header can be invalid
	return names{stream, api.QueueConsumer, layout}
}

// own returns the declared queue of a replica, for work that no client has asked for.
func (s *Service) own(st *replica.Stream) *Queue {
	q := &Queue{Service: s, names: declaredNames(st.Name()), account: st.Account(), request: new(Request), replica: st}
	q.readConsumer()
	return q
}

func (q *Queue) readConsumer() {
	q.replica.View(func(m *groupstate.Machine) {
		if c := m.Consumer(q.Consumer); c != nil {
			q.consumerID = c.ID
			q.config = c.Config
			q.options = c.Options
		}
	})
}

// needsConsumer refuses a request about a queue without its consumer. Jobs can still be added to
// such a queue, as while an operator recreates the consumer.
func (q *Queue) needsConsumer() error {
	if q.config == nil {
		return apierr.JSConsumerNotFoundErr
	}
	return nil
}

func (q *Queue) isDeclared() bool { return q.Layout.Name != "" }

// queueKey is in the metadata of the stream of a declared queue.
const queueKey = api.QueueKey

func (q *Queue) tracksAll() bool { return q.config != nil && q.config.Metadata[api.TrackKey] != "" }

// orderOption is the value of weir.order_by in an ordered queue.
const orderOption = "header:" + headerGroup

func (q *Queue) isOrdered() bool {
	return q.options.InOrder() && q.config.Metadata[consumer.OrderByOption] == orderOption
}

// target is another stream that belongs to a queue. Its group is 0 if there is none.
type target struct {
	group base.GroupID
	name  string
}

func (q *Queue) taking(literal string) (t target) {
	t.group, t.name = q.Node.Meta().FindTaking(q.account, literal)
	return t
}

// configOf returns the configuration of a stream, or one without limits if it has just been
// deleted.
func (q *Queue) configOf(t target) *api.StreamConfig {
	if a := q.Node.Meta().AssignmentByGroup(t.group); a != nil && a.Config != nil {
		return a.Config
	}
	return &api.StreamConfig{MaxMsgSize: -1}
}

// declared returns the stream of a declared queue by its name.
func (q *Queue) declared(stream string) target {
	if to := q.taking(declaredNames(stream).Layout.Jobs + ".t.k"); to.name == stream {
		return to
	}
	return target{}
}

func (q *Queue) records() target { return q.taking(q.Layout.Tracked + ".t.k.~.~id." + recordEnd) }

func (q *Queue) letters() target {
	if q.options == nil || q.options.DeadLetter == "" {
		return target{}
	}
	return q.taking(q.options.DeadLetter)
}

// isMarked reports whether the sender's server has found that it lacks a right; see
// router/implied_jobs.go.
func (q *Queue) isMarked(field string) (marked bool) {
	wire.VisitHeaders(q.request.Header, func(key, value []byte) bool {
		marked = string(key) == api.ForbiddenHeader && string(value) == field
		return !marked
	})
	return marked
}

// needs returns an error that names a subject if a field is marked.
func (q *Queue) needs(field, subject string) error {
	if q.isMarked(field) {
		return apierr.WeirForbidden(field, subject)
	}
	return nil
}

// may returns an error if a deny rule covers a request about a stream or a consumer.
func (q *Queue) may(request, name string) error {
	if name != "" && (q.isMarked(request+"."+name) || q.isMarked(request+".*")) {
		return apierr.WeirForbidden("a deny rule", api.Prefix+request+"."+name)
	}
	return nil
}

func (q *Queue) mayOfConsumer(request string) error { return q.may(request+"."+q.Stream, q.Consumer) }

func invalid(format string, args ...any) *apierr.Error {
	return apierr.WeirBadJob(fmt.Sprintf(format, args...))
}

// decode reads a document. An unknown field is an error, because ignoring it could change what a
// request means.
func decode(body []byte, doc any) error {
	if len(body) == 0 {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	if err := d.Decode(doc); err != nil {
		return apierr.JSInvalidJSONErr(err)
	}
	return nil
}

// decodeWhole is decode for a body that may have nothing after its document.
func decodeWhole(body []byte, doc any) error {
	if !json.Valid(body) {
		return invalid("the body is not one document of JSON")
	}
	return decode(body, doc)
}

// read decodes the body of a request that needs the queue's consumer.
func (q *Queue) read() (*api.JobRequest, error) {
	req := new(api.JobRequest)
	return req, cmp.Or(decode(q.request.Body, req), q.needsConsumer())
}

// encode writes JSON in which users' values are no longer than they were sent.
func encode(doc any) []byte {
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	err := e.Encode(doc)
	base.Assert(err == nil, "a document about jobs cannot be encoded: %v", err)
	return bytes.TrimSuffix(out.Bytes(), []byte("\n"))
}

// current waits until the replica has all that was confirmed to any client before the call, and the
// acks that the consumer's runner has if it is on this node.
func (q *Queue) current(ctx context.Context) error {
	if err := q.committed(ctx); err != nil {
		return err
	}
	if q.replica.Runner(q.Consumer) != nil && !q.replica.AwaitCurrent(q.Consumer) {
		return apierr.JSClusterNotAvailErr
	}
	return nil
}

func (q *Queue) committed(ctx context.Context) error { return confirm(ctx, q.replica) }

func confirm(ctx context.Context, st *replica.Stream) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return st.Barrier(ctx, replica.Committed)
}

func timeOf(unixNano int64) time.Time {
	if unixNano == 0 {
		return time.Time{}
	}
	return time.Unix(0, unixNano).UTC()
}
