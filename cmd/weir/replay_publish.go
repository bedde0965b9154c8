package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/state/stream"
)

// replayAckTime is how long weir replay waits for the acks of a group, also after a signal.
const replayAckTime = 10 * time.Second

// publishGroup publishes some messages without a pause, and notes which of them are stored.
func (c *replayCommand) publishGroup(group []*api.StoredMsg) error {
	state := &c.state
	wanted, err := c.choose(group)
	if err != nil {
		return err
	}
	if c.dryRun {
		for _, m := range wanted {
			state.Counts.add(m)
		}
		return nil
	}
	state.Open = nil
	for _, m := range wanted {
		state.Open = append(state.Open, m.Sequence)
	}
	if len(wanted) == 0 {
		return nil
	}
	wasInDoubt := !state.Sent.IsZero()
	state.Sent = cmp.Or(state.Sent, clock.Now())
	if err := c.saveState(); err != nil {
		return err
	}
	var failure error
	isInDoubt := false
	for i, err := range c.send(wanted) {
		m := wanted[i]
		switch {
		case err == nil:
			state.Counts.add(m)
		case errors.Is(err, apierr.JSStreamWrongLastSequenceErrF(0)), errors.Is(err, apierr.JSStreamWrongLastSequenceConstantErr):
			state.Counts.Existing++
		default:
			isInDoubt = isInDoubt || wasInDoubt || errors.Is(err, errNoAck) || errors.Is(err, apierr.JSClusterNotAvailErr)
			failure = cmp.Or(failure, fmt.Errorf("message %d on %s: %w", m.Sequence, visibleWord(m.Subject), err))
			continue
		}
		state.Open = slices.DeleteFunc(state.Open, func(seq uint64) bool { return seq == m.Sequence })
	}
	if !isInDoubt {
		state.Sent = time.Time{}
	}
	return cmp.Or(c.saveState(), failure)
}

// choose leaves out the schedules that must not be published, and counts them.
func (c *replayCommand) choose(group []*api.StoredMsg) (wanted []*api.StoredMsg, err error) {
	for _, m := range group {
		if stream.IsSchedule(m.Header) {
			count, err := c.reasonToLeaveOut(m)
			if err != nil {
				return nil, err
			} else if count != nil {
				*count++
				continue
			}
		}
		wanted = append(wanted, m)
	}
	return wanted, nil
}

// reasonToLeaveOut returns the count for a schedule that is not published, or nil.
func (c *replayCommand) reasonToLeaveOut(schedule *api.StoredMsg) (*int, error) {
	n := &c.state.Counts
	if api.IsParked(schedule.Subject, schedule.Header) {
		return &n.Parked, nil
	}
	if !c.schedules {
		return &n.NotAsked, nil
	}
	if is, err := c.isOutdated(schedule); is || err != nil {
		return &n.Outdated, err
	}
	if c.dryRun { // otherwise the target decides, when it stores the schedule
		if held, err := c.message(c.target, api.StreamMsgGetRequest{LastFor: schedule.Subject}); held != nil || err != nil {
			return &n.Existing, err
		}
	}
	return nil, nil
}

var errNoAck = errors.New("it got no answer")

// send publishes messages in their order, and returns the outcome of each.
func (c *replayCommand) send(list []*api.StoredMsg) []error {
	inbox := c.nc.NewInbox() + "."
	acks, err := c.nc.SubscribeSync(inbox + "*")
	if err != nil {
		return slices.Repeat([]error{err}, len(list))
	}
	defer func() { _ = acks.Unsubscribe() }() // it fails only if the connection is closed
	outcomes, awaited := make([]error, len(list)), 0
	for i, m := range list {
		outcomes[i] = c.nc.PublishMsg(&nats.Msg{Subject: m.Subject, Reply: inbox + strconv.Itoa(i), Header: c.headerOf(m), Data: m.Data})
		if outcomes[i] == nil {
			outcomes[i] = errNoAck
			awaited++
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), replayAckTime)
	defer cancel()
	for awaited > 0 {
		ack, err := acks.NextMsgWithContext(ctx)
		if errors.Is(err, nats.ErrNoResponders) { // it does not say for which message
			awaited--
			continue
		} else if err != nil {
			return c.explainSilence(outcomes)
		}
		i, err := strconv.Atoi(strings.TrimPrefix(ack.Subject, inbox))
		if err != nil || i < 0 || i >= len(list) || outcomes[i] != errNoAck {
			continue
		}
		var answer api.PubAck
		switch err := json.Unmarshal(ack.Data, &answer); {
		case err == nil && answer.Error != nil:
			answer.Error.Description = visibleWord(answer.Error.Description)
			outcomes[i] = answer.Error
		case err == nil && answer.Stream == c.target:
			outcomes[i] = nil
		default: // a subscriber has answered
			continue
		}
		awaited--
	}
	for i := range outcomes {
		if outcomes[i] == errNoAck {
			outcomes[i] = fmt.Errorf("stream %s does not take this subject", visibleWord(c.target))
		}
	}
	return outcomes
}

// explainSilence adds to the outcomes without an answer why the session has ended, if it has.
func (c *replayCommand) explainSilence(outcomes []error) []error {
	for i := range outcomes {
		if cause := context.Cause(c.ctx); cause != nil && outcomes[i] == errNoAck {
			outcomes[i] = fmt.Errorf("%w: %v", errNoAck, cause)
		}
	}
	return outcomes
}

// headerOf returns the headers of a message without those that were meant for its first publish, or
// that would delete other messages. Its id is the same in each attempt of this run.
func (c *replayCommand) headerOf(m *api.StoredMsg) nats.Header {
	header := nats.Header{}
	wire.VisitHeaders(m.Header, func(key, value []byte) bool {
		header.Add(string(key), string(value))
		return true
	})
	for _, name := range slices.Concat(stream.PublisherHeaders, []string{"Nats-Rollup", "Nats-Scheduler", "Nats-Schedule-Next", "Nats-Stream-Source"}) {
		header.Del(name)
	}
	if !c.targetConfig.AllowMsgTTL {
		header.Del("Nats-TTL")
	}
	header.Del(stream.TenantIDHeader)
	header.Set(nats.MsgIdHdr, fmt.Sprint(c.state.Run, "-", m.Sequence))
	header.Set(nats.ExpectedStreamHdr, c.target)
	if stream.IsSchedule(m.Header) {
		header.Set(nats.ExpectedLastSubjSeqHdr, "0")
	}
	return header
}
