package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// accountCommand is a command that works on the streams of an account, as one of its users.
type accountCommand struct {
	*environment
	flags *flag.FlagSet
	login login
	json  bool

	ctx context.Context // ends with a signal, or when the server refuses a request
	nc  *nats.Conn
}

func (env *environment) newAccountCommand(name string) *accountCommand {
	c := &accountCommand{environment: env, flags: flag.NewFlagSet(name, flag.ContinueOnError)}
	c.login.define(c.flags)
	c.flags.BoolVar(&c.json, "json", false, "")
	return c
}

// connected checks the names of streams and consumers, logs in, and calls work.
func (c *accountCommand) connected(names []string, work func() error) (err error) {
	for _, name := range names {
		if name == "" || strings.ContainsAny(name, ".*> \t\r\n") {
			return fmt.Errorf("%q is not the name of a stream or consumer; see %s -h", name, c.flags.Name())
		}
	}
	interrupted, stop := c.interruptible()
	defer stop()
	ctx, refused := context.WithCancelCause(interrupted)
	defer refused(nil)
	c.ctx = ctx
	if !c.login.noContext {
		c.login.context = cmp.Or(c.login.context, selectedContext())
	}
	c.nc, err = c.login.connect(c.environment, c.flags.Name(), refused)
	if err != nil {
		return err
	}
	defer c.nc.Close()
	return work()
}

// requestTimeout allows for a search on a cold disk.
const requestTimeout = 30 * time.Second

// ask sends a request to the JetStream API. answer may be nil.
func (c *accountCommand) ask(request string, body, answer any) error {
	ctx, cancel := context.WithTimeoutCause(c.ctx, requestTimeout, errors.New("the servers do not answer"))
	defer cancel()
	m, err := c.nc.RequestWithContext(ctx, c.login.apiSubject(request), base.JSON(body))
	if errors.Is(err, nats.ErrNoResponders) {
		return errors.New("JetStream does not answer: log in as a user of the stream's account")
	} else if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	var response api.Response
	switch err := json.Unmarshal(m.Data, &response); {
	case err != nil:
		return err
	case response.Error == nil && answer == nil:
		return nil
	case response.Error == nil:
		return json.Unmarshal(m.Data, answer)
	case strings.Contains(response.Error.Description, "unknown field"):
		return errors.New("this needs servers of Weir 0.6.0 or later")
	}
	response.Error.Description = visibleWord(response.Error.Description)
	return response.Error
}

// parseSeq reads the sequence in the first of some arguments. It returns 0 if there is none.
func parseSeq(args []string) (uint64, error) {
	if len(args) == 0 {
		return 0, nil
	}
	seq, err := strconv.ParseUint(args[0], 10, 64)
	if err != nil || seq == 0 {
		return 0, fmt.Errorf("%q is not the sequence of a message", args[0])
	}
	return seq, nil
}
