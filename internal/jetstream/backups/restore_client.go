package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/router"
)

// client restores one stream through the JetStream API, like any other client. So it works
// whichever server leads the stream, and the API checks the account's limits. Its requests carry no
// user: the user's permissions were checked on the user's server before the restore request came
// here.
type client struct {
	cfg   *RestorerConfig
	acc   *account.Account
	inbox *router.Inbox
}

const (
	// chunkSize is how much of an archive is sent at a time.
	chunkSize = 256 << 10
	// createPatience is how long a new stream may take to get a leader.
	createPatience = 15 * time.Second
	// chunkPatience is how long the leader may take to store the data that it has received. It can
	// be long, because the loss of a leader is noticed when its subscription disappears.
	chunkPatience = 5 * time.Minute
	lookInterval  = time.Second
)

// errInterrupted means that the stream's leader was lost, so the restore has to start again.
var errInterrupted = errors.New("the stream's leader was lost")

// request sends an API request and decodes the answer into doc.
func (c *client) request(ctx context.Context, subject string, body []byte, doc any) error {
	stop, err := c.listen()
	if err != nil {
		return err
	}
	defer stop()
	answer, err := c.ask(ctx, router.Requesting, api.Prefix+subject, body, createPatience, nil)
	if err != nil {
		return err
	}
	var failed api.Response
	if err := errors.Join(json.Unmarshal(answer, &failed), json.Unmarshal(answer, doc)); err != nil || failed.Error == nil {
		return err
	}
	return failed.Error
}

// listen subscribes to a new inbox, so that late answers to earlier requests are not received.
func (c *client) listen() (stop func(), err error) {
	q, err := c.cfg.Router.NewRequester(c.acc, "")
	if err != nil {
		return nil, err
	}
	c.inbox = q.NewInbox(1)
	return q.Close, nil
}

// begin creates a stream and returns the subject to send its archive to.
func (c *client) begin(ctx context.Context, head *api.StreamRestoreRequest) (deliver string, err error) {
	body, err := json.Marshal(head) // fails for a time with a zone offset of 24 hours
	if err != nil {
		return "", err
	}
	var ready api.StreamRestoreResponse
	err = c.request(ctx, "STREAM.RESTORE."+head.Config.Name, body, &ready)
	return ready.DeliverSubject, err
}

// send sends the archive and the empty chunk that ends it. It calls sent with the size of each
// chunk that the stream's leader has accepted, and returns the configuration of the restored
// stream.
func (c *client) send(ctx context.Context, deliver string, archive io.Reader, sent func(int)) (cfg api.StreamConfig, err error) {
	stop, err := c.listen()
	if err != nil {
		return cfg, err
	}
	defer stop()
	chunks := router.Within(api.RestorePrefix + ">") // any subscriber may have answered the request
	chunk := make([]byte, chunkSize)
	listens := func() bool { return c.cfg.Router.IsSubscribed(c.acc, deliver) }
	for {
		n, err := io.ReadAtLeast(archive, chunk, 1) // padding must not wait for more
		if err != nil && err != io.EOF {
			// Ending an incomplete archive makes the leader drop the stream at once. Otherwise the
			// leader would wait for more, and the stream's name would stay taken.
			_, _ = c.ask(ctx, chunks, deliver, nil, createPatience, listens)
			return cfg, finalError{bucketError{err}} // the bucket was already retried
		}
		answer, err := c.ask(ctx, chunks, deliver, chunk[:n], chunkPatience, listens)
		if err != nil {
			return cfg, err
		}
		if n == 0 {
			return created(answer)
		}
		if len(answer) > 0 {
			return cfg, refused(string(answer))
		}
		sent(n)
	}
}

// refused parses the error in the answer to a chunk, which is -ERR followed by the quoted reason.
func refused(answer string) error {
	why := strings.TrimSuffix(strings.TrimPrefix(answer, "-ERR '"), "'")
	if why == apierr.WeirRestoreAgain.Description {
		return apierr.WeirRestoreAgain
	}
	return finalError{errors.New(why)}
}

// created parses the answer to the final chunk of an archive.
func created(answer []byte) (cfg api.StreamConfig, err error) {
	var doc struct {
		Error  *apierr.Error    `json:"error"`
		Config api.StreamConfig `json:"config"`
	}
	if err := json.Unmarshal(answer, &doc); err != nil {
		return cfg, fmt.Errorf("answer to the end of the backup: %w", err)
	}
	if doc.Error != nil {
		return cfg, doc.Error
	}
	return doc.Config, nil
}

// ask sends a request and waits for the answer. If listens is not nil, ask gives up when it returns
// false.
func (c *client) ask(ctx context.Context, from router.Source, subject string, body []byte, patience time.Duration, listens func() bool) ([]byte, error) {
	late, timer := base.Due(c.cfg.Clock, patience)
	defer timer.Stop()
	look := c.cfg.Clock.NewTicker(lookInterval)
	defer look.Stop()
	c.inbox.Send(from, &router.Msg{Subject: []byte(subject), Payload: body})
	for listened := true; ; {
		select {
		case answer := <-c.inbox.Answers:
			return answer.Payload, nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-late:
			return nil, errInterrupted
		case <-look.C():
			if !listened { // an answer would have arrived before the subscription ended
				return nil, errInterrupted
			}
			listened = listens == nil || listens()
		}
	}
}
