package lint

import (
	"bytes"
	"os"
	"regexp"
	"testing"
)

// conflictMarker matches the lines with which git begins and ends a conflict.
var conflictMarker = regexp.MustCompile(`^(<{7}|>{7}) `)

func TestNoConflictMarkers(t *testing.T) {
	walkModules(t, true, func(name string) {
		if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() || info.Size() > 1<<20 {
			return // a link or a built program
		}
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for i, line := range bytes.Split(text, []byte("\n")) {
			if conflictMarker.Match(line) {
				t.Errorf("%s:%d: a merge has left a conflict here", name, i+1)
			}
		}
	})
}
