package mirrors

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/protocol/api"
)

// lead makes the replica win or lose an election.
func (w *world) lead(leads bool) {
	w.mu.Lock()
	w.isLeader = leads
	w.mu.Unlock()
	if leads {
		w.manager.Sync()
	} else {
		w.manager.Stop(false)
	}
	synctest.Wait()
}

// A leader continues where the one before it stopped, whether the origin kept the consumer or not.
func TestNewLeaderGoesOn(t *testing.T) {
	for _, durable := range []bool{false, true} {
		run(t, api.StreamConfig{Subjects: []string{"c"}}, func(w *world) {
			w.origin.durable, w.origin.window = durable, 3
			w.update(func(c *api.StreamConfig) { c.Sources = sourceOf().Sources })
			w.origin.publish("o.a", "1", "2", "3", "4")
			w.lead(false)
			w.origin.publish("o.a", "5")
			w.after(time.Minute)
			w.want("1 o.a 1", "2 o.a 2", "3 o.a 3", "4 o.a 4")
			if kept := len(w.origin.names()) == 1; kept != durable {
				t.Errorf("the origin has consumers %q, durable: %v", w.origin.names(), durable)
			}
			w.lead(true)
			w.want("1 o.a 1", "2 o.a 2", "3 o.a 3", "4 o.a 4", "5 o.a 5")
		})
	}
}

// The durable consumer at the origin is deleted when the source is removed or the stream is
// deleted.
func TestOriginKeepsNoConsumerAfter(t *testing.T) {
	for name, end := range map[string]func(w *world){
		"the source is removed": func(w *world) { w.update(func(c *api.StreamConfig) { c.Sources = nil }) },
		"the stream is deleted": func(w *world) { w.manager.Stop(true) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, api.StreamConfig{Subjects: []string{"c"}}, func(w *world) {
				w.origin.durable = true
				w.update(func(c *api.StreamConfig) { c.Sources = sourceOf().Sources })
				if n := len(w.origin.names()); n != 1 {
					t.Fatalf("the origin has %d consumers", n)
				}
				end(w)
				synctest.Wait()
				if names := w.origin.names(); len(names) > 0 {
					t.Errorf("the origin keeps %q", names)
				}
			})
		})
	}
}

// If a source is removed while its origin is unreachable, its consumer is deleted when the link is
// restored, unless the source was added again.
func TestOriginOutOfReachKeepsNoConsumer(t *testing.T) {
	for name, again := range map[string]bool{"removed": false, "removed and added": true} {
		t.Run(name, func(t *testing.T) {
			run(t, api.StreamConfig{Subjects: []string{"c"}}, func(w *world) {
				w.origin.durable = true
				add := func(c *api.StreamConfig) {
					c.Sources = sourceOf().Sources
					c.Sources[0].External = &api.ExternalStream{APIPrefix: otherAPI}
				}
				w.update(add)
				w.origin.disconnect()
				w.update(func(c *api.StreamConfig) { c.Sources = nil })
				w.after(time.Hour)
				if again {
					w.update(add)
				}
				w.origin.change(func() { w.origin.silent = false })
				w.origin.connect()
				w.after(unusablePause + unheardTimeout)
				w.origin.publish("o.a", "1")
				if n := len(w.origin.names()); n == 0 != !again {
					t.Errorf("the origin has %d consumers", n)
				}
				if again {
					w.want("1 o.a 1")
				}
			})
		})
	}
}

func TestOriginWithoutLeaderKeepsNoConsumer(t *testing.T) {
	cfg := sourceOf()
	cfg.Subjects, cfg.Sources[0].External = []string{"c"}, &api.ExternalStream{APIPrefix: otherAPI}
	run(t, api.StreamConfig{Subjects: cfg.Subjects}, func(w *world) {
		w.origin.durable = true
		w.update(func(c *api.StreamConfig) { c.Sources = cfg.Sources })
		w.origin.change(func() { w.origin.isLeaderless = true })
		w.update(func(c *api.StreamConfig) { c.Sources = nil })
		w.after(time.Minute)
		w.origin.change(func() { w.origin.isLeaderless = false })
		w.after(unusablePause)
		if names := w.origin.names(); len(names) > 0 {
			t.Errorf("the origin keeps its messages for %v", names)
		}
	})
}

// Two fetchers of one source would share a consumer, so a new fetcher waits until the previous
// fetcher has released it.
func TestFetchersOfOneSourceFollowEachOther(t *testing.T) {
	run(t, api.StreamConfig{Subjects: []string{"c"}}, func(w *world) {
		w.origin.durable = true
		w.update(func(c *api.StreamConfig) { c.Sources = sourceOf().Sources })
		for range 3 {
			w.manager.Stop(true)
			w.manager.Sync()
		}
		synctest.Wait()
		w.origin.publish("o.a", "1")
		w.want("1 o.a 1")
		if n := len(w.origin.names()); n != 1 {
			t.Errorf("the origin has %d consumers", n)
		}
	})
}

func TestFollowerDoesNotCopy(t *testing.T) {
	run(t, sourceOf(), func(w *world) {
		w.lead(false)
		before := w.origin.count("CREATE")
		w.manager.Sync()
		w.after(time.Minute)
		if n := w.origin.count("CREATE"); n != before {
			t.Errorf("it made %d consumers", n-before)
		}
	})
}

func TestInfoHasTheOrderOfTheConfiguration(t *testing.T) {
	var cfg api.StreamConfig
	for _, filter := range []string{"b", "a", "", "c", "d"} {
		cfg.Sources = append(cfg.Sources, &api.StreamSource{Name: "O", FilterSubject: filter})
	}
	run(t, cfg, func(w *world) {
		for range 20 {
			_, list := w.manager.Info(&cfg)
			for i, info := range list {
				if info.FilterSubject != cfg.Sources[i].FilterSubject {
					t.Fatalf("source %d has filter %q", i, info.FilterSubject)
				}
			}
		}
	})
}

func TestIsOrphan(t *testing.T) {
	cfg := sourceOf()
	cfg.Name = "C"
	mirror := mirrorOf()
	mirror.Name = "M"
	consumerOf := func(domain string, cfg *api.StreamConfig) *api.ConsumerConfig {
		c := WithOwnConsumer("A", domain, cfg)[0].Consumer()
		return &c
	}
	filtered := sourceOf(func(s *api.StreamSource) { s.FilterSubject = "o.a" })
	filtered.Name = "C"
	streams := map[string]*api.StreamConfig{"C": &cfg, "M": &mirror, "unreadable": nil}
	unreadable := api.StreamConfig{Name: "unreadable", Sources: cfg.Sources}
	gone := api.StreamConfig{Name: "gone", Sources: cfg.Sources}
	for name, c := range map[string]struct {
		consumer *api.ConsumerConfig
		want     bool
	}{
		"of a source":                        {consumerOf("", &cfg), false},
		"of a mirror":                        {consumerOf("", &mirror), false},
		"of a source that was changed":       {consumerOf("", &filtered), true},
		"of a stream that was deleted":       {consumerOf("", &gone), true},
		"of a stream of a later version":     {consumerOf("", &unreadable), false},
		"of another domain":                  {consumerOf("hub", &gone), false},
		"that no mirror or source asked for": {&api.ConsumerConfig{Name: "own"}, false},
	} {
		if got := IsOrphan(c.consumer, "", func(account, name string) (*api.StreamConfig, bool) {
			cfg, exists := streams[name]
			return cfg, exists && account == "A"
		}); got != c.want {
			t.Errorf("a consumer %s: orphan %v, want %v", name, got, c.want)
		}
	}
}

func TestRemovedOrigins(t *testing.T) {
	of := func(names ...string) *api.StreamConfig {
		var cfg api.StreamConfig
		for _, name := range names {
			cfg.Sources = append(cfg.Sources, &api.StreamSource{Name: name})
		}
		return &cfg
	}
	if got := RemovedOrigins(of("a", "b", "c"), of("d", "b")); !slices.Equal(got, []string{"a", "c"}) {
		t.Errorf("removed %q", got)
	}
	if got := RemovedOrigins(of("a"), nil); !slices.Equal(got, []string{"a"}) {
		t.Errorf("removed %q with the stream", got)
	}
}

// A read from a mirror waits for messages that have arrived and are being stored, so that a client
// that writes to the origin can read from the mirror.
func TestReadsWaitForWhatHasArrived(t *testing.T) {
	for name, end := range map[string]func(*world){
		"stored":  func(*world) {},
		"lost":    func(w *world) { w.failures = 1 },
		"stopped": func(w *world) { w.running.Go(func() { w.manager.Stop(false) }) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, mirrorOf(), func(w *world) {
				w.origin.publish("o.a", "1")
				if w.manager.HasArrived() {
					t.Error("a stored message still counts")
				}
				w.disk = time.Second
				end(w)
				w.origin.publish("o.a", "2")
				began := time.Now()
				w.manager.AwaitArrived(w.ctx)
				if took := time.Since(began); took > w.disk {
					t.Errorf("it took %v", took)
				}
				if name == "stored" {
					w.want("1 o.a 1", "2 o.a 2")
				}
			})
		})
	}
}

// Reads from a mirror that is far behind do not wait for its backlog.
func TestReadsDoNotWaitForMuch(t *testing.T) {
	run(t, mirrorOf(), func(w *world) {
		w.disk = time.Second
		for i := range 2 * smallLag {
			w.origin.publish("o.a", fmt.Sprint(i))
		}
		if w.manager.HasArrived() {
			t.Error("reads wait")
		}
	})
}
