package jsapi

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/host/limits"
	"weir/internal/jetstream"
	"weir/internal/jetstream/jsroute"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// A scan waits for its account's scanners without occupying a reader. It is dropped if its client
// has left, and refused if it has waited too long.
func TestScansWaitApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.leadsMeta(jetstream.Place{Here: true})
		finish := make(chan struct{})
		for range limits.Sizes().Scanners.OfAccount {
			b.scanners.Push("A", func() { <-finish })
		}
		for range 100 {
			b.requests.Handle(&jsroute.Request{Account: "A", Subject: "$JS.API.STREAM.NAMES", Reply: "gone", Origin: 1})
		}
		b.request("A", "$JS.API.STREAM.NAMES")
		b.request("N", "$JS.API.STREAM.INFO.S")
		b.expect(t, "another account", int(apierr.JSNotEnabledForAccountErr.ErrCode))
		if b.scanners.Len() != 101 || !b.readers.IsIdle() {
			t.Errorf("%d scans wait, the readers are idle: %v", b.scanners.Len(), b.readers.IsIdle())
		}
		time.Sleep(maxScanWait)
		close(finish)
		b.expect(t, "a scan that has waited", int(apierr.JSStreamTooManyRequests.ErrCode))
		if answered, _ := b.Answered("A"); answered != 1 {
			t.Errorf("%d requests were answered, and one client is left", answered)
		}
	})
}

func TestWhichGetsAreScans(t *testing.T) {
	for want, requests := range map[bool][]api.StreamMsgGetRequest{
		false: {{Seq: 1}, {LastFor: "key"}, {NextFor: "key", Batch: fewMessages}, {MultiFor: []string{"a", "b"}}},
		true:  {{LastFor: "*"}, {NextFor: "a.>"}, {Seq: 1, Batch: 1000}, {MultiFor: []string{"a", ">"}}, {MultiFor: make([]string, 1000)}},
	} {
		for _, r := range requests {
			if isScan(&r) != want {
				t.Errorf("%+v is a scan: %v", r, !want)
			}
		}
	}
}
