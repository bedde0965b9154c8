package router

import (
	"bytes"
	"context"
	"io"
	"testing"

	"weir/internal/auth/account"
)

// TestRequester: each request gets its own first answer, a late answer reaches no later request,
// and a request without an answer ends with its context.
func TestRequester(t *testing.T) {
	r, acc := New(1), account.New("A")
	var replies [][]byte
	_, err := r.Subscribe(acc, "echo", "", func(_ *Sub, _ Source, m *Msg) {
		replies = append(replies, bytes.Clone(m.Reply))
		for _, reply := range replies { // the earlier requests are answered again
			r.Publish(acc, Internal, &Msg{Subject: reply, Payload: append(bytes.Clone(m.Payload), reply...)})
		}
	}, SubOptions{})
	if err != nil {
		t.Fatal(err)
	}
	q, err := r.NewRequester(acc, "")
	if err != nil {
		t.Fatal(err)
	}
	for i, text := range []string{"first", "second"} {
		m, err := q.Request(t.Context(), Requesting, &Msg{Subject: []byte("echo"), Payload: []byte(text)})
		if err != nil || string(m.Payload) != text+string(replies[i]) {
			t.Errorf("the %s request got %v, %v", text, m, err)
		}
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(io.EOF)
	if _, err := q.Request(ctx, Requesting, &Msg{Subject: []byte("silent")}); err != io.EOF {
		t.Errorf("a request without an answer ends with %v", err)
	}
	q.Close()
	if len(q.inboxes) > 0 || r.HasInterest(acc, string(replies[0])) {
		t.Errorf("%d inboxes or the subscription are left", len(q.inboxes))
	}
}
