package problems

import (
	"errors"
	"strings"
	"testing"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

func TestDiskThatFillsWithinADay(t *testing.T) {
	for _, c := range []struct {
		free, perHour uint64 // of 1000
		want          string
	}{{390, 30, "lasts 12 h"}, {390, 6, ""}, {390, 0, ""}, {900, 120, ""}} {
		var finder Finder
		got := ""
		for minute := range uint64(61) {
			facts := &Facts{Server: "n1", DiskSize: 1000, DiskFree: c.free - c.perHour*minute/60}
			for _, p := range finder.Find(facts, time.Unix(int64(60*minute), 0)).Problems {
				got = p.Cause
			}
		}
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestRefusalsEndWithTheFullDisk(t *testing.T) {
	var finder Finder
	for _, c := range []struct {
		now, refused int64
		full         string
		want         Kind
	}{
		{10, 9, "full", DiskFull},
		{20, 15, "", ""},
		{30, 15, "", ""},
		{40, 39, "", PublishesRefused}, // the disks of the other replicas are full
		{80, 39, "", ""},
	} {
		refusal := Refusal{Err: apierr.JSStreamStoreFailedF("the disk is nearly full"), Count: 1, Last: time.Unix(c.refused, 0)}
		facts := &Facts{Server: "n1", DiskFull: c.full, Streams: []Stream{{Name: "S", Refusals: []Refusal{refusal}}}}
		var got Kind
		for _, p := range finder.Find(facts, time.Unix(c.now, 0)).Problems {
			got += p.Kind
		}
		if got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestTextsFitTheirCause(t *testing.T) {
	text := func(f Facts) string {
		g := new(Finder).Find(&f, time.Unix(1, 0)).Problems[0]
		return g.Title + ". " + g.Cause + " " + g.Action
	}
	id := "N" + strings.Repeat("ABCD2", 11)
	for _, c := range []struct{ got, has, lacks string }{
		{text(Facts{Server: id, DiskFull: "x"}), "The disk of unnamed-NABCD2 is full", id},
		{text(Facts{Certificates: []ExpiringCertificate{{Warning: "it expires. Replace the file and reload"}}}), "It expires. Replace", "reload. Replace"},
		{text(Facts{Streams: []Stream{{Name: "A", Backup: "x"}}}), "Check the bucket", "Its "},
		{text(Facts{Streams: []Stream{{Name: "A", Backup: "timeout", BackupUnread: true}}}), "check the replicas", "bucket"},
		{adviceForLetters(api.ErrNoLetterStream), "Create a stream", "room"},
		{adviceForLetters(apierr.JSStreamStoreFailedF("maximum messages exceeded")), "Make room", "Create"},
		{adviceForLetters(errors.New("stream resources: context deadline exceeded")), "has a leader", "Create"},
	} {
		if !strings.Contains(c.got, c.has) || strings.Contains(c.got, c.lacks) {
			t.Errorf("%q must have %q and not %q", c.got, c.has, c.lacks)
		}
	}
}
