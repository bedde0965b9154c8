package endtoend

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/protocol/ascii"
)

// A letter has only ASCII in its headers, and still finds its way back.
func TestLetterWithUmlauts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		d := newDeadLetters(t, "DLU", 3)
		d.Stream("BÜRO", 3)
		var err error
		d.consumer, err = d.js.CreateConsumer(d.ctx, "BÜRO", jetstream.ConsumerConfig{
			Durable: "prüfer", Metadata: map[string]string{"weir.dead_letter": d.dead + ".box"},
		})
		d.mustDo(err)
		const subject = "BÜRO.a+%41"
		_, err = d.js.Publish(d.ctx, subject, nil)
		d.mustDo(err)
		d.mustDo(d.next().TermWithReason("Müller"))
		letter := d.letters(1)
		if !ascii.Is(fmt.Sprint(letter.Header)) || letter.Header.Get("Weir-Dead-Reason") != "terminated: M%C3%BCller" {
			t.Errorf("the letter has the headers %v", letter.Header)
		}
		d.Must(d.App, "STREAM.MSG.RETURN."+d.dead, api.StreamMsgReturnRequest{Seq: 1, ToConsumer: true})
		const want = "map[Weir-Returned-To:[pr%C3%BCfer] Weir-Returned-To-Encoding:[percent] Weir-Returns:[1]]"
		if back := d.next(); back.Subject() != subject || fmt.Sprint(back.Headers()) != want {
			t.Errorf("the message came back on %s with %v", back.Subject(), back.Headers())
		}
	})
}
