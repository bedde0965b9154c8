package endtoend

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
)

// A slow backup reads messages from payload files with many duplicates. The stream copies its
// messages out of these files meanwhile, and may delete them only when the backup has ended.
func TestBackupDuringRewrite(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		r := startOnDiskOf(t, 4<<30)
		r.Stream("S", 1)
		for _, name := range []string{"busy", "filtered", "fresh"} { // contentOf asks for these
			r.Consumer("S", name, `"durable_name":"`+name+`"`)
		}
		noise, data := rand.NewChaCha8([32]byte{}), make([]byte, 64<<10)
		for i := range 3 * 40 { // more is stored than is read ahead of the client's acks
			noise.Read(data)
			if _, err := r.JS.Publish(r.Ctx, "S.a", data, jetstream.WithMsgID(fmt.Sprint(i/3))); err != nil {
				t.Fatal(err)
			}
		}
		want, held, before := contentOf(r, "S"), r.Info("S").State.Bytes, messageFiles(r)
		var during uint64
		b := backupDuring(r, r.App, "S", slices.Repeat([]func(){func() {
			time.Sleep(time.Second)
			during = messageFiles(r)
		}}, int(restTime/time.Second))...)
		time.Sleep(restTime)
		if after := messageFiles(r); during < before+held/2 || after > held*5/4 {
			t.Errorf("%d bytes take %d before the backup, %d during it, and %d after it", held, before, during, after)
		}
		r.Must(r.App, "STREAM.DELETE.S", nil)
		if a := restore(r, r.App, b); a.Error != nil {
			t.Fatalf("%s", a.Raw)
		}
		if !reflect.DeepEqual(contentOf(r, "S"), want) {
			t.Error("the restored stream differs")
		}
	})
}
