package router

import (
	"testing"
	"testing/synctest"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
)

type countingLeaf struct{ nopRoute }

func (*countingLeaf) Info() *PeerInfo { return &PeerInfo{Kind: KindLeaf} }

func TestImportsChangeForLiveSubscriptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		accounts, err := account.NewRegistry(&config.Config{})
		if err != nil {
			t.Fatal(err)
		}
		r := New(1)
		env := ImportEnv{
			Clock: base.SystemClock, Describe: func(*ClientInfo) []byte { return nil },
			Many: func(_, _ []byte) bool { return false }, Tail: func([]byte) []byte { return nil },
		}
		if err := r.ServeImports(accounts.Accounts(), env); err != nil {
			t.Fatal(err)
		}
		accounts.OnChange(func(changed []*account.Account) {
			if err := r.UpdateImports(changed); err != nil {
				t.Error(err)
			}
		})
		define := func(c config.Account) *account.Account {
			a, err := accounts.Define(&c)
			if err != nil {
				t.Fatal(err)
			}
			return a
		}
		var got []string
		take := func(_ *Sub, _ Source, m *Msg) { got = append(got, string(m.Route())) }
		subscribe := func(a *account.Account, subj string) {
			if _, err := r.Subscribe(a, subj, "", take, SubOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		exports := []config.Export{{Subject: "news.>"}, {Service: true, Subject: "help"}}
		exporter := define(config.Account{Name: "E", Exports: exports})
		importer := define(config.Account{Name: "I"})
		subscribe(importer, "in.>")
		subscribe(exporter, "help")
		r.Attract("I", "in.news.a", "group") // it has no part in imports
		leaf := new(countingLeaf)
		r.PeerInterest(leaf, Interest{Account: "I", Subject: "in.>", Count: 1})
		expect := func(what string, want int) {
			t.Helper()
			got, leaf.n = nil, 0
			r.Publish(exporter, Internal, &Msg{Subject: []byte("news.a")})
			r.Publish(importer, Internal, &Msg{Subject: []byte("ask")})
			if len(got) != want || leaf.n != min(want, 1) {
				t.Errorf("%s: got %v, and the leaf node %d", what, got, leaf.n)
			}
		}
		// A look at the interest of a peer in other accounts would panic at this entry.
		route := new(nopRoute)
		r.PeerInterest(route, Interest{Account: "OTHER", Subject: "a", Count: 1})
		r.peers[route].interest[0] = nil
		expect("before", 0)
		imports := []config.Import{{Account: "E", Subject: "news.>", To: "in.news.>"}, {Service: true, Account: "E", Subject: "help", To: "ask"}}
		define(config.Account{Name: "I", Imports: imports})
		expect("imported", 2)
		define(config.Account{Name: "I", Imports: imports})
		expect("the same again", 2)
		define(config.Account{Name: "E", Exports: exports[:1]})
		expect("the service is no longer exported", 1)
		accounts.Undefine("E")
		expect("the exporting account is gone", 0)
		define(config.Account{Name: "E", Exports: exports})
		expect("it is back", 2)
		define(config.Account{Name: "I"})
		expect("nothing imported any more", 0)
	})
}
