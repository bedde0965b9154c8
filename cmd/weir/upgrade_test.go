package main

import (
	"regexp"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream/replica"
	"weir/internal/server"
	"weir/internal/server/servertest"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
	"weir/internal/store/storedir"
)

// restartAs restarts a server that announces a protocol, or that of this release for 0.
func (o operator) restartAs(i, protocol int) {
	if o.Servers[i] != nil {
		o.Stop(i)
	}
	base.Put(&o.Protocols, i, protocol)
	o.Start(i)
	o.Ready(i)
}

// wantLayout checks the layouts of all stores.
func (o operator) wantLayout(want int) {
	o.t.Helper()
	for i := range o.Servers {
		if id, err := storedir.OpenIdentity(o.Disk(i), "/data/weir", ""); err != nil || id.IsNew() || id.Version != want {
			o.t.Errorf("server %d has %+v, want layout %d: %v", i+1, id, want, err)
		}
	}
}

// startUpgrading starts a cluster whose third server plays the last release.
func startUpgrading(t *testing.T, finishAfter string) operator {
	o := startOperated(t, 3, "finish_upgrade_after: "+finishAfter)
	o.want("upgrade", 0, "The upgrade is finished") // as in every new cluster
	o.Shutdown()
	for i := range o.Servers {
		o.LoseStore(i)
		o.Configs[i] = regexp.MustCompile(`store_dir: "[^"]*"`).ReplaceAllString(o.Configs[i], `store_dir: "/data"`)
	}
	o.Protocols = map[int]int{2: base.OldestProtocol}
	o.StartAll()
	o.ConnectAll(t)
	return o
}

// startFromFormat7 opens the stores of a cluster that 0.6.0 has set up, and that has come to 0.10.0
// without finishing an upgrade. The stream S and its consumer c have declared weir.max_wait=1d, and
// an operator has given both weir.may_skip. The work queue JOBS has two finished jobs, which its
// mirror lacks.
func startFromFormat7(t *testing.T) operator {
	dir := t.TempDir()
	servertest.UnpackStores(t, "../../testdata/upgrade/cases/unfinished-format7.tar.zst", dir)
	r := &servertest.APICluster{Cluster: servertest.NewClusterOnDisk(t, dir, 3, "")}
	t.Cleanup(r.Shutdown)
	r.ConnectAll(t)
	r.Until("S has a leader", func() bool { return r.Ask(r.App, "CONSUMER.INFO.S.c", nil).Error == nil })
	return operator{r, t, "sys"}
}

// A server of the last release leads its streams by the format that the meta group has recorded.
func TestClusterWithAnOlderFormatGetsThatOfTheLastRelease(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startFromFormat7(t)
		o.want("upgrade", 0, "is not finished", "can go back to "+base.OldestPeer)
		for _, s := range o.Servers {
			o.Until("the format is recorded", func() (is bool) {
				s.Node().Meta().View(func(st *meta.State) { is = !st.RecordsOldFormat() && st.Format() == base.OldestFormat })
				return is
			})
		}
		o.Until("the queue has the rules of that format", func() bool { return o.level("JOBS") == base.OldestFormat })
	})
}

// level returns the level of a stream's log on the first server.
func (o operator) level(stream string) (level int) {
	o.Servers[0].Node().Stream(o.Account, stream).View(func(m *groupstate.Machine) { level = m.Level() })
	return level
}

func TestUpgradeIsFinishedByCommand(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startUpgrading(t, "false")
		o.Stream("S", 3)
		o.Consumer("S", "c", "")
		o.want("upgrade", 0, "n1 "+base.Version, "n3 "+base.OldestPeer, "can go back to "+base.OldestPeer)
		o.want("upgrade finish", 1, `server "n3" runs Weir `+base.OldestPeer)
		o.Refused(o.Sys, "SERVER.UPGRADE.FINISH", "", 60014)
		o.Stop(2)
		o.want("upgrade finish", 1, `server "n3" does not answer`)

		o.restartAs(2, 0)
		time.Sleep(time.Minute)
		o.want("upgrade", 0, `until you run "weir upgrade finish"`, "!(in ")
		o.want("status", 0, "OK", "is not finished")
		o.want("upgrade now", 1, "finish")
		operator{o.APICluster, t, "app"}.want("upgrade finish", 1, "system account")
		o.wantLayout(base.OldestFormat)
		if level := o.level("S"); level != base.OldestFormat {
			t.Errorf("the stream has level %d before the finish", level)
		}

		o.want("upgrade finish", 0, "The upgrade is finished", "cannot go back")
		o.wantLayout(base.Format)
		o.Until("the stream uses the new format", func() bool { return o.level("S") == base.Format })
		time.Sleep(10 * time.Second)
		o.want("upgrade finish --json", 0, `"finished":true`)
		o.want("status", 0, "OK", "!upgrade")

		o.Stop(2)
		o.LoseStore(2)
		o.Protocols[2] = base.OldestProtocol
		o.Start(2)
		o.Until("an older server is refused", func() bool { return o.Logged("server n3 cannot read") > 0 })
		o.restartAs(2, 0)
		o.wantLayout(base.Format)
	})
}

func TestUpgradeIsFinishedByRunningTime(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startUpgrading(t, `"60s"`)
		time.Sleep(90 * time.Second)
		o.Stop(2)
		if err := o.Disk(2).RemoveAll("/data/weir/" + storedir.SpoolDir); err != nil { // as another release does
			t.Fatal(err)
		}
		o.restartAs(2, 0)
		time.Sleep(40 * time.Second)
		for i := range o.Servers {
			o.Host(i).Clock().SetAhead(1000 * time.Hour)
			o.Host(i).Clock().Suspend()
		}
		time.Sleep(10 * time.Minute)
		for i := range o.Servers {
			o.Host(i).Clock().Resume()
		}
		time.Sleep(6 * time.Second)
		o.Shutdown()
		o.StartAll()
		o.want("upgrade", 0, "can go back", " s), or until")
		o.wantLayout(base.OldestFormat)
		time.Sleep(25 * time.Second)
		o.want("upgrade", 0, "The upgrade is finished")
		o.wantLayout(base.Format)
	})
}

// Without accounts there is no user of the system account, so any user may finish. With accounts
// and without such a user, the key still does it.
func TestUpgradeOfSingleServer(t *testing.T) {
	const user = `users: [{user: app, password: pw}]`
	for name, c := range map[string]struct {
		logins string
		status int
		text   string
	}{
		"no accounts":          {"authorization {" + user + "}", 0, "The upgrade is finished"},
		"a tenant":             {"accounts { A { jetstream: enabled, " + user + "}}", 1, "system account"},
		"beside a system user": {"authorization {" + user + `}, accounts { $SYS { users: [{user: sys, password: pw}] }}`, 1, "system account"},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			config := `listen: "127.0.0.1:-1", jetstream { store_dir: "/data", finish_upgrade_after: "1m" }, ` + c.logins
			o := operator{&servertest.APICluster{Cluster: &servertest.Cluster{
				T: t, Configs: []string{config}, Servers: make([]*server.Server, 1), Protocols: map[int]int{0: base.OldestProtocol},
			}}, t, "app"}
			defer o.Shutdown()
			o.StartAll()
			o.restartAs(0, 0)
			o.wantLayout(base.OldestFormat)
			o.want("upgrade finish", c.status, c.text)
			time.Sleep(70 * time.Second)
			o.wantLayout(base.Format)
		})
	}
}

// The test plays the leader of a later release, which raises the level of a stream's log.
func TestReplicasStopAtUnknownLevel(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startOperated(t, 3, "")
		o.Stream("S", 3)
		o.Publish("S.x", 3)
		s := o.Servers[o.Server(o.Info("S").Cluster.Leader)].Node().Stream(o.Account, "S")
		raise := groupstate.Append(nil, groupstate.Origin{}, &groupstate.Raise{Level: base.Format + 1})
		if err := s.Group().Propose(raise); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		o.want("status", 1, "upgrade this server")
		if s.Condition() != replica.Broken || s.Store().Reader().State().Msgs != 3 {
			t.Errorf("the replica has %+v after %v", s.Store().Reader().State(), s.Failure())
		}
	})
}

// An older server that returns with an empty disk finds no leader, while the cluster works.
func TestStatusNamesServerThatIsTooOld(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startOperated(t, 3, "")
		o.Stream("S", 3)
		returnOlder := func(i int) {
			o.Stop(i)
			o.LoseStore(i)
			base.Put(&o.Protocols, i, base.OldestProtocol)
			o.Start(i)
			time.Sleep(30 * time.Second)
		}
		returnOlder(2)
		o.want("status", 0, "n3 runs Weir "+base.OldestPeer+", which is too old", "Upgrade it", "!no leader", "!--export", "!is offline")
		o.want("upgrade", 0, "n3 "+base.OldestPeer, "!no answer")
		o.restartAs(2, 0)
		time.Sleep(30 * time.Second)
		o.want("status", 0, "OK", "!too old")

		returnOlder(1)
		returnOlder(2)
		o.want("status", 1, "n2 and n3 are too old", "no majority")
	})
}

// One server of a cluster is upgraded, and skips the release that the others need.
func TestStatusNamesServersThatCannotLink(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startOperated(t, 3, "")
		o.Stream("S", 3)
		for i := 1; i < 3; i++ {
			o.Stop(i)
			base.Put(&o.Protocols, i, base.OldestProtocol-1)
			o.Start(i)
		}
		time.Sleep(30 * time.Second)
		o.want("status", 1, "n2 and n3 are too old", "Upgrade", "!--export", "!offline")
	})
}
