package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
)

// A tracked job has up to two records, whose subjects end with these tokens. While it is in the
// queue or dead, the queue has its state.
const (
	recordProgress = "progress"
	recordEnd      = "end"
)

// record is the payload of either.
type record struct {
	Ref      string          `json:"ref"`
	Seq      uint64          `json:"seq"` // of the job in its queue
	State    State           `json:"state,omitempty"`
	Attempts int             `json:"attempts,omitempty"`
	Data     json.RawMessage `json:"data,omitempty"`
	Progress json.RawMessage `json:"progress,omitempty"`
	Output   json.RawMessage `json:"output,omitempty"`
}

// maxRecordedData leaves most of a message to the output.
const maxRecordedData = 64 << 10

func isTracked(header nats.Header, r ref) bool {
	return header.Get(headerTrack) != "" && r.tenant != "" && r.kind != "" && r.suffix() != ""
}

func (q *Queue) endMessage(r ref, end record) *nats.Msg {
	if len(end.Data) > maxRecordedData {
		end.Data = nil
	}
	end.Ref, end.Data = r.String(), jsonOrNil(end.Data)
	data, _ := json.Marshal(end) // its raw values are valid
	return &nats.Msg{Subject: r.recordSubject(q.config.Tracked, recordEnd), Data: data, Header: nats.Header{headerMsgID: {newID()}}}
}

func (q *Queue) recordOf(a *attempt, output json.RawMessage) *nats.Msg {
	return q.endMessage(a.ref, record{
		Seq: a.seq, State: Done, Attempts: a.number, Data: a.Data, Progress: a.lastProgress(), Output: output,
	})
}

func (a *attempt) lastProgress() json.RawMessage {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.progress
}

// publishProgress stores a new value without waiting for the server, so a value can be lost.
func (q *Queue) publishProgress(a *attempt) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.progressIsNew || !q.nc.IsConnected() {
		return
	}
	a.progressIsNew, a.progressSent = false, time.Now()
	data, _ := json.Marshal(record{Ref: a.ref.String(), Seq: a.seq, Progress: a.progress}) // it is valid
	_ = q.nc.Publish(a.ref.recordSubject(q.config.Tracked, recordProgress), data)
}

// readRecord returns the message of a job's record, or nil.
func (q *Queue) readRecord(ctx context.Context, r ref, which string) (*storedMessage, string, error) {
	stream, err := q.trackedStream(ctx)
	if err != nil || stream == "" || r.tenant == "" || r.kind == "" {
		return nil, "", err
	}
	m, err := q.read(ctx, stream, fields{"last_by_subj": r.recordSubject(q.config.Tracked, which)})
	return m, stream, err
}

func parseRecord(m *storedMessage) (r record, _ error) {
	if err := json.Unmarshal(m.Data, &r); err != nil {
		return r, fmt.Errorf("%s is not the record of a job: %w", m.Subject, err)
	}
	return r, nil
}

func jsonOrNil(data []byte) json.RawMessage {
	if !json.Valid(data) {
		return nil
	}
	return data
}
