package jsroute

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/pulls"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
)

// Request is a client's message to a JetStream subject, on its way to the node that answers it.
// That node publishes the answer through its router.
type Request struct {
	Account string
	Subject string
	Reply   string
	Header  []byte
	Body    []byte
	// Client describes the client in JSON (api.ClientInfo). For a pull, a receipt and an ack it is
	// instead the id of the client's connection on Origin, if Origin's version sends that. For a
	// pull from a leaf node it is leafMark and the id of that link.
	Client []byte
	// Origin is the node that the client is connected to.
	Origin base.NodeID
	// Hops counts how often the request was sent from node to node.
	Hops byte
	// Age is how old the request was when it arrived at this node.
	Age time.Duration

	// The fields below are not sent to other nodes.

	// Since is when the request began to wait on this node. It is zero for a request that has just
	// arrived.
	Since time.Time
	// InDoubt means that the request was sent to a node that is lost, and may have been answered.
	InDoubt bool
	// Everywhere means that the request came from the hub of this leaf node cluster. Every server
	// of the cluster has a link to the hub and has received the request, so they do not send it to
	// each other.
	Everywhere bool
	// caughtUp means that this node has applied all messages that were acknowledged before the
	// request.
	caughtUp bool
	// isRest marks the rest of a pull that a runner on this node has passed on.
	isRest bool
	// isAckList marks the record of an ackList in lastSent. Subject has the list's prefix, and Body
	// its encoded acks.
	isAckList bool
	// runner is the runner that an ack was first sent to, if this node knew it.
	runner runner.Appointment
	// witnesses becomes sentPull.before.
	witnesses []base.NodeID
	// losses is how often the link to Origin had been lost when the request arrived.
	losses uint64
	state  state
}

// state is the stage of a request on this node; see Dispatcher.
type state byte

const (
	fresh state = iota
	early
	held
	retried
)

// Retried reports whether the request was held since it arrived.
func (r *Request) Retried() bool { return r.state == retried }

// wait sets Since, unless it is set already.
func (r *Request) wait(clock base.Clock) {
	if r.Since.IsZero() {
		r.Since = clock.Now()
	}
}

func (r *Request) age(now time.Time) time.Duration {
	if r.Since.IsZero() {
		return r.Age
	}
	return r.Age + now.Sub(r.Since)
}

// ClientInfo decodes the description of the client; nil: there is none.
func (r *Request) ClientInfo() *api.ClientInfo {
	if len(r.Client) == 0 {
		return nil
	}
	info := new(api.ClientInfo)
	if json.Unmarshal(r.Client, info) != nil {
		return nil
	}
	return info
}

const leafMark = "L"

// connection returns the id of the client's connection on Origin, or 0 if it is not known.
func (r *Request) connection() uint64 {
	id, _ := strconv.ParseUint(string(r.Client), 10, 64)
	return id
}

// leafLink returns the id of the link over which a leaf node sent a pull to Origin, or 0.
func (r *Request) leafLink() (id uint64) {
	if digits, ok := bytes.CutPrefix(r.Client, []byte(leafMark)); ok {
		id, _ = strconv.ParseUint(string(digits), 10, 64)
	}
	return id
}

var errBadFrame = errors.New("malformed frame")

// requestVersion is the first byte of an encoded Request. The encoding is: version, hops, origin,
// six strings, and the age in milliseconds.
const requestVersion = 1

func (r *Request) encode(dst []byte) []byte {
	// numbers is the largest size of the version, the hops, the origin and the varints.
	const numbers = 2 + 8 + 7*binary.MaxVarintLen32
	dst = slices.Grow(dst, numbers+len(r.Account)+len(r.Subject)+len(r.Reply)+len(r.Header)+len(r.Body)+len(r.Client))
	dst = append(dst, requestVersion, r.Hops)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(r.Origin))
	for _, s := range [...]string{r.Account, r.Subject, r.Reply} {
		dst = base.AppendBlock(dst, s)
	}
	for _, b := range [...][]byte{r.Header, r.Body, r.Client} {
		dst = base.AppendBlock(dst, b)
	}
	return binary.AppendUvarint(dst, uint64(max(r.Age, 0)/time.Millisecond))
}

// decodeRequest reads the wire form; the request shares no memory with frame.
func decodeRequest(frame []byte) (*Request, error) {
	d := base.Decoder{Rest: frame}
	version, hops := d.Byte(), d.Byte()
	origin := d.Bytes(8)
	if d.Bad || version != requestVersion {
		return nil, errBadFrame
	}
	r := &Request{Hops: hops, Origin: base.NodeID(binary.LittleEndian.Uint64(origin))}
	account, subj, reply := d.Block(), d.Block(), d.Block()
	all := string(account) + string(subj) + string(reply) // one allocation for all three
	r.Account, all = all[:len(account)], all[len(account):]
	r.Subject, r.Reply = all[:len(subj)], all[len(subj):]
	for _, part := range [...]*[]byte{&r.Header, &r.Body, &r.Client} {
		*part = append([]byte(nil), d.Block()...) // nil if the part is empty
	}
	if d.Bad {
		return nil, errBadFrame
	}
	if len(d.Rest) > 0 {
		r.Age = time.Duration(min(d.Uvarint(), uint64(time.Hour/time.Millisecond))) * time.Millisecond
	}
	return r, nil
}

// dataKind is a kind of request that goes to a consumer's runner.
type dataKind byte

const (
	pull dataKind = iota + 1
	ack
	flowReply
)

// dataSubject is the parsed subject of a pull, an ack or an answer to flow control.
type dataSubject struct {
	kind dataKind
	// scope is the account and domain that version 2 of ack and flow control subjects contains.
	scope            string
	stream, consumer string
	numbers          string // the tokens of an ack subject after the consumer's name
}

// parseData parses the subject of a pull, an ack or an answer to flow control. It returns false for
// all other API subjects.
func parseData(subj string) (s dataSubject, ok bool) {
	if rest, ok := strings.CutPrefix(subj, api.NextPrefix); ok {
		s.kind = pull
		s.stream, rest, _ = strings.Cut(rest, ".")
		s.consumer, s.numbers, _ = strings.Cut(rest, ".")
		return s, true
	}
	x, ok := runner.ReadSubject(subj)
	if !ok {
		return s, false
	}
	s = dataSubject{kind: ack, scope: x.Scope, stream: x.Stream, consumer: x.Consumer, numbers: x.Rest}
	if x.Flow {
		s.kind = flowReply
	}
	return s, true
}

// isData reports whether subj is the subject of a pull, an ack or an answer to flow control. Such
// requests carry no client info.
func isData(subj string) bool {
	return !strings.HasPrefix(subj, api.Prefix) || strings.HasPrefix(subj, api.NextPrefix)
}

// consumerOf returns the consumer that r is addressed to, if r is a request for a runner.
func consumerOf(r *Request) consumerKey {
	s, _ := parseData(r.Subject)
	return consumerKey{r.Account, s.stream, s.consumer}
}

// wantsMessages reports whether r is a pull, or an ack that asks for the next message. The order of
// such requests matters.
func wantsMessages(r *Request) bool {
	return strings.HasPrefix(r.Subject, api.NextPrefix) || isAck(r) && r.Reply != "" && pulls.IsPull(r.Subject, r.Body)
}

func isAck(r *Request) bool { return strings.HasPrefix(r.Subject, api.AckPrefix) }
