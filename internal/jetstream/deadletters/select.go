package deadletters

import (
	"cmp"
	"encoding/json"
	"strconv"
	"strings"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/ascii"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

const (
	// maxTogether and maxTogetherBytes bound the letters of one page.
	maxTogether      = 500
	maxTogetherBytes = 1 << 20
	// maxLookedAt and maxReadBytes bound the messages that are read for it.
	maxLookedAt  = 10_000
	maxReadBytes = 32 << 20
	previewBytes = 180
)

func filterOf(pattern string) subject.Filter {
	if pattern == "" {
		return subject.Filter{}
	}
	return subject.NewFilter(pattern)
}

// readLetters reads the next chosen letters up to a sequence. next is where to continue, or 0 at
// the end.
func readLetters(r Reader, from, last uint64, pattern string, chosen api.LetterSelection) (list []msg.Message, next uint64, err error) {
	filter, isChosen := filterOf(pattern), chooser(chosen)
	for size, looked, read := 0, 0, 0; ; looked++ {
		var m msg.Message
		ok, err := r.Next(from, filter, &m, nil)
		if err != nil || !ok || m.Seq > last {
			return list, 0, err
		}
		if len(list) == maxTogether || size > maxTogetherBytes || looked == maxLookedAt || read > maxReadBytes {
			return list, m.Seq, nil
		}
		from = m.Seq + 1
		read += len(m.Header) + len(m.Data)
		if isChosen(&m) {
			list = append(list, m)
			size += len(m.Header) + len(m.Data)
		}
	}
}

func chooser(s api.LetterSelection) func(*msg.Message) bool {
	subjects, reason := filterOf(s.Subject), strings.ToLower(s.Reason)
	hasReason := func(text string) bool { return strings.Contains(strings.ToLower(text), reason) }
	return func(m *msg.Message) bool {
		stream, literal, isLetter := origin(m.Header)
		if !isLetter || cmp.Or(s.Stream, stream) != stream || !subjects.Match(literal) {
			return false
		}
		l := Summarize(m)
		hasOrigin := cmp.Or(s.Consumer, l.Consumer) == l.Consumer && cmp.Or(s.Seq, l.StreamSeq) == l.StreamSeq
		isInTime := !l.Time.Before(s.Since) && (s.Until.IsZero() || l.Time.Before(s.Until))
		hasGroup := cmp.Or(s.Group, l.Group) == l.Group
		return hasOrigin && isInTime && hasGroup && (hasReason(l.Reason) || hasReason(l.Group) || hasReason(l.Cause))
	}
}

// Summarize reads the headers of a letter. Values that cannot be read stay zero.
func Summarize(m *msg.Message) api.Letter {
	text := func(name string) string {
		value, _ := ascii.GetHeader(m.Header, name)
		return value
	}
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(text(name), 10, 64)
		return n
	}
	l := api.Letter{
		Seq: m.Seq, Stream: text(deadStream), Consumer: text(deadConsumer), Subject: text(deadSubject), StreamSeq: number(deadSequence),
		Cause: text(deadReason), Deliveries: number(deadDeliveries), Returns: number(returnsHeader),
		Size: len(m.Data), Preview: m.Data[:min(len(m.Data), previewBytes)],
	}
	_ = l.Time.UnmarshalText([]byte(text(deadTime)))
	ended := l.Cause
	for _, value := range attemptsOf(m.Header, deadPrefix) {
		var a api.Attempt
		if json.Unmarshal([]byte(value), &a) != nil {
			continue
		}
		l.Attempts = append(l.Attempts, a)
		if api.WorkersReason(a.Ended) != a.Ended {
			ended = a.Ended
		}
	}
	l.Reason = api.WorkersReason(ended)
	_, l.Stack = api.CutStack(ended)
	l.Group = api.ReasonGroup(l.Reason)
	return l
}

// List returns a page of the letters that this stream stores. The page has about maxBytes at most,
// and at least one letter if it has found any.
func (l *Letters) List(req *api.LettersRequest, maxBytes int) (*api.LettersResponse, error) {
	store := l.env.Reader()
	doc := &api.LettersResponse{Letters: []api.Letter{}, UpTo: cmp.Or(req.UpTo, store.State().LastSeq)}
	list, next, err := readLetters(store, max(req.From, 1), doc.UpTo, req.Filter, *req.Letters)
	for i := range list {
		letter := Summarize(&list[i])
		maxBytes -= len(base.JSON(letter))
		if i > 0 && maxBytes < 0 {
			next = letter.Seq
			break
		}
		doc.Letters = append(doc.Letters, letter)
	}
	doc.Next = next
	return doc, err
}
