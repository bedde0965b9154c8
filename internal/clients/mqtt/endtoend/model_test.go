package endtoend

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/topic"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/subject"
	"weir/internal/server/servertest"
)

var (
	modelSeed  = flag.Uint64("seed", 1, "the first random run of TestModel")
	modelSteps = flag.Int("steps", 300, "how many steps each has")
)

// TestModel lets devices take random actions on a cluster of three servers, of which one is
// sometimes stopped or killed. It checks the packets that they receive against the standard:
//
//   - A session exists exactly as long as the standard requires.
//   - A message arrives if the device was subscribed from before it was sent until it was
//     confirmed: with QoS 1 at least once, with QoS 2 exactly once, with QoS 0 if no connection
//     was lost.
//   - Messages of one topic arrive in their order.
//   - DUP is set on messages that the device has received before.
//   - A new subscription gets the current retained messages.
//
// Steps run one after another, but a step may leave packets unanswered: see device.
func TestModel(t *testing.T) {
	for i := range uint64(basetest.Rounds(1)) {
		virtualtest.Case(t, fmt.Sprintf("seed %d", *modelSeed+i), func(t *testing.T) {
			w := newWorld(t, *modelSeed+i)
			defer func() {
				if t.Failed() {
					t.Logf("steps:\n%s", strings.Join(w.log, "\n"))
				}
			}()
			for range *modelSteps {
				w.step()
			}
			w.settle()
		})
	}
}

// world holds the cluster, the devices and the messages in flight.
type world struct {
	t       *testing.T
	random  *rand.Rand
	cluster *servertest.Cluster
	devices []*device
	log     []string
	clock   int // a logical clock that counts events
	faults  int // counts servers that were stopped or killed
	names   int // counts the names given to messages
	// sending holds the messages that the servers may have received but have not confirmed.
	sending []*message
	// late holds the last messages with QoS 0, which may still be on their way to other servers.
	late []*message
	// retained holds, for each topic, the messages that may be its retained message.
	retained map[string][]*message
}

// message is a message that a device publishes. Its payload is its name.
type message struct {
	name, topic  string
	qos          byte
	retain       bool
	from         *device
	v5           bool // the device spoke version 5
	copies       int  // how often the server may have published it, as the standard allows with QoS 1
	begun, ended int  // by world.clock; 0 if it has not begun or ended
}

func (m *message) String() string { return fmt.Sprintf("%s on %s with QoS %d", m.name, m.topic, m.qos) }

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0)), cluster: startCluster(t), retained: make(map[string][]*message)}
	for i := range 4 {
		w.devices = append(w.devices, newDevice(w, fmt.Sprintf("device%d", i)))
	}
	return w
}

func (w *world) say(format string, args ...any) {
	w.clock++
	w.log = append(w.log, fmt.Sprintf("%4d ", w.clock)+fmt.Sprintf(format, args...))
}

func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	w.say("FAULT: "+format, args...)
	w.t.Errorf(format, args...)
	w.t.FailNow()
}

func pick[T any](w *world, all []T) T { return all[w.random.IntN(len(all))] }

func (w *world) chance(percent int) bool { return w.random.IntN(100) < percent }

// running returns the indexes of the servers that a device may connect to.
func (w *world) running() (all []int) {
	for i, s := range w.cluster.Servers {
		if s != nil {
			all = append(all, i)
		}
	}
	return all
}

func (w *world) step() {
	if w.chance(3) {
		w.fault()
		return
	}
	d := pick(w, w.devices)
	if d.conn == nil {
		d.connect(w.chance(20))
		return
	}
	switch n := w.random.IntN(100); {
	case n < 20:
		d.subscribe()
	case n < 25:
		d.unsubscribe()
	case n < 60:
		d.publish()
	case n < 75:
		d.release()
	case n < 88:
		d.listen()
	case n < 92:
		d.connect(w.chance(20)) // the previous connection is still open
	case n < 96:
		d.leave(true)
	default:
		d.leave(false)
	}
}

// fault restarts the server that is down, or stops or kills a server if all are running.
func (w *world) fault() {
	if i := slices.Index(w.cluster.Servers, nil); i >= 0 {
		w.say("server %d starts", i+1)
		w.cluster.Start(i)
		w.cluster.Ready(i)
		return
	}
	i := pick(w, w.running())
	w.disturbed()
	if w.chance(50) {
		w.say("server %d is killed", i+1)
		w.cluster.Kill(i)
	} else {
		w.say("server %d stops", i+1)
		w.cluster.Stop(i)
	}
	for _, d := range w.devices {
		if d.conn != nil && d.at == i {
			d.lost()
		}
	}
}

// disturbed is called when a server is lost.
func (w *world) disturbed() {
	w.faults++
	for _, m := range w.sending {
		if m.qos == 1 { // the servers may publish it again among themselves
			m.copies *= 2
		}
	}
}

// settle restarts a server that is down and lets all devices receive their pending messages.
func (w *world) settle() {
	w.say("all that is missing arrives")
	if len(w.running()) < len(w.cluster.Servers) {
		w.fault()
	}
	for _, d := range w.devices { // all exchanges end
		d.finish()
	}
	for _, d := range w.devices {
		d.getAll()
	}
}

// begin is called when a message may be delivered from now on.
func (w *world) begin(m *message) {
	m.copies++
	if m.copies > 1 {
		return
	}
	w.clock++
	m.begun = w.clock
	w.sending = append(w.sending, m)
	if m.retain {
		w.retained[m.topic] = append(w.retained[m.topic], m)
	}
	for _, d := range w.devices {
		d.expect(m)
	}
}

// end is called when a message was confirmed.
func (w *world) end(m *message) {
	w.clock++
	m.ended = w.clock
	w.sending = slices.DeleteFunc(w.sending, func(s *message) bool { return s == m })
	if m.retain {
		w.retained[m.topic] = slices.DeleteFunc(w.retained[m.topic], func(r *message) bool {
			return r.ended > 0 && r.ended < m.begun && !slices.Contains(w.late, r)
		})
	}
	for _, d := range w.devices {
		if e := d.expected[m.name]; e != nil && e.epoch == d.epoch {
			e.certain = true
		}
	}
}

// matches reports whether a filter matches a topic.
func matches(filter, name string) bool {
	f, err := topic.ParseFilter(filter)
	subj, err2 := topic.AppendSubject(nil, []byte(name))
	return err == nil && err2 == nil && (subject.Match(string(subj), f.Subject) || f.Parent != "" && subject.Match(string(subj), f.Parent))
}
