package main

import (
	"testing"
	"time"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

func TestHoldWithoutAccounts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		d, s := newDesk(t), startClusterShop(t)
		d.want("hold n2 --for 1h -s "+s.cluster.Servers[0].ClientURL(), 0, "Using cluster test", "On hold until")
	})
}

func TestMissingSystemLoginIsNamedAtOnce(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		d := newDesk(t)
		c := servertest.StartClusterWith(t, 3, `accounts {
			SYS { users: [{user: sys, password: pw}], exports: [{service: "$JS.API.SERVER.HOLD", accounts: [OPS]}] }
			APP { jetstream: enabled, users: [{user: app, password: pw}] }
			OPS { jetstream: enabled, users: [{user: ops, password: pw}], imports: [{service: {account: SYS, subject: "$JS.API.SERVER.HOLD"}}] }
		}, system_account: SYS`)
		for _, s := range c.Servers {
			for _, command := range []string{"hold --for 1h", "upgrade", "upgrade finish"} {
				began := time.Now()
				d.want(command+" --user app --password pw -s "+s.ClientURL(), 1, "only a user of the system account", "--user")
				if took := time.Since(began); took > time.Second {
					t.Errorf("%s took %v", command, took)
				}
			}
		}
		d.want("hold n1 --end --user sys --password pw -s "+c.Servers[0].ClientURL(), 0, "No server is on hold")
		d.want("hold --for 1h --user ops --password pw -s "+c.Servers[0].ClientURL(), 0, "On hold until")
	})
}

func TestFinishAsksInATerminal(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		d, o := newDesk(t), startUpgrading(t, "false")
		o.restartAs(2, 0)
		time.Sleep(time.Minute)
		finish := "upgrade finish --user sys --password pw -s " + o.Servers[0].ClientURL()
		d.terminal = true
		d.want(finish, 1, "Finish the upgrade on cluster ", "cannot be undone", "stays unfinished")
		o.want("upgrade", 0, "is not finished")
		d.input = "y\n"
		d.want(finish, 0, "The upgrade is finished")
	})
}
