package browser

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// TestCreateEditAndPurgeAStream uses the console's forms, and checks the result with a client.
func TestCreateEditAndPurgeAStream(t *testing.T) {
	c := startCluster(t, 1, accounts+"console { actions: true }\n")
	_, js := connect(t, c.Nodes[0], "app")
	p := open(t, c.Nodes[0], 1200)
	p.login("app")
	p.visit("#/streams", "Streams")
	p.press("Create stream")
	p.do("allow changes", click(".confirm button.main"))
	p.wait(".confirm label", "Subjects")
	p.do("type a wrong name", typeInto(".confirm [name=name]", "SALES.EU"))
	if got := read[string](p, `document.querySelector("[name=name]").validationMessage`); got != "Names cannot contain dots." {
		t.Errorf("about a name with a dot, the form says %q", got)
	}
	read[string](p, `document.querySelector("[name=name]").value = ""`)
	p.do("fill in the form", typeInto(".confirm [name=name]", "SALES"), typeInto(".confirm [name=subjects]", "sales.>"))
	p.wait(".command", "nats stream add SALES --subjects='sales.>'")
	p.do("create", click(".confirm button.main"))
	p.until("wait for the page of the stream", `document.title.startsWith("SALES")`)

	p.press("Edit")
	read[bool](p, `(() => {
		const age = document.querySelector("[name=max_age]");
		age.value = "1h";
		return age.dispatchEvent(new Event("input", { bubbles: true }));
	})()`)
	p.wait(".command", "nats stream edit SALES --max-age=1h --force")
	p.do("edit", click(".confirm button.main"))
	p.until("wait for the end of the dialog", `!document.querySelector("dialog")`)

	for _, subject := range []string{"sales.a", "sales.b", "sales.a", "sales.b", "sales.b"} {
		if _, err := js.Publish(t.Context(), subject, nil); err != nil {
			t.Fatal(err)
		}
	}
	p.press("Purge")
	p.do("purge one subject", typeInto(".confirm [name=filter]", "sales.a"))
	p.wait(".loss", "This deletes 2 messages")
	p.do("confirm", typeInto(".typed input", "SALES\r"))
	p.wait("main", "3 messages")
	s, err := js.Stream(t.Context(), "SALES")
	if err != nil {
		t.Fatal(err)
	}
	if got := s.CachedInfo(); got.Config.MaxAge.Hours() != 1 || got.Config.Storage != jetstream.FileStorage || got.State.Msgs != 3 {
		t.Errorf("%+v", got)
	}
}
