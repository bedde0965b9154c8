package migration

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/dataset"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestMakeEncryptedLater makes a store that received its encryption key when it already had
// messages. nats-server was killed when it had made the keys for the blocks of one stream, and had
// not encrypted them.
func TestMakeEncryptedLater(t *testing.T) {
	old, dir := oldServer(t)
	ctx := trial.Context(t)
	s := dataset.NewSideOf(ctx, t, "encrypted-later", procs.Spec{Bin: old, Nodes: 1})
	fillStore(ctx, t, s, 0)
	seen := map[string]storedStream{}
	for name := range s.Look(ctx, t) {
		seen[name] = stored(ctx, t, s, name)
	}
	replace(ctx, t, s, "")
	blocks, err := filepath.Glob(filepath.Join(s.Nodes[0].StoreDir(), "jetstream/$G/streams/BLOCKS/msgs/*.blk"))
	if err != nil || len(blocks) < 2 {
		t.Fatal(blocks, err)
	}
	plain := map[string][]byte{}
	for _, path := range blocks {
		plain[path], err = os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
	}
	trial.RestartWith(ctx, t, s.Nodes[0], `key: "secret"`)
	replace(ctx, t, s, "")
	for path, data := range plain {
		err = errors.Join(err, os.WriteFile(path, data, 0o600))
	}
	doc, failed := json.Marshal(seen)
	pack(t, s.Nodes[0], filepath.Join(dir, "encrypted-later"))
	if err = errors.Join(err, failed, os.WriteFile(filepath.Join(dir, "encrypted-later.json"), doc, 0o644)); err != nil {
		t.Fatal(err)
	}
}

// oldServer returns the program and the output directory for the tests that record stores; see
// TestMakeOldStores.
func oldServer(t *testing.T) (program, dir string) {
	t.Helper()
	program, dir = os.Getenv("OLD_NATS_SERVER"), os.Getenv("OLD_STORES")
	if program == "" || dir == "" {
		t.Skip("OLD_NATS_SERVER and OLD_STORES do not say of what")
	}
	return program, dir
}

// TestMakeUnfinished records a store with running timers: deliveries, times to live, duplicate
// windows and pauses. Each lasts 100 years or 3 minutes. Three minutes are longer than a test waits
// for anything, and have passed when a test uses the store.
func TestMakeUnfinished(t *testing.T) {
	old, dir := oldServer(t)
	ctx := trial.Context(t)
	s := dataset.NewSideOf(ctx, t, "unfinished", procs.Spec{Bin: old, Nodes: 1})
	const short, forever = 3 * time.Minute, 100 * 365 * 24 * time.Hour

	// Of three messages, the first was delivered three times and the second twice.
	works := s.Stream(ctx, t, jetstream.StreamConfig{Name: "WORKS", Subjects: []string{"works"}})
	worker, err := works.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy, AckWait: short, MaxDeliver: 3})
	if err != nil {
		t.Fatal(err)
	}
	for _, deliveries := range []int{3, 2} {
		s.Publish(ctx, t, "works", 1)
		for i := range deliveries {
			m := s.Fetch(ctx, t, worker, 1)[0]
			if i < deliveries-1 {
				err = errors.Join(err, m.Nak())
			}
		}
	}
	s.Publish(ctx, t, "works", 1)

	for name, window := range map[string]time.Duration{"REMEMBERS": forever, "FORGETS": short} {
		s.Stream(ctx, t, jetstream.StreamConfig{Name: name, Subjects: []string{name}, Duplicates: window})
		_, failed := s.JS.Publish(ctx, name, nil, jetstream.WithMsgID("first"))
		err = errors.Join(err, failed)
	}

	s.Stream(ctx, t, jetstream.StreamConfig{Name: "AGES", Subjects: []string{"ages.*"}, MaxAge: short, AllowMsgTTL: true})
	s.Stream(ctx, t, jetstream.StreamConfig{Name: "LIVES", Subjects: []string{"lives.*"}, AllowMsgTTL: true})
	for _, subject := range []string{"ages.", "lives."} {
		for _, ttl := range []string{"", "3m", "never", fmt.Sprint(int(forever.Hours()), "h")} {
			m := nats.NewMsg(subject + "ttl" + ttl)
			if ttl != "" {
				m.Header.Set("Nats-TTL", ttl)
			}
			_, failed := s.JS.PublishMsg(ctx, m)
			err = errors.Join(err, failed)
		}
	}

	events := s.Stream(ctx, t, jetstream.StreamConfig{Name: "EVENTS", Subjects: []string{"events"}})
	s.Publish(ctx, t, "events", 5)
	until := time.Now().Add(forever)
	for _, cfg := range []jetstream.ConsumerConfig{
		{Durable: "paused", AckPolicy: jetstream.AckExplicitPolicy, PauseUntil: &until},
		{Name: "stays", AckPolicy: jetstream.AckExplicitPolicy, InactiveThreshold: short},
		{Name: "goes", AckPolicy: jetstream.AckExplicitPolicy, InactiveThreshold: 3 * time.Second},
	} {
		_, failed := events.CreateConsumer(ctx, cfg)
		err = errors.Join(err, failed)
	}
	_, failed := events.CreatePushConsumer(ctx, jetstream.ConsumerConfig{Durable: "push", AckPolicy: jetstream.AckExplicitPolicy, DeliverSubject: "push.here", DeliverGroup: "q"})
	if err = errors.Join(err, failed); err != nil {
		t.Fatal(err)
	}
	replace(ctx, t, s, "")
	pack(t, s.Nodes[0], filepath.Join(dir, "unfinished"))
}

// TestMakeKilledCluster kills all servers at once, right after they have acknowledged a message.
func TestMakeKilledCluster(t *testing.T) {
	old, dir := oldServer(t)
	ctx := trial.Context(t)
	s := dataset.NewSideOf(ctx, t, "cluster", procs.Spec{Bin: old})
	s.Stream(ctx, t, jetstream.StreamConfig{Name: "THREE", Subjects: []string{"three"}, Replicas: 3})
	s.Publish(ctx, t, "three", 10)
	(&procs.Cluster{Nodes: s.Nodes}).Kill()
	for _, n := range s.Nodes {
		pack(t, n, filepath.Join(dir, "cluster-killed-"+n.Name))
	}
}

// TestMakeDeletedAtEnd makes a store in which the last messages of streams are deleted and erased.
// Before 2.10, the index of such a block does not have the checksum of its last record.
func TestMakeDeletedAtEnd(t *testing.T) {
	old, dir := oldServer(t)
	ctx := trial.Context(t)
	s := dataset.NewSideOf(ctx, t, "deleted", procs.Spec{Bin: old, Nodes: 1})
	seen := map[string]storedStream{}
	for name, tc := range map[string]struct{ deleted, erased []uint64 }{
		"ERASED":  {[]uint64{9, 10}, []uint64{11}},
		"DELETED": {[]uint64{3, 11}, nil},
		"ALL":     {[]uint64{11, 10, 9, 8, 7, 6, 5, 4, 3, 2, 1}, nil},
	} {
		st := s.Stream(ctx, t, jetstream.StreamConfig{Name: name})
		s.Publish(ctx, t, name, 11)
		var err error
		for _, seq := range tc.deleted {
			err = errors.Join(err, st.DeleteMsg(ctx, seq))
		}
		for _, seq := range tc.erased {
			err = errors.Join(err, st.SecureDeleteMsg(ctx, seq))
		}
		if err != nil {
			t.Fatal(err)
		}
		seen[name] = stored(ctx, t, s, name)
	}
	replace(ctx, t, s, "")
	doc, err := json.Marshal(seen)
	pack(t, s.Nodes[0], filepath.Join(dir, "deleted-at-end"))
	if err = errors.Join(err, os.WriteFile(filepath.Join(dir, "deleted-at-end.json"), doc, 0o644)); err != nil {
		t.Fatal(err)
	}
}
