package server_test

import (
	"encoding/json"
	"strings"
	"testing"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/hostfs"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
	"weir/internal/store/storedir"
)

// A server raises the layout of an older store when it starts, so that older releases refuse the
// store. It refuses a newer store itself, and names the release that is needed.
func TestStoreOfAnotherRelease(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := &servertest.Cluster{T: t, Configs: []string{`listen: "127.0.0.1:-1", jetstream { store_dir: "/data" }`}, Servers: make([]*server.Server, 1)}
		replace := func(layout int, release string) (was storedir.Identity) {
			const path = "/data/weir/" + storedir.IdentityFile
			text, err := hostfs.ReadFile(c.Disk(0), path)
			if err == nil {
				err = json.Unmarshal(text, &was)
			}
			if err == nil {
				err = hostfs.WriteFile(c.Disk(0), path, base.JSON(storedir.Identity{Version: layout, Release: release, Node: was.Node}))
			}
			if err != nil {
				t.Fatal(err)
			}
			return was
		}
		c.StartAll()
		c.Stop(0)
		replace(1, "")
		c.StartAll()
		c.Stop(0)
		if was := replace(base.Format+1, "99.0.0"); was.Version != base.Format || was.Release != base.Version {
			t.Errorf("after a start, the identity is %+v", was)
		}
		cfg, err := config.Parse(c.Configs[0], "test")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := server.New(cfg, base.NopLogger{}, c.Machine(0)); err == nil || !strings.Contains(err.Error(), `release "99.0.0"`) {
			t.Errorf("with a newer store: %v", err)
		}
	})
}
