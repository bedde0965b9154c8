package main

import (
	"fmt"
	"testing"
	"time"

	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// A new consumer has not agreed to the cancel. Each of its steps, and each commit, takes 40 ms.
func TestCancelNoticesANewConsumer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{})
		jobs.consumer(consumerConfig{})
		for _, move := range [][2]string{{"STREAM.LEADER.STEPDOWN.JOBS", "n1"}, {"CONSUMER.LEADER.STEPDOWN.JOBS.c", "n2"}} {
			servertest.Ask(t, s.js.Conn(), api.Prefix+move[0], `{"placement":{"preferred":"`+move[1]+`"}}`) // it may be there already
			time.Sleep(time.Second)
		}
		jobs.send(2)
		for _, other := range []string{"n2", "n3"} {
			virtualtest.Network(t).SetLine("n1", other, virtual.Line{Delay: 20 * time.Millisecond})
		}
		for i, want := range []int{60018, 60019} { // it appears before the delete is proposed, and after
			time.Sleep(time.Second)
			result := make(chan int)
			time.AfterFunc(20*time.Millisecond, func() { result <- jobs.cancel(uint64(i + 1)) })
			time.Sleep(time.Duration(i) * 40 * time.Millisecond)
			_, err := s.js.CreateConsumer(t.Context(), "JOBS", consumerConfig{Durable: fmt.Sprint("new", i)})
			s.check(err)
			if code := <-result; code != want {
				t.Errorf("result %d, want %d", code, want)
			}
		}
	})
}
