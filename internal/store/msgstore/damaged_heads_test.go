package msgstore

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/state/msg"
)

func TestPassOverDamagedHeads(t *testing.T) {
	const n = 50
	for _, step := range []uint64{1, 3} { // a mirror with a filter leaves sequences out
		for _, damaged := range [][]uint64{{1}, {n}, {20}, {20, 21, 22}, {5, 30, 31, n}} {
			t.Run(fmt.Sprint(step, damaged), func(t *testing.T) {
				fs := vfs.NewMem()
				db, s := openStore(t, fs)
				d := &driver{t: t, s: s}
				for i := uint64(1); i <= n; i++ {
					d.must(s.Append(&msg.Message{Seq: i * step, Subject: fmt.Sprint("s.", i), Data: []byte("data")}))
				}
				d.must(s.Commit(1))
				for _, i := range damaged {
					at, _, err := s.readView().find(i * step)
					d.must(errors.Join(err, s.writeTo(at.seg, strings.Repeat("\x00", at.size), at.off)))
				}
				d.must(db.Close())
				db, s = openStore(t, fs)
				defer db.Close()
				db.PassOverDamagedHeads()
				d.must(errors.Join(s.Append(&msg.Message{Seq: (n + 1) * step, Subject: "s.new"}), s.Commit(2)))
				var m msg.Message
				for i := uint64(1); i <= n+1; i++ {
					if ok, err := s.Reader().Load(i*step, &m, nil); ok == slices.Contains(damaged, i) {
						t.Errorf("message %d: %v, %v", i*step, ok, err)
					}
				}
				_, _, firstErr := s.FirstFor("s.2")
				_, _, lastErr := s.LastFor("s.2")
				_, countErr := s.CountFor("s.2")
				for i, err := range []error{firstErr, lastErr, countErr} {
					if !base.IsCorrupt(err) {
						t.Errorf("question %d about a subject: %v", i, err)
					}
				}
			})
		}
	}
}
