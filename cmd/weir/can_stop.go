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

	"weir/internal/base"
	"weir/internal/monitoring/monitor"
)

// canStop prints whether a server may stop now, and sets the exit status accordingly. A server
// that stops for good must not have the only replica of a stream.
func (c *statusCommand) canStop(server string) error {
	ask := c.stopzOverNATS
	if c.monitor != nil {
		ask = c.stopzOverHTTP
	}
	z, err := ask(server)
	if err != nil {
		return err
	}
	z.CanStop = z.CanStop && (!c.forGood || z.Singles.Count == 0)
	if c.json {
		err = printJSON(c.stdout, z)
	} else {
		printStopz(c.stdout, z, c.all)
		c.printSource(false)
	}
	if err == nil && !z.CanStop {
		return exitStatus(1)
	}
	return err
}

func (c *statusCommand) stopzOverHTTP(server string) (*monitor.Stopz, error) {
	question := *c.monitor
	question.RawQuery = url.Values{"server": {server}}.Encode()
	code, text, err := c.get(question.JoinPath("stopz"), statusTimeout)
	z := new(monitor.Stopz)
	switch {
	case err != nil:
		return nil, c.withContextHint(err)
	case code == http.StatusNotFound:
		return nil, fmt.Errorf("%s has no /stopz: name the monitoring port of a Weir server", question.Host)
	case code != http.StatusOK || json.Unmarshal(text, z) != nil:
		return nil, errors.New(visibleWord(base.Shorten(strings.TrimSpace(string(text)), 200)))
	}
	return z, nil
}

func (c *statusCommand) stopzOverNATS(server string) (*monitor.Stopz, error) {
	answer, err := c.askAsOperator("$SYS.REQ.SERVER."+c.nc.ConnectedServerId()+".STOPZ", monitor.StopzOptions{Server: server})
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
		paragraph(w, "UNKNOWN", 0, "These servers do not answer: "+strings.Join(z.Silent, ", ")+".")
	}
	if z.Singles.Count > 0 {
		paragraph(w, "WARNING", 0, base.Counted(z.Singles.Count, "stream")+" of one replica would be offline: "+list(z.Singles))
	}
}
