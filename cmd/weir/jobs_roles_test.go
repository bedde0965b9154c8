package main

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

func TestMirrorIsNoQueue(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy})
		jobs.consumer(consumerConfig{})
		_, err := s.js.CreateStream(t.Context(), streamConfig{Name: "ARCHIVE", Mirror: &jetstream.StreamSource{Name: "JOBS"}})
		s.check(err)
		jobs.send(2)
		servertest.UntilCopied(t.Context(), t, s.js, "ARCHIVE", 2)
		s.weir("", 0, `LETTERS JOBS c 2 0 0 0 - [^A-Z]*$`, "jobs")
	})
}
