package api

import (
	"time"

	"weir/internal/protocol/apierr"
)

// StreamMsgDeleteRequest removes one message; NoErase leaves its bytes on disk.
type StreamMsgDeleteRequest struct {
	Seq     uint64 `json:"seq"`
	NoErase bool   `json:"no_erase,omitempty"`
	// Cancel stands in place of Seq, so that a server which ignores it deletes nothing.
	Cancel *JobToCancel `json:"cancel,omitempty"`
}

// JobToCancel names a message to delete only if it waits for a consumer, and no worker has it.
type JobToCancel struct {
	Consumer string `json:"consumer"`
	Seq      uint64 `json:"seq"`
}

// StreamMsgGetRequest names one message, or for a direct get a batch of them.
type StreamMsgGetRequest struct {
	Seq       uint64     `json:"seq,omitempty"`
	LastFor   string     `json:"last_by_subj,omitempty"`
	NextFor   string     `json:"next_by_subj,omitempty"`
	StartTime *time.Time `json:"start_time,omitempty"`
	NoHeaders bool       `json:"no_hdr,omitempty"`

	// The rest is for direct gets only.
	Batch    int        `json:"batch,omitempty"`
	MaxBytes int        `json:"max_bytes,omitempty"`
	MultiFor []string   `json:"multi_last,omitempty"`
	UpToSeq  uint64     `json:"up_to_seq,omitempty"`
	UpToTime *time.Time `json:"up_to_time,omitempty"`
}

// StoredMsg is a message as the API shows it; header and data are base64 in JSON.
type StoredMsg struct {
	Subject  string    `json:"subject"`
	Sequence uint64    `json:"seq"`
	Header   []byte    `json:"hdrs,omitempty"`
	Data     []byte    `json:"data,omitempty"`
	Time     time.Time `json:"time"`
	// NextRun is when the schedule that the message holds is due, if it holds one.
	NextRun *time.Time `json:"next_run,omitempty"`
	// Done is set for a finished job, which a work queue keeps only for its mirrors and sources.
	Done bool `json:"done,omitempty"`
}

// StreamMsgGetResponse holds the message.
type StreamMsgGetResponse struct {
	Response
	Message *StoredMsg `json:"message,omitempty"`
}

// StreamMsgReturnRequest sends dead letters back to their streams: the letter Seq, or all letters
// from From to UpTo whose subjects match Filter. The zero value means all letters.
type StreamMsgReturnRequest struct {
	Seq    uint64 `json:"seq,omitempty"`
	From   uint64 `json:"from_seq,omitempty"`
	UpTo   uint64 `json:"up_to_seq,omitempty"`
	Filter string `json:"filter,omitempty"`
	// ToConsumer means that only the consumer that gave a message up delivers it again.
	ToConsumer bool            `json:"to_consumer,omitempty"`
	Letters    LetterSelection `json:"letters,omitzero"`
	// OneStep means that the server sends back one page of letters, and does not continue by
	// itself.
	OneStep bool `json:"one_step,omitempty"`
}

// StreamMsgReturnResponse says how many letters were sent back. If Next is set, letters remain, and
// the next request passes Next and UpTo. If the server continues by itself, that request waits for
// the rest.
type StreamMsgReturnResponse struct {
	Response
	Returned int           `json:"returned"`
	Failed   []NotReturned `json:"failed,omitempty"`
	Next     uint64        `json:"next_seq,omitempty"`
	UpTo     uint64        `json:"up_to_seq,omitempty"`
	// Continues means that the server sends the remaining letters back, whether it is asked again
	// or not.
	Continues bool `json:"continues,omitempty"`
}

// NotReturned is a letter that could not be sent back.
type NotReturned struct {
	Seq   uint64        `json:"seq"`
	Error *apierr.Error `json:"error"`
}
