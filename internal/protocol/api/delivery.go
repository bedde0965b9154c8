package api

import "time"

// MaxDeliveries reports that a message reached its delivery limit.
type MaxDeliveries struct {
	JSAdvisory
	StreamSeq  uint64 `json:"stream_seq"`
	Deliveries uint64 `json:"deliveries"`
}

// MsgRefused reports that a receiver refused a message, or gave it up for Reason.
type MsgRefused struct {
	JSAdvisory
	ConsumerSeq uint64 `json:"consumer_seq"`
	StreamSeq   uint64 `json:"stream_seq"`
	Deliveries  uint64 `json:"deliveries"`
	Reason      string `json:"reason,omitempty"`
}

// ConsumerAckMetric is one sample of acknowledgement latency. Delay is from
// the last delivery to the ack.
type ConsumerAckMetric struct {
	JSAdvisory
	ConsumerSeq uint64        `json:"consumer_seq"`
	StreamSeq   uint64        `json:"stream_seq"`
	Delay       time.Duration `json:"ack_time"`
	Deliveries  uint64        `json:"deliveries"`
}

// DeadLetterFailed tells that dead letters of a consumer cannot be stored. It is published again
// when the reason changes.
type DeadLetterFailed struct {
	JSAdvisory
	Reason string `json:"reason"`
}
