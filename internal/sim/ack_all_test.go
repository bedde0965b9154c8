package sim

import (
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
)

// checkpointer is a worker with the ack policy all, which acknowledges only the last message that
// it has got. It is a client of the first node.
type checkpointer struct {
	*slowWorkers
	pushed bool

	mu   sync.Mutex
	got  map[uint64]bool // by stream sequence
	last string          // the ack subject of the last message
}

const checkpointInbox = "checkpoints"

func (c *checkpointer) receive(m *message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if number, err := strconv.ParseUint(string(m.Payload), 10, 64); err == nil {
		c.got[number+1], c.last = true, string(m.Reply)
	}
}

// ask acknowledges the messages so far, and asks for more.
func (c *checkpointer) ask() {
	c.mu.Lock()
	last := c.last
	c.mu.Unlock()
	if last != "" {
		c.nodes[0].say(last, "", nil, nil)
	}
	if !c.pushed {
		c.nodes[0].say(apiPrefix+"CONSUMER.MSG.NEXT.JOBS.slow", checkpointInbox, nil, fmt.Appendf(nil, `{"batch":5,"expires":%d}`, time.Second))
	}
}

// checkFloor returns the highest ack floor of the replicas. It must not have passed a message that
// the worker has not got.
func (c *checkpointer) checkFloor() (floor uint64, ok bool) {
	c.eachReplica("JOBS", func(_ *node, s *replica.Stream) {
		if info := s.ConsumerInfo("slow"); info != nil {
			floor = max(floor, info.AckFloor.Stream)
		}
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	for seq := uint64(1); seq <= floor; seq++ {
		if !c.got[seq] {
			c.fail("the ack floor %d has passed message %d, which no client has got", floor, seq)
			return floor, false
		}
	}
	return floor, true
}

// loseRunner kills or suspends the consumer's server in the middle of the worker's work.
func (c *checkpointer) loseRunner() {
	n := c.nodes[1+c.rand.IntN(2)]
	c.nodes[0].say(apiPrefix+"CONSUMER.LEADER.STEPDOWN.JOBS.slow", "moved", nil, fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, n.name))
	sleep(500 * time.Millisecond)
	for range 12 {
		sleep(10 * time.Millisecond)
		c.ask()
	}
	sleep(c.between(0, 4*time.Millisecond))
	if c.chance(70) {
		c.crash(n)
	} else {
		c.suspendOrResume(n)
	}
	sleep(c.between(time.Second, 8*time.Second))
	if n.up() {
		c.mend(n)
	} else {
		c.startNode(n)
	}
	sleep(3 * time.Second)
}

// TestAckFloorPassesOnlyWhatArrived has a consumer with the ack policy all lose its server, with
// and without max_deliver.
func TestAckFloorPassesOnlyWhatArrived(t *testing.T) {
	eachSeed(t, max(*seeds, 6), func(t *testing.T, seed uint64) {
		cfg := api.ConsumerConfig{Durable: "slow", AckPolicy: api.AckAll, AckWait: time.Hour, MaxDeliver: []int{-1, 5, 1}[seed%3]}
		if seed%2 == 0 {
			cfg.DeliverSubject, cfg.MaxAckPending = checkpointInbox, 8
		}
		withSlowWorkers(t, seed, cfg, func(s *slowWorkers) {
			c := &checkpointer{slowWorkers: s, pushed: cfg.DeliverSubject != "", got: map[uint64]bool{}}
			s.nodes[0].life.client.subscribe(checkpointInbox, c.receive)
			for range 5 {
				c.loseRunner()
			}
			finished := s.eventually(time.Minute, func() bool {
				c.ask()
				floor, ok := c.checkFloor()
				return floor == slowJobs || !ok
			})
			if !finished {
				s.fail("the worker does not get all messages")
			}
		})
	})
}
