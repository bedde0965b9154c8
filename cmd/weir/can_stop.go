package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/monitoring/monitor"
)

// canStop prints whether a server may stop now, and sets the exit status accordingly. A server
// that stops for good must not have the only replica of a stream.
func (env *environment) canStop(server, address string, l *login, asJSON, all, forGood bool) (err error) {
	var z *monitor.Stopz
	if address != "" || !l.isGiven() {
		z, err = env.stopzOverHTTP(server, cmp.Or(address, defaultMonitorURL))
	} else {
		z, err = env.stopzOverNATS(server, l)
	}
	if err != nil {
		return err
	}
	z.CanStop = z.CanStop && (!forGood || z.Singles.Count == 0)
	if asJSON {
		err = printJSON(env.stdout, z)
	} else {
		printStopz(env.stdout, z, all)
	}
	if err == nil && !z.CanStop {
		return exitStatus(1)
	}
	return err
}

func (env *environment) stopzOverHTTP(server, address string) (*monitor.Stopz, error) {
	question, err := url.Parse(address)
	if err != nil {
		return nil, err
	}
	question.RawQuery = url.Values{"server": {server}}.Encode()
	code, text, err := env.get(question.JoinPath("stopz"), statusTimeout)
	z := new(monitor.Stopz)
	switch {
	case err != nil:
		return nil, err
	case code == http.StatusNotFound:
		return nil, fmt.Errorf("%s has no /stopz: it needs Weir 0.5.0 or later", question.Host)
	case code != http.StatusOK || json.Unmarshal(text, z) != nil:
		return nil, errors.New(visibleWord(base.Shorten(strings.TrimSpace(string(text)), 200)))
	}
	return z, nil
}

func (env *environment) stopzOverNATS(server string, l *login) (*monitor.Stopz, error) {
	subject := func(nc *nats.Conn) string { return "$SYS.REQ.SERVER." + nc.ConnectedServerId() + ".STOPZ" }
	answer, err := env.askAsOperator(l, "weir status", "0.5.0", subject, monitor.StopzOptions{Server: server})
	if err != nil {
		return nil, err
	}
	var reply struct {
		Data  *monitor.Stopz
		Error struct{ Description string }
	}
	if err := json.Unmarshal(answer, &reply); err != nil || reply.Data == nil {
		return nil, cmp.Or(err, errors.New(visibleWord(reply.Error.Description)))
	}
	return reply.Data, nil
}

// shownStreams is how many streams of a list are named without --all.
const shownStreams = 20

func printStopz(w io.Writer, z *monitor.Stopz, all bool) {
	list := func(l monitor.StreamNames) string {
		names := l.Names
		if !all {
			names = names[:min(len(names), shownStreams)]
		}
		if more := l.Count - len(names); more > 0 {
			return fmt.Sprintf("%s and %d more.", strings.Join(names, ", "), more)
		}
		return strings.Join(names, ", ") + "."
	}
	if z.CanStop {
		paragraph(w, "YES", 0, z.Server+" can stop: the cluster and all replicated streams keep their majority.")
	} else {
		paragraph(w, "NO", 0, "Do not stop "+z.Server+" now.")
	}
	if z.Meta {
		paragraph(w, "", 0, "The cluster would have no majority, and so no leader.")
	}
	if z.Streams.Count > 0 {
		paragraph(w, "", 0, base.Counted(z.Streams.Count, "stream")+" would have no majority of current replicas: "+list(z.Streams))
	}
	if len(z.Silent) > 0 {
		paragraph(w, "UNKNOWN", 0, "These servers do not answer, or are older than Weir 0.5.0: "+strings.Join(z.Silent, ", ")+".")
	}
	if z.Singles.Count > 0 {
		paragraph(w, "WARNING", 0, base.Counted(z.Singles.Count, "stream")+" of one replica would be offline: "+list(z.Singles))
	}
}
