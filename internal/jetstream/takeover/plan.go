package takeover

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
	"weir/internal/store/natsstore"
)

// Plan lists which parts of a store can be taken over.
type Plan struct {
	Streams []*natsstore.Stream // smallest first
	// Damages lists the streams that cannot be taken over.
	Damages []natsstore.Damage
	// Accounts maps the names of the accounts that are left out to the reasons.
	Accounts map[string]error
	// Cluster is the old server's view of its cluster, or nil if it was standalone.
	Cluster *natsstore.Cluster
	// Unlisted are streams on the disk that the cluster's list does not have. They are left out.
	Unlisted []*natsstore.Stream
}

// Survey reads the stream configurations in a store. account returns an error for an account that
// cannot have streams. Survey returns an error only for a problem that prevents the whole takeover.
func Survey(store *natsstore.Store, account func(name string) error) (*Plan, error) {
	if err := store.Check(); err != nil {
		return nil, err
	}
	accounts, err := store.Accounts()
	if err != nil {
		return nil, err
	}
	p := &Plan{Accounts: map[string]error{}}
	p.Cluster, err = store.Cluster()
	if err != nil {
		return nil, err
	}
	for _, name := range accounts {
		if err := account(name); err != nil {
			p.Accounts[name] = err
			continue
		}
		list, damages, err := store.Streams(name)
		if err != nil {
			return nil, err
		}
		p.Damages = append(p.Damages, damages...)
		for _, st := range list {
			if err := check(st); err != nil {
				p.Damages = append(p.Damages, natsstore.Damage{Account: name, Stream: st.Config.Name, File: st.File(), Reason: err.Error(), All: true})
				continue
			}
			if p.Cluster != nil && p.Cluster.Stream(name, st.Config.Name) == nil {
				p.Unlisted = append(p.Unlisted, st)
			} else {
				p.Streams = append(p.Streams, st)
			}
		}
	}
	slices.SortStableFunc(p.Streams, func(a, b *natsstore.Stream) int { return cmp.Compare(a.Bytes, b.Bytes) })
	return p, nil
}

// Unstored returns the streams whose last messages are only in the Raft logs of a cluster, because
// its servers were killed.
func (p *Plan) Unstored(store *natsstore.Store) (list []*natsstore.Stream, err error) {
	if p.Cluster == nil {
		return nil, nil
	}
	for _, st := range p.Streams {
		complete, err := store.IsComplete(p.Cluster, st, p.Cluster.Stream(st.Account, st.Config.Name).Group)
		if err != nil {
			return nil, err
		}
		if !complete {
			list = append(list, st)
		}
	}
	return list, nil
}

// MayHaveStreams returns a function that returns an error for an account that cannot have streams.
func MayHaveStreams(accounts *account.Registry) func(name string) error {
	return func(name string) error {
		switch a := accounts.Expect(name); {
		case a == nil:
			return errors.New("the configuration does not have this account")
		case a.JetStream() == nil && !a.Pending():
			return errors.New("JetStream is not enabled for this account")
		}
		return nil
	}
}

// Content is the result of reading a whole stream.
type Content struct {
	Consumers       int
	Messages, Bytes uint64
	Damages         []natsstore.Damage
}

// Read reads a stream as the takeover does. If that fails it reads the stream again, because a
// nats-server that is still running may have changed it.
func Read(st *natsstore.Stream) (c Content, err error) {
	for range 3 {
		if c, err = read(st); err == nil && len(c.Damages) == 0 {
			break
		}
	}
	return c, err
}

func read(st *natsstore.Stream) (c Content, err error) {
	a := st.Open()
	state, err := a.State()
	if err != nil {
		return c, err
	}
	c.Consumers = state.Consumers
	var m msg.Message
	for {
		ok, err := a.Message(&m)
		if err != nil || !ok {
			c.Damages = a.Damages()
			return c, err
		}
		c.Messages++
		c.Bytes += uint64(len(m.Subject) + len(m.Header) + len(m.Data))
	}
}

// check validates a stream's configuration and normalises it as for a new stream.
func check(st *natsstore.Stream) error {
	if level, err := strconv.Atoi(cmp.Or(st.Config.Metadata[api.MetadataRequiredLevel], "0")); err != nil || level > api.Level {
		return errors.New("it needs API level " + st.Config.Metadata[api.MetadataRequiredLevel] + ", and this version has " + strconv.Itoa(api.Level))
	}
	cfg, refused := stream.CheckAlone(st.Config, stream.Limits{}, false)
	if refused != nil {
		return refused
	}
	st.Config = cfg
	return nil
}

// These are the disk overhead of each message and the space for the log, in bytes.
const (
	roomPerMessage = 64
	roomForLog     = 512 << 20
)

// Room returns roughly how many bytes of disk space the streams will use.
func (p *Plan) Room() uint64 {
	var sum uint64
	for _, st := range p.Streams {
		sum += st.Bytes + st.Messages*roomPerMessage
	}
	if sum == 0 {
		return 0
	}
	return sum + min(roomForLog, sum)
}

// Space is how many bytes Weir may store.
type Space struct {
	// Disk is the free space on the disk. Limit is max_file_store or its default, which counts only
	// messages.
	Disk, Limit int64
}

// Fits returns an error if the streams do not fit into Weir's store in dir. The dry run and the
// takeover both use it, so that they agree.
func (p *Plan) Fits(space Space, dir string) error {
	const text = "the streams need %s on the disk with %s, and "
	if need := p.Room(); uint64(max(space.Disk, 0)) < need {
		return fmt.Errorf(text+"only %s are free there", base.Size(need), dir, base.Size(space.Disk))
	}
	if _, need := p.Totals(); uint64(max(space.Limit, 0)) < need {
		return fmt.Errorf(text+"max_file_store, or its default on this disk, is %s: set it higher", base.Size(need), dir, base.Size(space.Limit))
	}
	return nil
}

// Totals returns the approximate numbers of messages and bytes.
func (p *Plan) Totals() (messages, bytes uint64) {
	for _, st := range p.Streams {
		messages, bytes = messages+st.Messages, bytes+st.Bytes
	}
	return messages, bytes
}

// These are the rates of a takeover on a machine with two busy cores and an SSD.
const (
	messagesPerSecond = 100_000
	bytesPerSecond    = 50 << 20
)

// Time returns roughly how long the takeover will take.
func (p *Plan) Time() time.Duration {
	messages, bytes := p.Totals()
	seconds := 1 + float64(messages)/messagesPerSecond + float64(bytes)/bytesPerSecond
	return time.Duration(seconds * float64(time.Second))
}
