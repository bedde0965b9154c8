package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/router"
	"weir/internal/state/consumer"
)

const maxName = 200

// Declare answers ADMIN.DECLARE. It creates the parts of a queue that are missing and updates those
// that differ, by the requests that a client would send. The consumer comes last, so a queue that
// has one is complete, and a repeat completes any other.
func Declare(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	d := &declaration{Queue: q}
	if name := q.Layout.Name; name == "" || len(name) > maxName || !isEscaped(name) || q.Consumer != api.QueueConsumer {
		return nil, invalid("a queue needs a name, of at most %d bytes when it is escaped, and the consumer %s", maxName, api.QueueConsumer)
	}
	if err := decode(q.request.Body, &d.QueueSettings); err != nil {
		return nil, err
	}
	if err := d.setDefaults(); err != nil {
		return nil, err
	}
	var err error
	d.requester, err = q.Router.NewRequester(q.request.Account, "")
	if err != nil {
		return nil, err
	}
	defer d.requester.Close()
	info, err := d.declare(ctx)
	return &api.JobResponse{Queue: info}, adviseDeclaring(err)
}

type declaration struct {
	*Queue
	api.QueueSettings
	requester *router.Requester
}

func (d *declaration) setDefaults() error {
	s := &d.QueueSettings
	s.Attempts = cmp.Or(s.Attempts, 5)
	s.MaxRunning = cmp.Or(s.MaxRunning, 1000)
	s.MaxJobs = cmp.Or(s.MaxJobs, 1_000_000)
	s.KeepTracked = cmp.Or(s.KeepTracked, (24 * time.Hour).Milliseconds())
	s.DuplicateWindow = cmp.Or(s.DuplicateWindow, (2 * time.Minute).Milliseconds())
	if len(s.RetryAfter) == 0 {
		s.RetryAfter = []int64{1000, 30_000, 600_000}
	}
	if len(s.Priorities) == 0 {
		s.Priorities = []string{"high", normalPriority, "low"}
	}
	const longest = 100 * 365 * 24 * time.Hour
	isOdd := func(name string) bool { return name == "" || token(name) != name }
	switch {
	case min(s.Attempts, s.MaxRunning, s.TenantMaxRunning, s.Replicas) < 0, min(s.MaxJobs, s.MaxBytes, slices.Min(s.RetryAfter)) < 0:
		return invalid("no setting can be negative")
	case s.KeepTracked < time.Second.Milliseconds():
		return invalid("tracked jobs are kept for at least a second")
	case s.DuplicateWindow < time.Minute.Milliseconds():
		return invalid("the duplicate window is at least a minute, so that it outlasts the repeats of a request")
	case max(s.KeepTracked, s.DuplicateWindow) > longest.Milliseconds():
		return invalid("no time can be longer than 100 years")
	case !slices.Contains(s.Priorities, normalPriority) || slices.ContainsFunc(s.Priorities, isOdd):
		return invalid(`priorities have only letters, digits, - and _, and include "normal"`)
	}
	return nil
}

func (n names) deadSubject() string { return "queue." + n.Layout.Name + ".dead" }

func (d *declaration) declare(ctx context.Context) (*api.QueueInfo, error) {
	maxBytes := cmp.Or(d.MaxBytes, -1)
	queue, err := d.declareStream(ctx, d.Stream, d.Replicas, func(c *api.StreamConfig) {
		c.Subjects = []string{d.Layout.Jobs + ".>", d.Layout.Later + ".>"}
		c.Retention = api.WorkQueueRetention
		c.AllowMsgSchedules = true
		c.Discard = api.DiscardNew
		c.MaxMsgs, c.MaxBytes = d.MaxJobs, maxBytes
		c.Duplicates = time.Duration(d.DuplicateWindow) * time.Millisecond
		c.Metadata = withValues(c.Metadata, map[string]string{queueKey: textOf(d.Layout.Name), "weir.tenant_by": "subject:4"})
	})
	if err != nil {
		return nil, err
	}
	_, err = d.declareStream(ctx, api.DeadStreamPrefix+d.Layout.Name, queue.Replicas, func(c *api.StreamConfig) {
		c.Subjects = []string{d.deadSubject()}
		c.Discard = api.DiscardNew
		c.MaxMsgs, c.MaxBytes = d.MaxJobs, maxBytes
	})
	if err != nil {
		return nil, err
	}
	_, err = d.declareStream(ctx, api.TrackedStreamPrefix+d.Layout.Name, queue.Replicas, func(c *api.StreamConfig) {
		c.Subjects = []string{d.Layout.Tracked + ".>"}
		c.MaxMsgsPer, c.MaxBytes = 1, maxBytes
		c.MaxAge = time.Duration(d.KeepTracked) * time.Millisecond
		c.Duplicates = min(c.MaxAge, time.Minute)
	})
	if err != nil {
		return nil, err
	}
	if err := d.declareConsumer(ctx); err != nil {
		return nil, err
	}
	return d.info(queue), nil
}

// withValues returns a copy of metadata with some values. An empty one removes its key, which for
// an option of Weir an update has to say.
func withValues(metadata, values map[string]string) map[string]string {
	metadata = maps.Clone(metadata)
	for key, value := range values {
		_, has := metadata[key]
		if value != "" || (has && strings.HasPrefix(key, consumer.OptionPrefix)) {
			base.Put(&metadata, key, value)
		} else {
			delete(metadata, key)
		}
	}
	return metadata
}

// declareStream gives a stream the settings that set writes. All others stay as they are. A new
// stream gets the replicas that are passed, or the server's default for 0.
func (d *declaration) declareStream(ctx context.Context, name string, replicas int, set func(*api.StreamConfig)) (*api.StreamConfig, error) {
	var info api.StreamInfo
	err := d.ask(ctx, "STREAM.INFO."+name, nil, &info)
	if errors.Is(err, apierr.JSStreamNotFoundErr) {
		cfg := api.StreamConfig{Name: name, Replicas: replicas}
		set(&cfg)
		if err := d.may(api.CreateStream, name); err != nil {
			return nil, err
		}
		if d.isMarked(api.SubjectsField) {
			return nil, apierr.WeirUnread(api.SubjectsField, "queue."+d.Layout.Name+".>")
		}
		err = d.ask(ctx, api.CreateStream+"."+name, &cfg, &info)
		if errors.Is(err, apierr.JSStreamNameExistErr) { // another instance was first, with other settings
			err = d.ask(ctx, "STREAM.INFO."+name, nil, &info)
		}
	}
	if err != nil {
		return nil, err
	}
	cfg := info.Config
	set(&cfg)
	cfg.Replicas = cmp.Or(d.Replicas, cfg.Replicas)
	switch {
	case !slices.Contains(info.Config.Subjects, cfg.Subjects[0]):
		return nil, invalid("a stream %s exists for other subjects: choose another name", name)
	case reflect.DeepEqual(cfg, info.Config):
		return &cfg, nil
	}
	if err := d.may(api.UpdateStream, name); err != nil {
		return nil, err
	}
	return &cfg, d.ask(ctx, api.UpdateStream+"."+name, &cfg, &info)
}

func (d *declaration) setConsumer(c *api.ConsumerConfig) {
	c.Durable = d.Consumer
	c.AckPolicy = api.AckExplicit
	c.FilterSubject = d.Layout.Jobs + ".>"
	c.MaxDeliver, c.MaxAckPending = d.Attempts, d.MaxRunning
	values := map[string]string{
		consumer.DeadLetterOption: d.deadSubject(), "weir.retry_after": d.waits(), "weir.ack_wait_after_disconnect": "5s",
		"weir.fair_by": "subject:4", "weir.rate": d.Rate, "weir.tenant_rate": d.TenantRate, "weir.tenant_in_flight": "",
		// Priorities cannot be added later, so each queue has them from its start.
		"weir.priority_by": "header:" + headerPriority, "weir.priorities": strings.Join(d.Priorities, ","),
		trackKey: "",
	}
	if d.TenantMaxRunning > 0 {
		values["weir.tenant_in_flight"] = strconv.Itoa(d.TenantMaxRunning)
	}
	if d.Track {
		values[trackKey] = "true"
	}
	c.Metadata = withValues(c.Metadata, values)
}

// waits spells the waits as queues have always stored them, so that a declaration changes none.
func (d *declaration) waits() string {
	var texts []string
	for _, ms := range d.RetryAfter {
		text := strconv.FormatInt(max(ms, 1), 10) + "ms"
		if ms > 0 && ms%1000 == 0 {
			text = strconv.FormatInt(ms/1000, 10) + "s"
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ",")
}

// declareConsumer also gives the Queue the consumer's settings.
func (d *declaration) declareConsumer(ctx context.Context) error {
	var info api.ConsumerInfo
	names := d.Stream + "." + d.Consumer
	write := func(action string, cfg api.ConsumerConfig) error {
		if err := d.mayOfConsumer(api.CreateConsumer); err != nil {
			return err
		}
		info = api.ConsumerInfo{}
		return d.ask(ctx, api.CreateConsumer+"."+names, &api.ConsumerCreateRequest{Stream: d.Stream, Action: action, Config: cfg}, &info)
	}
	err := d.ask(ctx, api.InfoOfConsumer+"."+names, nil, &info)
	if errors.Is(err, apierr.JSConsumerNotFoundErr) {
		var cfg api.ConsumerConfig
		d.setConsumer(&cfg)
		err = write(api.ActionCreate, cfg)
		if errors.Is(err, apierr.JSConsumerAlreadyExists) { // another instance was first, with other settings
			err = d.ask(ctx, api.InfoOfConsumer+"."+names, nil, &info)
		}
	}
	if err != nil {
		return err
	}
	cfg := *info.Config
	d.setConsumer(&cfg)
	if !reflect.DeepEqual(cfg, *info.Config) {
		if err := write(api.ActionUpdate, cfg); err != nil {
			return err
		}
	}
	d.config = info.Config
	maps.DeleteFunc(d.config.Metadata, func(key, _ string) bool { return strings.HasPrefix(key, consumer.StatusPrefix) })
	options, refused := consumer.ParseOptions(d.config)
	d.options = options
	return errOr(nil, refused)
}

// ask sends a request to the API in the name of the client. body may be nil.
func (d *declaration) ask(ctx context.Context, request string, body, answer any) error {
	m := &router.Msg{Subject: []byte(api.Prefix + request)}
	if body != nil {
		m.Payload = base.JSON(body)
	}
	client := &router.ClientInfo{Account: d.request.Account.Name()}
	if c := d.request.Client; c != nil {
		client.User, client.Name, client.Host, client.Kind = c.User, c.Name, c.Host, c.Kind
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	reply, err := d.requester.Request(ctx, router.RequestingAs(client), m)
	if err != nil {
		return err
	}
	var failed api.Response
	if err := json.Unmarshal(reply.Payload, &failed); err != nil || failed.Error != nil {
		return errOr(err, failed.Error)
	}
	return json.Unmarshal(reply.Payload, answer)
}

func adviseDeclaring(err error) error {
	refused := apierr.From(err)
	advice := ""
	switch {
	case refused == nil:
		return err
	case errors.Is(refused, apierr.JSClusterNoPeersErrF("")):
		advice = ": start more servers, or declare fewer replicas or bytes"
	case errors.Is(refused, apierr.JSStreamMaxBytesRequired):
		advice = ": declare the most bytes of the queue"
	case errors.Is(refused, apierr.JSConsumerMaxPendingAckExcessErrF("")):
		advice = ": declare fewer running jobs"
	}
	advised := *refused
	advised.Description += advice
	return &advised
}
