package jsapi

import (
	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
	"weir/internal/store/msgstore"
)

// selects reports whether a request selects a message in exactly one way: by sequence, as the last
// of a subject, or as the next from a sequence or time, optionally for a subject.
func selects(r *api.StreamMsgGetRequest) bool {
	switch {
	case r.Seq > 0 && r.LastFor != "", r.Seq > 0 && r.StartTime != nil, r.LastFor != "" && r.NextFor != "",
		r.LastFor != "" && r.StartTime != nil:
		return false
	}
	return r.Seq > 0 || r.LastFor != "" || r.NextFor != "" || r.StartTime != nil
}

// loadMessage reads the message that a request selects. It returns false if there is none.
func (c *call) loadMessage(st *replica.Stream, r *api.StreamMsgGetRequest, m *msg.Message) (ok bool, err error) {
	err = c.readStore(st, func(read msgstore.Reader) (err error) {
		ok, err = loadSelected(read, r, m)
		return err
	})
	return ok, err
}

func loadSelected(read msgstore.Reader, r *api.StreamMsgGetRequest, m *msg.Message) (bool, error) {
	if r.LastFor != "" && !subject.Valid(r.LastFor) || r.NextFor != "" && !subject.Valid(r.NextFor) {
		return false, nil // no message has such a subject
	}
	if r.LastFor != "" {
		if !subject.HasWildcard(r.LastFor) {
			return read.LoadLast(r.LastFor, m, nil)
		}
		seq, ok, err := read.LastMatching(subject.NewFilter(r.LastFor), read.State().LastSeq)
		if err != nil || !ok {
			return false, err
		}
		return read.Load(seq, m, nil)
	}
	if r.NextFor == "" && r.StartTime == nil {
		return read.Load(r.Seq, m, nil)
	}
	from, err := startOf(read, r)
	if err != nil {
		return false, err
	}
	return read.Next(from, filterOf(r), m, nil)
}

// startOf returns the first sequence that a request covers.
func startOf(read msgstore.Reader, r *api.StreamMsgGetRequest) (uint64, error) {
	if r.StartTime != nil {
		return read.SeqAtTime(base.UnixNano(*r.StartTime))
	}
	return max(r.Seq, 1), nil
}

func filterOf(r *api.StreamMsgGetRequest) subject.Filter {
	if r.NextFor == "" {
		return subject.NewFilter()
	}
	return subject.NewFilter(r.NextFor)
}
