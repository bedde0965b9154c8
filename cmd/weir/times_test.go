package main

import (
	"strings"
	"testing"
	"time"

	"weir/internal/host/virtual/virtualtest"
)

// Every flag and key takes days, and every output has the user's zone.
func TestTimesInCommands(t *testing.T) {
	withZone(t, "Europe/Berlin")
	virtualtest.Run(t, func(t *testing.T) {
		o := startOperated(t, 3, `finish_upgrade_after: "30d", replace_offline_after: 1d12h`)
		until := time.Now().In(usersZone).Add(24 * time.Hour).Format("2006-01-02 15:")
		o.want("hold --for 1d", 0, until, "!UTC")
		time.Sleep(10 * time.Second)
		o.want("status", 0, "on hold until "+until, "!UTC")

		s := startSite(t, t.TempDir(), "")
		s.create("ORDERS")
		s.publish("ORDERS", 1, "early")
		s.saved()
		time.Sleep(10 * time.Second)
		s.publish("ORDERS", 1, "late")
		s.saved()
		out := s.restore("ORDERS --as OLD --before 5s", 0, "1 message, as of")
		if strings.Contains(out, "UTC") || strings.Count(out, time.Now().In(usersZone).Format(" MST")) != 1 {
			t.Error(out)
		}
	})
}

// withZone changes the local zone for a test.
func withZone(t *testing.T, name string) {
	zone, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	before := usersZone
	usersZone = zone
	t.Cleanup(func() { usersZone = before })
}
