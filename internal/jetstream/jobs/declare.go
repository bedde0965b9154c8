package jobs

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
)

const maxName = 200

// Declare answers ADMIN.DECLARE. It creates the parts of a queue that are missing and updates those
// that differ, by the requests that a client would send. The consumer comes last, so a queue that
// has one is complete, and a repeat completes any other. What the request leaves out stays as it
// is.
func Declare(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	d := &declaration{Queue: q}
	if name := q.Layout.Name; name == "" || len(name) > maxName || !isEscaped(name) || q.Consumer != api.QueueConsumer {
		return nil, invalid("a queue needs a name, of at most %d bytes when it is escaped, and the consumer %s", maxName, api.QueueConsumer)
	}
	if err := decode(q.request.Body, &d.QueueSettings); err != nil {
		return nil, err
	}
	if err := checkSettings(&d.QueueSettings); err != nil {
		return nil, err
	}
	var err error
	d.agent, err = q.newAgent()
	if err != nil {
		return nil, err
	}
	defer d.Close()
	info, err := d.declare(ctx)
	return &api.JobResponse{Queue: info}, adviseDeclaring(err)
}

type declaration struct {
	*Queue
	api.QueueSettings
	*agent
}

func (n names) deadSubject() string { return "queue." + n.Layout.Name + ".dead" }

// declare begins again if another instance has created a part first, which can happen once for each
// of the four parts.
func (d *declaration) declare(ctx context.Context) (*api.QueueInfo, error) {
	for left := 4; ; left-- {
		info, err := d.try(ctx)
		isOvertaken := errors.Is(err, apierr.JSStreamNameExistErr) || errors.Is(err, apierr.JSConsumerAlreadyExists)
		if !isOvertaken || left == 0 {
			return info, err
		}
	}
}

func (d *declaration) try(ctx context.Context) (*api.QueueInfo, error) {
	old, err := d.readConfigs(ctx)
	if err != nil {
		return nil, err
	}
	next := d.plan(old)
	if err := d.check(old, next); err != nil {
		return nil, err
	}
	for i, cfg := range next.streams() {
		was := old.streams()[i]
		if was.Name == "" {
			cfg.Replicas = next.queue.Replicas
		}
		if err := d.writeStream(ctx, was, cfg); err != nil {
			return nil, err
		}
	}
	if err := d.writeConsumer(ctx, &old.consumer, &next.consumer); err != nil {
		return nil, err
	}
	d.config = &next.consumer
	maps.DeleteFunc(d.config.Metadata, func(key, _ string) bool { return strings.HasPrefix(key, consumer.StatusPrefix) })
	options, refused := consumer.ParseOptions(d.config)
	d.options = options
	return d.info(&next.queue), errOr(nil, refused)
}

func (c *configs) streams() []*api.StreamConfig {
	return []*api.StreamConfig{&c.queue, &c.dead, &c.tracked}
}

// streamNames has the order of configs.streams.
func (d *declaration) streamNames() []string {
	return []string{d.Stream, api.DeadStreamPrefix + d.Layout.Name, api.TrackedStreamPrefix + d.Layout.Name}
}

// readConfigs returns what the queue has. The config of a missing part is zero.
func (d *declaration) readConfigs(ctx context.Context) (*configs, error) {
	c := new(configs)
	for i, name := range d.streamNames() {
		var info api.StreamInfo
		err := d.ask(ctx, "STREAM.INFO."+name, nil, &info)
		if err != nil && !errors.Is(err, apierr.JSStreamNotFoundErr) {
			return nil, err
		}
		*c.streams()[i] = info.Config
	}
	if c.queue.Name == "" {
		return c, nil
	}
	info := api.ConsumerInfo{Config: &c.consumer}
	err := d.ask(ctx, api.InfoOfConsumer+"."+d.Stream+"."+d.Consumer, nil, &info)
	if errors.Is(err, apierr.JSConsumerNotFoundErr) {
		return c, nil
	}
	return c, err
}

// plan returns what the queue is to have. A missing part begins with the defaults, and with the
// limits that it shares with the queue's stream.
func (d *declaration) plan(old *configs) *configs {
	c := defaultConfigs()
	if old.queue.Name != "" {
		c.change(&api.QueueSettings{MaxJobs: old.queue.MaxMsgs, MaxBytes: old.queue.MaxBytes})
	}
	for i, cfg := range c.streams() {
		if was := old.streams()[i]; was.Name != "" {
			*cfg = *was
			cfg.Metadata = maps.Clone(was.Metadata)
		}
		cfg.Name = d.streamNames()[i]
		cfg.Replicas = cmp.Or(d.Replicas, cfg.Replicas)
	}
	if old.consumer.Name != "" {
		c.consumer = old.consumer
		c.consumer.Metadata = maps.Clone(old.consumer.Metadata)
	}
	d.shape(c)
	c.change(&d.QueueSettings)
	if c.isOrdered() {
		delete(c.consumer.Metadata, "weir.priorities")
	}
	return c
}

// shape writes what all declared queues have in common.
func (d *declaration) shape(c *configs) {
	c.queue.Subjects = []string{d.Layout.Jobs + ".>", d.Layout.Later + ".>"}
	c.queue.Retention = api.WorkQueueRetention
	c.queue.AllowMsgSchedules = true
	c.queue.Discard = api.DiscardNew
	base.Put(&c.queue.Metadata, queueKey, textOf(d.Layout.Name))
	base.Put(&c.queue.Metadata, "weir.tenant_by", "subject:4")

	c.dead.Subjects = []string{d.deadSubject()}
	c.dead.Discard = api.DiscardNew

	c.tracked.Subjects = []string{d.Layout.Tracked + ".>"}
	c.tracked.MaxMsgsPer = 1

	c.consumer.Durable = d.Consumer
	c.consumer.AckPolicy = api.AckExplicit
	c.consumer.FilterSubject = d.Layout.Jobs + ".>"
	c.setOption(consumer.DeadLetterOption, d.deadSubject())
	c.setOption("weir.ack_wait_after_disconnect", "5s")
	if d.Ordered || c.isOrdered() {
		c.setOption(consumer.OrderByOption, orderOption)
		return
	}
	c.setOption("weir.fair_by", "subject:4")
	// Priorities cannot be added later, so each queue has them from its start.
	c.setOption("weir.priority_by", "header:"+headerPriority)
}

func (c *configs) isOrdered() bool { return c.consumer.Metadata[consumer.OrderByOption] != "" }

// check refuses a declaration before it has written anything.
func (d *declaration) check(old, next *configs) error {
	takesTurns := len(d.Priorities) > 0 || d.TenantRate != "" || d.TenantMaxRunning > 0
	switch {
	case next.isOrdered() && old.consumer.Name != "" && !old.isOrdered():
		return invalid("only a new queue can be ordered: choose another name")
	case next.isOrdered() && takesTurns:
		return invalid("an ordered queue has no priorities, and no rate or most running jobs for each tenant")
	}
	for i, cfg := range next.streams() {
		if err := d.checkStream(old.streams()[i], cfg); err != nil {
			return err
		}
	}
	if reflect.DeepEqual(old.consumer, next.consumer) {
		return nil
	}
	options := next.consumer
	options.Metadata = maps.Clone(options.Metadata)
	maps.DeleteFunc(options.Metadata, func(key, value string) bool { return value == "" || strings.HasPrefix(key, consumer.StatusPrefix) })
	_, refused := consumer.ParseOptions(&options)
	return errOr(d.mayOfConsumer(api.CreateConsumer), refused)
}

func (d *declaration) checkStream(old, next *api.StreamConfig) error {
	isNew := old.Name == ""
	switch {
	case isNew && d.isMarked(api.SubjectsField):
		return apierr.WeirUnread(api.SubjectsField, "queue."+d.Layout.Name+".>")
	case isNew:
		return d.may(api.CreateStream, next.Name)
	case !slices.Contains(old.Subjects, next.Subjects[0]):
		return invalid("a stream %s exists for other subjects: choose another name", next.Name)
	case reflect.DeepEqual(old, next):
		return nil
	}
	return d.may(api.UpdateStream, next.Name)
}

// writeStream creates or updates a stream, and leaves in next what the server has stored.
func (d *declaration) writeStream(ctx context.Context, old, next *api.StreamConfig) error {
	if reflect.DeepEqual(old, next) {
		return nil
	}
	request := api.UpdateStream
	if old.Name == "" {
		request = api.CreateStream
	}
	var info api.StreamInfo
	err := d.ask(ctx, request+"."+next.Name, next, &info)
	*next = info.Config
	return err
}

// writeConsumer is writeStream for the consumer.
func (d *declaration) writeConsumer(ctx context.Context, old, next *api.ConsumerConfig) error {
	if reflect.DeepEqual(old, next) {
		return nil
	}
	request := &api.ConsumerCreateRequest{Stream: d.Stream, Action: api.ActionUpdate, Config: *next}
	if old.Name == "" {
		request.Action = api.ActionCreate
	}
	*next = api.ConsumerConfig{}
	return d.ask(ctx, api.CreateConsumer+"."+d.Stream+"."+d.Consumer, request, &api.ConsumerInfo{Config: next})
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
