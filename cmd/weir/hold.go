package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"weir/internal/base"
	"weir/internal/jetstream/jsapi"
	"weir/internal/protocol/apierr"
)

const holdUsage = `Suspends automatic repairs, moves and the loss of votes, for maintenance. The hold
applies to one server, or to all if you name none. It ends by itself, and weir status
shows it. Log in as a user of the system account, unless the servers have no accounts.

Usage:
    weir hold [SERVER] --for TIME [flags]
    weir hold [SERVER] --end [flags]

Flags:
        --for TIME           how long, such as 30m, 2h or 1d; replaces an earlier time
        --end                end the hold now
` + loginUsage

// hold sets or ends a hold, and prints the holds that are in force.
func (env *environment) hold(args []string) error {
	s, req := env.newSession("weir hold", ofServers), new(jsapi.HoldRequest)
	set := s.flags
	set.Func("for", "", func(text string) (err error) {
		req.For, err = base.ParseDuration(text)
		return err
	})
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
	s.changes = true
	return s.connected(nil, func() error { return s.changeHold(req) })
}

func (s *session) changeHold(req *jsapi.HoldRequest) error {
	answer, err := s.askAsOperator(s.login.apiSubject("SERVER.HOLD"), req)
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
		return operatorError(doc.Error)
	}
	for _, h := range doc.Holds {
		fmt.Fprintf(s.stdout, "On hold until %s: %s\n", localTime(h.Until), cmp.Or(visibleWord(h.Server), "all servers"))
	}
	if len(doc.Holds) == 0 {
		fmt.Fprintln(s.stdout, "No server is on hold.")
	}
	return nil
}
