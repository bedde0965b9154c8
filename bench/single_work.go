package main

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// The streams and operations of `bench single`.

const (
	cacheKeys     = 10_000
	historyKeys   = 1000
	historyLength = 10
)

func makeStreamOf(config jetstream.StreamConfig) streamMaker {
	config.Name, config.Subjects = streamName, []string{streamSubject}
	return func(w *work, js jetstream.JetStream) (string, error) {
		_, err := js.CreateStream(w.ctx, config)
		return streamName, err
	}
}

func makeCache(w *work, js jetstream.JetStream) (string, error) {
	_, err := js.CreateKeyValue(w.ctx, jetstream.KeyValueConfig{Bucket: streamName, Storage: jetstream.MemoryStorage, TTL: time.Minute})
	return "KV_" + streamName, err
}

func beginCachePuts(w *work, js jetstream.JetStream, _ int) (operation, error) {
	kv, err := js.KeyValue(w.ctx, streamName)
	return func(int) error {
		_, err := kv.Put(w.ctx, strconv.Itoa(rand.N(cacheKeys)), w.payload)
		return err
	}, err
}

func historySubject(n int) string { return "$KV." + streamName + "." + strconv.Itoa(n%historyKeys) }

func makeHistories(w *work, js jetstream.JetStream) (string, error) {
	if _, err := js.CreateKeyValue(w.ctx, jetstream.KeyValueConfig{Bucket: streamName, History: historyLength}); err != nil {
		return "", err
	}
	return "KV_" + streamName, publishAll(js, historyKeys*historyLength, len(w.payload), historySubject)
}

func beginHistories(w *work, js jetstream.JetStream, _ int) (operation, error) {
	kv, err := js.KeyValue(w.ctx, streamName)
	return func(int) error {
		values, err := kv.History(w.ctx, strconv.Itoa(rand.N(historyKeys)))
		if err == nil && len(values) != historyLength {
			return fmt.Errorf("a history has %d values", len(values))
		}
		return err
	}, err
}

func beginOrderedReads(w *work, js jetstream.JetStream, _ int) (operation, error) {
	stream, err := js.Stream(w.ctx, "KV_"+streamName)
	return func(int) error {
		filter := []string{historySubject(rand.N(historyKeys))}
		c, err := stream.OrderedConsumer(w.ctx, jetstream.OrderedConsumerConfig{FilterSubjects: filter})
		if err != nil {
			return err
		}
		messages, err := c.Messages()
		if err != nil {
			return err
		}
		for i := 0; i < historyLength && err == nil; i++ {
			_, err = messages.Next(jetstream.NextContext(w.ctx))
		}
		name := c.CachedInfo().Name
		messages.Stop()
		if err != nil {
			return err
		}
		return stream.DeleteConsumer(w.ctx, name)
	}, err
}

const importingAccounts = `accounts {
  FROM { users: [{user: from, password: from}], exports: [{stream: core}] }
  TO { users: [{user: to, password: to}], imports: [{stream: {account: FROM, subject: core}}] }
}`

func (w *work) coreThroughImport() (figure, error) {
	for _, user := range []string{"from", "to"} {
		if err := w.connect(w.cluster.Nodes[0], nats.UserInfo(user, user)); err != nil {
			return figure{}, err
		}
	}
	return w.core()
}
