package mirrors

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// silenceTimeout is how long a consumer may be silent before its fetcher probes.
const silenceTimeout = 4 * heartbeat

func sourceOf(change ...func(*api.StreamSource)) api.StreamConfig {
	src := &api.StreamSource{Name: "O"}
	for _, f := range change {
		f(src)
	}
	return api.StreamConfig{Sources: []*api.StreamSource{src}}
}

func mirrorOf() api.StreamConfig { return api.StreamConfig{Mirror: &api.StreamSource{Name: "O"}} }

func TestSourceFiltersAndTransforms(t *testing.T) {
	cfg := sourceOf(func(s *api.StreamSource) {
		s.SubjectTransforms = []api.SubjectTransform{{Source: "o.*", Destination: "c.{{wildcard(1)}}"}}
	})
	run(t, cfg, func(w *world) {
		w.origin.publish("o.a", "1")
		w.origin.publish("other", "2")
		w.origin.publish("o.b", "3")
		w.want("1 c.a 1", "2 c.b 3")
		header, _ := wire.GetHeader(w.store.Messages()[1].Header, "Nats-Stream-Source")
		if want := "O 3 o.* c.{{wildcard(1)}} o.b first"; string(header) != want {
			t.Errorf("the message comes from %q, want %q", header, want)
		}
	})
}

// A mirror of a stream that has the source O is promoted, and takes over that source. A failed read
// does not show that it has no messages of O yet.
func TestFailedReadCopiesNothingTwice(t *testing.T) {
	between := &api.StreamSource{Name: "BETWEEN"}
	run(t, api.StreamConfig{Mirror: between}, func(w *world) {
		w.origin.publish("o.a", "1")
		now, header := time.Now().UnixNano(), wire.HeaderBlock(headerSource, "O 1 o.> > o.a first")
		w.apply(&groupstate.Copy{Time: now, Origin: stream.OriginKey(between), Body: groupstate.AppendCopied(nil, 1, now, "o.a", header, []byte("1"))})
		w.badReads.Store(1)
		w.update(func(cfg *api.StreamConfig) {
			cfg.Mirror, cfg.Sources = nil, []*api.StreamSource{{Name: "O", FilterSubject: "o.>"}}
		})
		w.origin.publish("o.b", "2")
		w.after(lastPause)
		w.want("1 o.a 1", "2 o.b 2")
	})
}

func TestMirrorKeepsSequences(t *testing.T) {
	run(t, mirrorOf(), func(w *world) {
		w.origin.publish("o.a", "1", "2")
		w.origin.change(func() { w.origin.first = 3 })
		w.origin.publish("o.b", "3")
		w.want("1 o.a 1", "2 o.a 2", "3 o.b 3")
		if w.info().Lag != 0 || !w.manager.MirrorCaughtUp() {
			t.Errorf("it does not count as caught up: %+v", w.info())
		}
	})
}

func TestOriginOfOlderServer(t *testing.T) {
	for name, cfg := range map[string]api.StreamConfig{"mirror": mirrorOf(), "source": sourceOf()} {
		t.Run(name, func(t *testing.T) {
			run(t, cfg, func(w *world) {
				w.origin.change(func() { w.origin.isOld = true })
				w.manager.Stop(false)
				w.manager.Sync()
				synctest.Wait()
				w.origin.publish("o.a", "1")
				w.want("1 o.a 1")
				w.wantError(nil)
			})
		})
	}
}

// TestOlderWorkQueueAnswersNothing loses the answer to a consumer create from an older server whose
// work queue deletes the messages that it delivers. All messages must still be copied.
func TestOlderWorkQueueAnswersNothing(t *testing.T) {
	run(t, sourceOf(), func(w *world) {
		w.origin.change(func() {
			w.origin.isOld, w.origin.isQueue, w.origin.mute = true, true, 1
			clear(w.origin.consumers)
		})
		w.manager.Stop(false)
		w.manager.Sync()
		synctest.Wait()
		w.origin.publish("o.a", "1", "2")
		w.after(requestTimeout)
		w.origin.publish("o.a", "3")
		w.want("1 o.a 1", "2 o.a 2", "3 o.a 3")
		w.wantError(nil)
	})
}

// TestOlderOriginHasFormerConsumer loses a message from an older server, which does not replace an
// existing consumer when the source starts over.
func TestOlderOriginHasFormerConsumer(t *testing.T) {
	for _, stored := range []int{0, 1} {
		run(t, sourceOf(), func(w *world) {
			w.origin.change(func() { w.origin.isOld = true })
			w.manager.Stop(false)
			w.manager.Sync()
			synctest.Wait()
			var want []string
			lose := func() {
				for _, c := range w.origin.consumers {
					c.next, c.delivered = c.next+1, c.delivered+1
				}
			}
			for i := range stored + 2 {
				w.origin.change(func() {
					if i == stored {
						w.origin.messages = append(w.origin.messages, originMsg{subject: "o.a", data: fmt.Sprint(i)})
						lose()
					}
				})
				if i != stored {
					w.origin.publish("o.a", fmt.Sprint(i))
				}
				want = append(want, fmt.Sprintf("%d o.a %d", i+1, i))
			}
			w.after(2 * time.Second)
			w.want(want...)
		})
	}
}

// A promoted mirror must not use a sequence that its origin has used.
func TestMirrorOfEmptyOriginGoesOnAfterIt(t *testing.T) {
	run(t, mirrorOf(), func(w *world) {
		w.origin.change(func() { w.origin.messages, w.origin.first = make([]originMsg, 8), 9 })
		w.manager.Stop(false)
		w.manager.Sync()
		synctest.Wait()
		if last, _ := w.env.Last(); last != 8 {
			t.Errorf("the mirror is at %d, want 8", last)
		}
	})
}

// After each kind of fault the fetcher starts over, and each message is copied exactly once.
func TestFetcherStartsOverAfter(t *testing.T) {
	for name, c := range map[string]struct {
		trouble func(w *world, c *originConsumer)
		after   time.Duration
	}{
		"a lost message": {func(_ *world, c *originConsumer) { c.next++; c.delivered++ }, firstPause},
		"a lost message at the end": {func(w *world, c *originConsumer) {
			c.next, c.delivered = c.next+1, c.delivered+1
			w.origin.sendHeartbeats()
		}, firstPause},
		"a deleted consumer": {func(w *world, c *originConsumer) {
			w.origin.send(c.DeliverSubject, "", wire.StatusBlock(409, "Consumer Deleted"), "")
		}, firstPause},
		"silence":         {func(w *world, c *originConsumer) { delete(w.origin.consumers, c.Name) }, silenceTimeout + 2*heartbeat},
		"a lost proposal": {func(w *world, _ *originConsumer) { w.failures = 1 }, firstPause},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sourceOf(), func(w *world) {
				w.origin.publish("o.a", "1")
				w.origin.change(func() {
					for _, consumer := range w.origin.consumers {
						w.origin.messages = append(w.origin.messages, originMsg{subject: "o.a", data: "2"})
						c.trouble(w, consumer)
					}
				})
				w.origin.publish("o.a", "3")
				w.after(c.after)
				w.want("1 o.a 1", "2 o.a 2", "3 o.a 3")
				if n := w.origin.count("CREATE"); n != 2 {
					t.Errorf("it made %d consumers, want 2", n)
				}
				w.after(time.Minute)
				if n := w.origin.count("CREATE"); n != 2 {
					t.Errorf("it made %d consumers since", n-2)
				}
				w.wantError(nil)
			})
		})
	}
}

// A broken link may lose the first message of a consumer. The source must notice that without a
// heartbeat, because an origin that receives messages constantly sends none.
func TestFirstMessageIsLost(t *testing.T) {
	run(t, sourceOf(), func(w *world) {
		w.origin.change(func() {
			w.origin.busy = true
			w.origin.messages = append(w.origin.messages, originMsg{subject: "o.a", data: "1"})
			for _, c := range w.origin.consumers {
				c.next, c.delivered = c.next+1, c.delivered+1
			}
		})
		w.origin.publish("o.a", "2")
		w.after(firstPause)
		w.origin.publish("o.a", "3")
		w.want("1 o.a 1", "2 o.a 2", "3 o.a 3")
	})
}

func TestUnreachableOriginIsAskedNowAndThen(t *testing.T) {
	run(t, sourceOf(), func(w *world) {
		w.origin.publish("o.a", "1")
		w.origin.change(func() { w.origin.silent = true })
		w.after(time.Minute)
		w.wantError(apierr.JSSourceConsumerSetupFailedErrF(""))
		if active := w.info().Active.Round(time.Second); active != time.Minute {
			t.Errorf("the origin was active %v ago", active)
		}
		w.origin.change(func() { w.origin.silent = false })
		w.after(requestTimeout + lastPause)
		w.origin.publish("o.a", "2")
		w.want("1 o.a 1", "2 o.a 2")
		w.wantError(nil)
	})
}

// Copying resumes promptly when the link to the origin is restored, however long it was down.
// Repeated outages leave no extra consumers at the origin.
func TestLinkToOriginComesBack(t *testing.T) {
	run(t, api.StreamConfig{Subjects: []string{"c"}}, func(w *world) {
		w.update(func(c *api.StreamConfig) {
			c.Sources = sourceOf().Sources
			c.Sources[0].External = &api.ExternalStream{APIPrefix: otherAPI}
		})
		var want []string
		for i, down := range []time.Duration{time.Hour, time.Second, 2 * time.Second, 3 * time.Second, time.Minute} {
			w.origin.disconnect()
			w.origin.publish("o.a", fmt.Sprint(i))
			w.after(down)
			if down > time.Minute {
				if e := w.info().Error; e == nil || !strings.Contains(e.Description, "no server is connected that answers other.API.CONSUMER.CREATE.O") {
					t.Errorf("info has error %v", e)
				}
			}
			w.origin.change(func() { w.origin.silent = false })
			w.origin.connect()
			w.after(unheardTimeout + lastPause + heartbeat)
			want = append(want, fmt.Sprintf("%d o.a %d", i+1, i))
			w.want(want...)
		}
		w.origin.change(func() {
			if n := len(w.origin.consumers); n != 1 {
				t.Errorf("%d consumers are left", n)
			}
		})
	})
}

func TestMissingOriginIsNotAsked(t *testing.T) {
	run(t, api.StreamConfig{Subjects: []string{"c"}}, func(w *world) {
		w.noOrigin = true
		w.update(func(c *api.StreamConfig) { c.Sources = sourceOf().Sources })
		w.after(time.Minute)
		w.wantError(apierr.JSStreamNotFoundErr)
		if n := w.origin.count("CREATE"); n != 0 {
			t.Errorf("it was asked for %d consumers", n)
		}
		w.mu.Lock()
		w.noOrigin = false
		w.mu.Unlock()
		w.origin.publish("o.a", "1")
		w.after(lastPause)
		w.want("1 o.a 1")
		w.wantError(nil)
	})
}

// A stream that is created with the name of a deleted origin is copied from its first message.
func TestReplacedOriginIsCopiedWhole(t *testing.T) {
	run(t, sourceOf(), func(w *world) {
		w.origin.publish("o.a", "1", "2")
		w.origin.change(func() {
			w.origin.identity, w.origin.messages, w.origin.consumers = "second", nil, map[string]*originConsumer{}
		})
		w.origin.publish("o.b", "3")
		w.after(silenceTimeout + 3*heartbeat)
		w.want("1 o.a 1", "2 o.a 2", "3 o.b 3")
	})
}

// A promoted mirror that is given the sources of its origin continues after the messages that it
// already received through that origin. If the source was recreated meanwhile, it is copied from
// the start.
func TestPromotedMirrorWithSources(t *testing.T) {
	for identity, want := range map[string][]string{
		"first":  {"1 o.a 1", "2 o.a 2", "3 o.b 3"},
		"second": {"1 o.a 1", "2 o.a 2", "3 o.a 1", "4 o.a 2", "5 o.b 3"},
	} {
		t.Run(identity, func(t *testing.T) {
			run(t, mirrorOf(), func(w *world) {
				w.origin.publish("o.a", "1")
				w.origin.change(func() {
					w.origin.messages = append(w.origin.messages, originMsg{"o.a", "2", wire.HeaderBlock(headerSource, "O 2 o.> > o.a first")})
					w.origin.deliverAll()
				})
				synctest.Wait()
				w.origin.change(func() { w.origin.identity = identity })
				w.update(func(cfg *api.StreamConfig) {
					cfg.Mirror, cfg.Sources = nil, []*api.StreamSource{{Name: "O", FilterSubject: "o.>"}}
				})
				w.origin.publish("o.b", "3")
				w.after(silenceTimeout + 3*heartbeat)
				w.want(want...)
			})
		})
	}
}

// A message whose header looks like a server's status message is copied like any other message.
func TestMessageThatLooksLikeStatus(t *testing.T) {
	run(t, sourceOf(), func(w *world) {
		w.origin.change(func() {
			w.origin.messages = append(w.origin.messages, originMsg{subject: "o.a", data: "1", header: wire.StatusBlock(409, "Consumer Deleted")})
		})
		w.origin.publish("o.a", "2")
		w.want("1 o.a 1", "2 o.a 2")
	})
}

func TestFullStreamWaits(t *testing.T) {
	cfg := sourceOf()
	cfg.MaxMsgs, cfg.Discard = 2, api.DiscardNew
	run(t, cfg, func(w *world) {
		w.origin.window = 5
		w.origin.publish("o.a", "1", "2", "3", "4", "5", "6", "7")
		w.want("1 o.a 1", "2 o.a 2")
		w.wantError(apierr.JSStreamStoreFailedF(""))
		if lag := w.info().Lag; lag != 5 {
			t.Errorf("%d messages are to be copied, want 5", lag)
		}
		proposals := w.proposals
		w.after(time.Hour)
		if w.proposals != proposals {
			t.Errorf("%d proposals while the stream is full", w.proposals-proposals)
		}
		w.update(func(c *api.StreamConfig) { c.MaxMsgs = -1 })
		w.after(lastPause)
		w.want("1 o.a 1", "2 o.a 2", "3 o.a 3", "4 o.a 4", "5 o.a 5", "6 o.a 6", "7 o.a 7")
		w.wantError(nil)
		if n := w.origin.count("CREATE"); n != 1 {
			t.Errorf("it made %d consumers, want 1", n)
		}
	})
}

func TestSealedStreamLeavesMessagesInOrigin(t *testing.T) {
	run(t, sourceOf(), func(w *world) {
		w.origin.window = 1
		w.origin.publish("o.a", "1")
		w.update(func(c *api.StreamConfig) { c.Sealed = true })
		w.origin.publish("o.a", "2")
		w.after(time.Minute)
		w.want("1 o.a 1")
		w.wantError(apierr.JSStreamSealedErr)
		w.origin.change(func() {
			for _, c := range w.origin.consumers {
				if c.confirmed != 1 {
					t.Errorf("message %d is confirmed", c.confirmed)
				}
			}
		})
	})
}

// A purge of the origin removes the messages that a full stream had not copied yet, so the lag
// drops to zero.
func TestLagOfPurgedOrigin(t *testing.T) {
	cfg := sourceOf()
	cfg.MaxMsgs, cfg.Discard = 1, api.DiscardNew
	run(t, cfg, func(w *world) {
		w.origin.window = 2
		w.origin.publish("o.a", "1", "2", "3", "4")
		w.origin.change(func() { w.origin.first = 5 })
		w.update(func(c *api.StreamConfig) { c.MaxMsgs = -1 })
		w.after(2 * heartbeat)
		w.want("1 o.a 1", "2 o.a 2")
		if lag := w.info().Lag; lag != 0 {
			t.Errorf("%d messages are missing", lag)
		}
	})
}

// The lag is correct even if messages arrive before the answer that reports them as pending.
func TestLagWhenMessagesOvertakeTheAnswer(t *testing.T) {
	run(t, api.StreamConfig{Subjects: []string{"c"}}, func(w *world) {
		w.origin.publish("o.a", "1", "2")
		w.update(func(c *api.StreamConfig) { c.Sources = sourceOf().Sources })
		if lag := w.info().Lag; lag != 0 {
			t.Errorf("%d messages are missing", lag)
		}
	})
}

// A rollup on a subject with wildcards replaces everything that the subject matches.
func TestRollupReplacesWhatItMatches(t *testing.T) {
	cfg := sourceOf()
	cfg.AllowRollup = true
	run(t, cfg, func(w *world) {
		w.origin.publish("o.a", "1")
		w.origin.publish("p.a", "2")
		w.origin.change(func() {
			w.origin.messages = append(w.origin.messages, originMsg{subject: "o.*", data: "3", header: wire.HeaderBlock("Nats-Rollup", "sub")})
		})
		w.origin.publish("p.a", "4")
		w.want("2 p.a 2", "3 o.* 3", "4 p.a 4")
	})
}

// existing returns the configuration of a source that reads through a pre-created consumer.
func existing(deliver string) api.StreamConfig {
	return sourceOf(func(s *api.StreamSource) {
		s.Consumer = &api.StreamSourceConsumer{Name: "own", DeliverSubject: deliver}
	})
}

func TestExistingConsumer(t *testing.T) {
	for name, c := range map[string]struct {
		ack     api.AckPolicy
		deliver string
		problem string
	}{
		"delivers elsewhere":       {api.AckFlowControl, "there", `"there" and not to "here"`},
		"belongs to somebody else": {api.AckExplicit, "here", apierr.JSSourceConsumerRequiresAckFCErr.Description},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, api.StreamConfig{Subjects: []string{"c"}}, func(w *world) {
				own := &originConsumer{ConsumerConfig: api.ConsumerConfig{Name: "own", AckPolicy: c.ack, DeliverSubject: c.deliver}, next: 1}
				w.origin.change(func() { w.origin.consumers["own"] = own })
				w.origin.publish("o.a", "1")
				w.update(func(c *api.StreamConfig) { c.Sources = existing("here").Sources })
				w.after(time.Minute)
				if e := w.info().Error; e == nil || !strings.Contains(e.Description, c.problem) {
					t.Errorf("info has error %v, want %s", e, c.problem)
				}
				if n := w.origin.count("RESET"); n != 0 {
					t.Errorf("the consumer was reset %d times", n)
				}
				if n := w.origin.count("INFO"); n > 12 {
					t.Errorf("it was asked for %d times within a minute", n)
				}
				w.origin.change(func() { own.AckPolicy, own.DeliverSubject = api.AckFlowControl, "here" })
				w.after(unusablePause)
				w.want("1 o.a 1")
				w.wantError(nil)
			})
		})
	}
}

// A consumer that sends heartbeats rarely does not count as lost between them.
func TestRareHeartbeats(t *testing.T) {
	run(t, api.StreamConfig{Subjects: []string{"c"}}, func(w *world) {
		own := &originConsumer{next: 1, ConsumerConfig: api.ConsumerConfig{
			Name: "own", AckPolicy: api.AckFlowControl, DeliverSubject: "here", Heartbeat: 20 * time.Second,
		}}
		w.origin.change(func() { w.origin.consumers["own"], w.origin.busy = own, true })
		w.update(func(c *api.StreamConfig) { c.Sources = existing("here").Sources })
		w.after(time.Minute)
		if n := w.origin.count("RESET"); n != 1 {
			t.Errorf("the source began %d times within three heartbeats", n)
		}
		w.after(time.Minute)
		if n := w.origin.count("RESET"); n < 2 {
			t.Error("the source does not notice that the consumer is lost")
		}
	})
}

// An import may rename subjects, so a deliver subject that differs from the configured subject is
// not an error by itself. The source reports the mismatch only after the consumer has stayed
// silent.
func TestSilentConsumerOfOtherAccount(t *testing.T) {
	run(t, api.StreamConfig{Subjects: []string{"c"}}, func(w *world) {
		w.origin.change(func() {
			w.origin.consumers["own"] = &originConsumer{
				ConsumerConfig: api.ConsumerConfig{Name: "own", AckPolicy: api.AckFlowControl, DeliverSubject: "here"}, next: 1,
			}
		})
		w.update(func(c *api.StreamConfig) {
			c.Sources = existing("there").Sources
			c.Sources[0].External = &api.ExternalStream{APIPrefix: otherAPI}
		})
		w.wantError(nil)
		w.after(silenceTimeout + 2*heartbeat)
		if e := w.info().Error; e == nil || !strings.Contains(e.Description, `on "there"; it delivers to "here"`) {
			t.Errorf("info has error %v", e)
		}
	})
}

// The answer to a flow control request confirms only stored messages, so an origin that deletes
// confirmed messages loses nothing.
func TestConfirmedIsStored(t *testing.T) {
	run(t, sourceOf(), func(w *world) {
		w.origin.window = 3
		for i := range 9 {
			w.origin.publish("o.a", fmt.Sprint(i+1))
			w.origin.change(func() {
				for _, c := range w.origin.consumers {
					if want := uint64(i+1) / 3 * 3; c.confirmed != want {
						t.Errorf("%d is confirmed after %d messages, want %d", c.confirmed, i+1, want)
					}
				}
			})
		}
	})
}
