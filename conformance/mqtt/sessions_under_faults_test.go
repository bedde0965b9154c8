package mqtt

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestMQTTSessionsNeverGoSilent kills the three nodes in turn and cuts half of all connections,
// again and again, for as long as WEIR_FAULT_TIME says. After each fault every device must still
// receive messages through its original subscriptions. In the end each device must receive exactly
// one copy of every message.
func TestMQTTSessionsNeverGoSilent(t *testing.T) {
	length := 30 * time.Second
	if text := os.Getenv("WEIR_FAULT_TIME"); text != "" {
		var err error
		if length, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	ctx := trial.Context(t)
	if length > trial.TimeLimit/2 {
		ctx = t.Context()
	}
	c := trial.StartSpec(ctx, t, procs.Spec{Extra: `mqtt { listen: "127.0.0.1:{mqtt}" }`})
	const count = 40
	links, inboxes, devices := new(mqttLinks), make([]inbox, count), make([]device, count)
	for i := range devices {
		connect := newDevice3On
		if i%2 == 1 {
			connect = newDevice5On
		}
		urls := trial.MQTTURLs(c)
		urls = append(urls[i%3:], urls[:i%3]...)
		devices[i] = connect(ctx, t, links, urls, fmt.Sprintf("device %d", i), &inboxes[i])
		if err := errors.Join(devices[i].subscribe(ctx, fmt.Sprintf("devices/%d/+", i), byte(1+i/2%2)), devices[i].subscribe(ctx, "all/#", byte(i/2%2))); err != nil {
			t.Fatal(err)
		}
	}
	// everybodyHears has each device publish to the next one.
	everybodyHears := func(round string) {
		t.Helper()
		trial.InParallel(count, count, func(i int) {
			to := (i + 1) % count
			for {
				err := devices[i].publish(ctx, fmt.Sprintf("devices/%d/x", to), round, 1)
				if err == nil {
					break
				}
				if !errors.Is(err, errUnconfirmed) || ctx.Err() != nil {
					t.Errorf("%s: device %d: %v", round, i, err)
					return
				}
				trial.Pause(ctx)
			}
			if err := procs.Until(ctx, "the message has come", func() error { return inboxes[to].has([]string{round}) }); err != nil {
				t.Errorf("%s: device %d is silent: %v", round, to, err)
			}
		})
		if t.Failed() {
			t.FailNow()
		}
	}
	everybodyHears("at first")
	round, longest := 0, time.Duration(0)
	for began := time.Now(); time.Since(began) < length || round < 4; round++ {
		faulted := time.Now()
		node := c.Nodes[round/2%3]
		if round%2 == 0 {
			node.Kill()
			everybodyHears(fmt.Sprintf("round %d, without %s", round, node.Name))
			longest = max(longest, time.Since(faulted))
			if err := node.Start(); err != nil {
				t.Fatal(err)
			}
			if err := c.Ready(ctx); err != nil {
				t.Fatal(err)
			}
		} else {
			links.cut()
		}
		everybodyHears(fmt.Sprintf("round %d", round))
	}
	t.Logf("%d faults; everybody heard again after %v at most", round, longest.Round(time.Millisecond))

	var sent []string
	for i := range 300 {
		text := fmt.Sprintf("%d of %d", i, 300)
		if err := devices[i%count].publish(ctx, fmt.Sprintf("all/%d", i), text, byte(i%2)); err != nil {
			t.Fatal(err)
		}
		sent = append(sent, text)
	}
	for i := range inboxes {
		in := &inboxes[i]
		if err := procs.Until(ctx, "all messages have come", func() error { return in.has(sent) }); err != nil {
			t.Errorf("device %d: %v", i, err)
		}
	}
	everybodyHears("at last") // any second copy has arrived after this round
	for i := range inboxes {
		in := &inboxes[i]
		in.mu.Lock()
		twice := slices.DeleteFunc(slices.Clone(sent), func(text string) bool { return in.times[text] < 2 })
		in.mu.Unlock()
		if len(twice) > 0 {
			t.Errorf("device %d has several copies of %d messages, such as %q", i, len(twice), twice[0])
		}
	}
}
