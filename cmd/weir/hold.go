package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/jetstream/jsapi"
	"weir/internal/protocol/apierr"
)

const holdUsage = `Suspends automatic repairs, moves and the loss of votes, for maintenance. The hold
applies to one server, or to all if you name none. It ends by itself, and weir status
shows it. Log in as a user of the system account.

Usage:
    weir hold [SERVER] --for TIME [flags]
    weir hold [SERVER] --end [flags]

Flags:
        --for TIME           how long, such as 30m or 2h; replaces an earlier time
        --end                end the hold now
` + loginUsage

// hold sets or ends a hold, and prints the holds that are in force.
func (env *environment) hold(args []string) error {
	login, req := new(login), new(jsapi.HoldRequest)
	set := flag.NewFlagSet("weir hold", flag.ContinueOnError)
	login.define(set)
	set.DurationVar(&req.For, "for", 0, "")
	set.BoolVar(&req.End, "end", false, "")
	if ok, err := env.parse(set, args, holdUsage); !ok {
		return err
	}
	req.Server = set.Arg(0)
	switch {
	case set.NArg() > 1 || set.NArg() == 1 && req.Server == "":
		return errors.New("hold takes the name of one server, or none for all")
	case !req.IsValid():
		return errors.New("hold needs either a time, as in --for 2h, or --end")
	}
	answer, err := env.askAsOperator(login, "weir hold", "0.5.0", func(*nats.Conn) string { return login.apiSubject("SERVER.HOLD") }, req)
	if err != nil {
		return err
	}
	var doc jsapi.HoldResponse
	switch err := json.Unmarshal(answer, &doc); {
	case err != nil:
		return err
	case doc.Error == nil:
	case errors.Is(doc.Error, apierr.JSClusterServerNotMemberErr):
		return fmt.Errorf("the cluster has no JetStream server %q", req.Server)
	default:
		return errors.New(doc.Error.Description)
	}
	for _, h := range doc.Holds {
		fmt.Fprintf(env.stdout, "On hold until %s: %s\n", h.Until.Format(time.DateTime+" MST"), cmp.Or(visibleWord(h.Server), "all servers"))
	}
	if len(doc.Holds) == 0 {
		fmt.Fprintln(env.stdout, "No server is on hold.")
	}
	return nil
}

// askAsOperator logs in, and sends one request that only the system account may send. Servers
// know the request from the release since on.
func (env *environment) askAsOperator(l *login, name, since string, subject func(*nats.Conn) string, request any) ([]byte, error) {
	interrupted, stop := env.interruptible()
	defer stop()
	asking, refused := context.WithCancelCause(interrupted)
	defer refused(nil)
	nc, err := l.connect(env, name, refused)
	if err != nil {
		return nil, err
	}
	defer nc.Close()
	ctx, cancel := context.WithTimeoutCause(asking, statusTimeout, fmt.Errorf("no answer: this needs a user of the system account, Weir %s or later, and a majority of the servers", since))
	defer cancel()
	answer, err := nc.RequestWithContext(ctx, subject(nc), base.JSON(request))
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		return nil, fmt.Errorf("log in to a cluster as a user of the system account; the servers need Weir %s or later", since)
	case err != nil:
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return answer.Data, nil
}
