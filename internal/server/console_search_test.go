package server_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
)

// wantFound searches as the console page does, and checks the result. If an answer ends early
// because of the time limit, it continues from the position that was reached.
func (b *browser) wantFound(question string, parts ...string) {
	b.t.Helper()
	var q map[string]any
	if err := json.Unmarshal([]byte(question), &q); err != nil {
		b.t.Fatal(err)
	}
	var found, answer struct {
		Messages []json.RawMessage `json:"messages"`
		Reached  uint64            `json:"reached"`
		Done     bool              `json:"done"`
	}
	limit := int(q["limit"].(float64))
	for ok := true; ok && !found.Done && len(found.Messages) < limit; {
		var text string
		text, ok = strings.CutPrefix(b.call("api/messages", string(base.JSON(q))), "200 ")
		if err := json.Unmarshal([]byte(text), &answer); err != nil {
			b.t.Fatalf("%s: %v", text, err)
		}
		found.Messages = append(found.Messages, answer.Messages...)
		found.Reached, found.Done = answer.Reached, answer.Done
		for _, edge := range []string{"before", "from"} {
			if q[edge] != nil {
				q[edge] = answer.Reached
			}
		}
		q["limit"] = limit - len(found.Messages)
	}
	for _, part := range parts {
		if text := string(base.JSON(found)); !strings.Contains(text, part) {
			b.t.Errorf("%s: %s\nlacks %s", question, text, part)
		}
	}
}

// TestSearchFindsTheNeedle looks for one text among many messages, in both directions, with and
// without direct gets.
func TestSearchFindsTheNeedle(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := startConsole(t, consoleAccounts)
		nc, err := virtualtest.Connect(t, s.ClientURL(), nats.UserInfo("app", "pw"))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		const all = 6000
		js, err := jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(all), jetstream.WithDefaultTimeout(basetest.Patience))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, AllowDirect: true}); err != nil {
			t.Fatal(err)
		}
		for i := 1; i <= all; i++ {
			m := &nats.Msg{Subject: fmt.Sprint("s.", i%2), Data: []byte("hay")}
			switch i {
			case 1000:
				m.Data = []byte("a Needle")
				m.Header = nats.Header{"Nats-Sequence": {"7"}} // the message's own header, not a direct get's
			case 2001:
				m.Header = nats.Header{"Is": {"needle"}}
			}
			if _, err := js.PublishMsgAsync(m); err != nil {
				t.Fatal(err)
			}
		}
		<-js.PublishAsyncComplete()
		b := newBrowser(t, s)
		b.want("api/login", `{"user":"app","password":"pw"}`, "200")
		const question = `{"login":1,"stream":"S","text":"needle",`
		const direct = question + `"direct":true,"first":1,"last":6000,`
		b.wantFound(direct+`"before":6001,"limit":10}`, `"seq":2001`, `"seq":1000`, `"reached":1,`, `"done":true`)
		b.wantFound(direct+`"before":6001,"limit":1}`, `"seq":2001`, `"reached":2001`, `"done":false`)
		b.wantFound(direct+`"from":1,"limit":1}`, `"seq":1000`, `"reached":1001`, `"done":false`)
		b.wantFound(direct+`"from":1001,"subject":"s.0","limit":1}`, `"messages":null`, `"reached":6001`, `"done":true`)

		// Without direct gets, messages are read one by one, so search a smaller range.
		const some = question + `"first":1901,"last":2100,`
		b.wantFound(some+`"before":2101,"limit":10}`, `"seq":2001`, `"reached":1901,`, `"done":true`)
		b.wantFound(some+`"from":1901,"limit":1}`, `"seq":2001`, `"reached":2002,`, `"done":false`)
	})
}

func TestPublishShowsWhatComesBack(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		b := newBrowser(t, startConsole(t, consoleAccounts))
		b.want("api/login", `{"user":"app","password":"pw"}`, "200")
		b.want("api/publish", `{"login":1,"subject":"s.1","data":"aGF5"}`, "403", "read-only")

		s := startConsole(t, consoleAccounts+"console { actions: true }")
		nc, err := virtualtest.Connect(t, s.ClientURL(), nats.UserInfo("app", "pw"))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		if _, err := nc.Subscribe("echo", func(m *nats.Msg) { _ = m.Respond([]byte(m.Header.Get("K"))) }); err != nil || nc.Flush() != nil {
			t.Fatal(err)
		}
		b = newBrowser(t, s)
		b.want("api/login", `{"user":"app","password":"pw"}`, "200")
		b.want("api/login", `{"user":"lister","password":"pw"}`, "200")
		b.want("api/publish", `{"login":1,"subject":"echo","header":{"K":["hay"]}}`, "200", `"data":"aGF5"`)
		b.want("api/publish", `{"login":1,"subject":"silence"}`, "404", "No stream and no client")
		b.want("api/publish", `{"login":2,"subject":"echo"}`, "403", "may not ask this")
		for _, subject := range []string{"$JS.API.STREAM.DELETE.S", "$SYS.REQ.SERVER.PING", "$JS.ACK.S.C.1.1.1.1.1", "_INBOX.x", "a.*", ""} {
			b.want("api/publish", fmt.Sprintf(`{"login":1,"subject":%q}`, subject), "403", "does not publish")
		}
	})
}
