package router

import (
	"slices"
	"testing"

	"weir/internal/auth/account"
	"weir/internal/protocol/subject"
)

// hearer is a peer that records the messages that it receives.
type hearer struct {
	Peer
	got []string
}

func (h *hearer) Deliver(acc string, _ *Batch, m *Msg, _ []string) {
	h.got = append(h.got, acc+" "+string(m.Subject)+" "+string(m.Header))
}

// A leaf node receives imported messages under the importing account's subject. A trace-only
// message is not delivered if the import does not allow traces.
func TestImportedMessagesForLeaves(t *testing.T) {
	mapping, err := subject.NewMapping("news.*", "from.news.*")
	if err != nil {
		t.Fatal(err)
	}
	for _, allow := range []bool{false, true} {
		h := &hearer{}
		p := &importedPeer{Peer: h, router: New(0), account: account.New("APP"), stream: &account.StreamImport{From: account.New("SVC"), Mapping: mapping, AllowTrace: allow}}
		only := "NATS/1.0\r\nNats-Trace-Dest: t\r\nNats-Trace-Only: true\r\n\r\n"
		p.Deliver("SVC", nil, &Msg{Subject: []byte("news.a"), Header: []byte(only)}, nil)
		p.Deliver("SVC", nil, &Msg{Subject: []byte("news.b")}, nil)
		want := []string{"APP from.news.b "}
		if allow {
			want = append([]string{"APP from.news.a " + only}, want...)
		}
		if !slices.Equal(h.got, want) {
			t.Errorf("traces allowed %v: it got %q", allow, h.got)
		}
	}
}
