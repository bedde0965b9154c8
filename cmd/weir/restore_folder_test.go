package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// A folder is restored beside its stream, with messages that have expired there.
func TestRestoreFolderAsCopy(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, dir := startSite(t, t.TempDir(), "every: 1h"), t.TempDir()
		s.create("ORDERS", `"max_age":5000000000`, `"retention":"interest"`, `"allow_msg_ttl":true`)
		s.must("CONSUMER.CREATE.ORDERS.C", `{"stream_name":"ORDERS","config":{"durable_name":"C","ack_policy":"explicit"}}`)
		s.publish("ORDERS", 20, "old")
		if _, err := s.app.RequestMsg(&nats.Msg{Subject: "ORDERS", Header: nats.Header{"Nats-TTL": {"3s"}}, Data: []byte("brief")}, servertest.RequestTime); err != nil {
			t.Fatal(err)
		}
		s.saveNow()
		s.read("fetch", dir, 0)
		time.Sleep(10 * time.Second)
		s.has("ORDERS", words{})
		restore := func(name string, want int, text string) {
			t.Helper()
			status, out := s.as("app", "restore", "--from", filepath.Join(dir, "ORDERS"), "--as", name)
			expectOutput(t, status, out, want, text)
		}
		restore("", 1, "needs --as")
		restore("ORDERS", 1, "already in use")
		restore("OLD", 0, "OLD restored: 21 messages")
		time.Sleep(10 * time.Second)
		s.has("OLD", words{"old": 20, "brief": 1})
		if err := os.Truncate(filepath.Join(dir, "ORDERS", archiveFile), 100); err != nil {
			t.Fatal(err)
		}
		restore("CUT", 1, archiveFile)
		s.has("CUT", nil)
	})
}
