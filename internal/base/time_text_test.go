package base

import (
	"testing"
	"time"
	_ "time/tzdata"
)

func TestTimesOfUsers(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 12, 24, 18, 0, 0, 0, berlin)
	for text, want := range map[string]string{
		"90m": "2026-12-24 15:30", "1d12h": "2026-12-23 05:00", "2026-12-24": "2026-12-23 23:00",
		"2026-12-24 18:00": "2026-12-24 17:00", "2026-12-24 18:00:00 CET": "2026-12-24 17:00", "2026-12-24 18:00 UTC": "2026-12-24 18:00",
		"2026-12-24T18:00:00.5+02:00": "2026-12-24 16:00", "2026-10-25 02:30:00 CEST": "2026-10-25 00:30", "2026-10-25 02:30:00 CET": "2026-10-25 01:30",
		"": "", "5": "", "d": "", "-1h": "", "1.5d": "", "65535d2000000h": "", "2026-12-24 18:00 EST": "",
	} {
		at, err := ParseTime(text, now)
		if got := at.UTC().Format("2006-01-02 15:04"); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%q: %s, %v; want %q", text, got, err, want)
		}
	}
}

// FuzzTimeText checks that a time that users can write reads back from the form that Weir prints.
func FuzzTimeText(f *testing.F) {
	for _, text := range []string{"1d12h", "90m", "2026-12-24 18:00", "2026-12-24 18:00:00 UTC", "2026-12-24T18:00:00+01:00"} {
		f.Add(text)
	}
	now := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	f.Fuzz(func(t *testing.T, text string) {
		at, err := ParseTime(text, now)
		if at = at.UTC(); err != nil || at.Year() < 0 || at.Year() > 9999 {
			return
		}
		if back, err := ParseTime(FormatTime(at), now); err != nil || back.Unix() != at.Unix() {
			t.Fatalf("%q is %v, which reads back as %v, %v", text, at, back, err)
		}
	})
}
