package browser

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// TestPagesNameWhoHasNotAnswered logs in while a server is suspended. No page may show what the
// other servers know as the whole.
func TestPagesNameWhoHasNotAnswered(t *testing.T) {
	c := startCluster(t, 3, accounts)
	for _, user := range []string{"app", "sys"} {
		p := open(t, c.Nodes[0], 1440)
		c.Nodes[2].Pause()
		p.login(user)
		const unknown = "Not known: no answer from n3"
		for _, at := range []struct{ address, title, text string }{
			{"#/streams", "Streams", "at least 0"},
			{"#/consumers", "Consumers", unknown},
			{"#/letters", "Dead letters", unknown},
			{"#/kv", "Key-value", unknown},
			{"#/objects", "Objects", unknown},
			{"#/clients", "Clients", unknown},
			{"#/backups", "Backups", unknown},
			{"#/events?find=nothing", "Events", unknown},
			{"#/find?text=nothing", "Find", unknown},
			{"#/accounts", "Accounts", "not known"},
			{"#/", "Overview", map[string]string{"app": "of n1 only", "sys": "or more"}[user]},
		} {
			p.visit(at.address, at.title)
			p.wait("main", at.text)
			p.wait(".missing", "No answer from n3")
		}
		p.atBothWidths("missing-" + user)
		c.Nodes[2].Resume()
		p.visit("#/consumers", "Consumers")
		p.wait("main", "There are no consumers")
		p.until("the note has gone", `!document.querySelector(".missing")`)
	}
}

// TestConsumerOfTwoServersHasOneRow adds the answer of a server that is cut off, and still lists a
// consumer that has moved.
func TestConsumerOfTwoServersHasOneRow(t *testing.T) {
	c := startCluster(t, 1, accounts)
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "ORDERS"}, 0)
	makeConsumer(t, js, "ORDERS", jetstream.ConsumerConfig{Durable: "billing"})
	p := open(t, c.Nodes[0], 1200)
	p.login("app")
	read[bool](p, `const send = fetch;
		window.fetch = async (path, request) => {
			const answer = await send(path, request);
			if (!request.body?.includes("CONSUMERZ")) return answer;
			const text = await answer.text(), all = (t) => JSON.parse(t).answers;
			return Response.json({ answers: [...all(text.replaceAll("caught_up", "no_leader").replaceAll('"n1"', '"n0"')), ...all(text)] });
		}; true`)
	p.visit("#/consumers", "Consumers")
	p.wait("td", "billing")
	if got := read[string](p, `Array.from(document.querySelectorAll("main .tag"), (e) => e.innerText).join()`); got != "up to date (1),up to date" {
		t.Error(got)
	}
}
