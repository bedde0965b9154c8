package ecosystem

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmstream "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/jetstream"
	wmnats "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/nats"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/tests"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestWatermill runs the tests that Watermill has for every message broker, with both of its NATS
// packages: order, redelivery, consumer groups, and clients that come and go.
func TestWatermill(t *testing.T) {
	cluster := procs.Run(trial.Context(t), t, procs.Spec{Bin: trial.Weir})
	features := tests.Features{
		ConsumerGroups:                      true,
		ExactlyOnceDelivery:                 true,
		GuaranteedOrder:                     true,
		GuaranteedOrderWithSingleSubscriber: true,
		Persistent:                          true,
		RequireSingleInstance:               true,
		NewSubscriberReceivesOldMessages:    true,
		ForceShort:                          true,
	}
	for name, connect := range map[string]func(t *testing.T, url, group string) (message.Publisher, message.Subscriber){
		"pull": watermillPull,
		"push": watermillPush,
	} {
		t.Run(name, func(t *testing.T) {
			tests.TestPubSub(t, features,
				func(t *testing.T) (message.Publisher, message.Subscriber) {
					return connect(t, cluster.URLs(), "")
				},
				func(t *testing.T, group string) (message.Publisher, message.Subscriber) {
					return connect(t, cluster.URLs(), group)
				})
		})
	}
}

// watermillPull connects with the package of pull consumers, on streams of three replicas.
func watermillPull(t *testing.T, url, group string) (message.Publisher, message.Subscriber) {
	stream := func(topic string) jetstream.StreamConfig {
		return jetstream.StreamConfig{Name: topic, Subjects: []string{topic}, Replicas: 3}
	}
	pub, err := wmstream.NewPublisher(wmstream.PublisherConfig{URL: url, Logger: watermill.NopLogger{}, ConfigureStream: stream})
	if err != nil {
		t.Fatal(err)
	}
	config := wmstream.SubscriberConfig{URL: url, Logger: watermill.NopLogger{}, ConfigureStream: stream, AckWaitTimeout: time.Second}
	if group != "" {
		config.ResourceInitializer = groupConsumer(group)
	}
	sub, err := wmstream.NewSubscriber(config)
	if err != nil {
		t.Fatal(err)
	}
	return pub, sub
}

// groupConsumer creates the consumer of a group, with an ack wait below the 15 s that Watermill's
// tests wait for messages. A subscriber's Close returns before it has unsubscribed, so the
// subscriber may still get a message, which it drops.
func groupConsumer(group string) wmstream.ResourceInitializer {
	return func(ctx context.Context, js jetstream.JetStream, topic string) (jetstream.Consumer, func(context.Context, watermill.LoggerAdapter), error) {
		consumer, err := js.CreateOrUpdateConsumer(ctx, topic, jetstream.ConsumerConfig{Name: group, AckWait: 5 * time.Second})
		return consumer, nil, err
	}
}

// watermillPush connects with the package of push consumers. It creates streams of one replica.
func watermillPush(t *testing.T, url, group string) (message.Publisher, message.Subscriber) {
	config := wmnats.JetStreamConfig{
		TrackMsgId:       true,
		DurablePrefix:    group,
		SubscribeOptions: []nats.SubOpt{nats.DeliverAll(), nats.AckExplicit()},
	}
	pub, err := wmnats.NewPublisher(wmnats.PublisherConfig{URL: url, JetStream: config}, watermill.NopLogger{})
	if err != nil {
		t.Fatal(err)
	}
	subscribers := 1
	if group != "" {
		subscribers = 2
	}
	sub, err := wmnats.NewSubscriber(wmnats.SubscriberConfig{
		URL:              url,
		QueueGroupPrefix: group,
		SubscribersCount: subscribers,
		AckWaitTimeout:   30 * time.Second,
		JetStream:        config,
	}, watermill.NopLogger{})
	if err != nil {
		t.Fatal(err)
	}
	return pub, sub
}
