package metrics

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/monitoring/monitor"
)

func (h *Handler) server() Labels { return Labels{}.With("server_id", h.source.ServerName) }

// varz makes a metric of every number in /varz. The metric's name is the number's path in the
// document.
func (h *Handler) varz(p *Page) {
	doc := fieldsOf(h.source.Monitor.Varz())
	delete(doc, "leaf")
	keepOnly(doc, "cluster", "name", "pool_size")
	keepOnly(doc, "gateway", "name")
	for _, key := range []string{"start", "config_load_time"} {
		if at, err := time.Parse(time.RFC3339Nano, text(doc[key])); err == nil {
			doc[key] = float64(at.UnixMilli())
		}
	}
	if js, _ := doc["jetstream"].(map[string]any); js != nil {
		if meta, _ := js["meta"].(map[string]any); meta != nil && meta["leader"] == nil {
			meta["leader"] = "" // an alert looks for the empty leader
		}
	}
	h.flatten(p, "varz", doc, h.server())
}

// fieldsOf returns a document as generic JSON fields.
func fieldsOf(doc any) (fields map[string]any) {
	if err := json.Unmarshal(base.JSON(doc), &fields); err != nil {
		return nil // cannot happen, as every document is a JSON object
	}
	return fields
}

// keepOnly removes all but the named fields from an object in a document.
func keepOnly(doc map[string]any, object string, fields ...string) {
	old, _ := doc[object].(map[string]any)
	kept := make(map[string]any)
	for _, f := range fields {
		if v, ok := old[f]; ok {
			kept[f] = v
		}
	}
	doc[object] = kept
}

func text(v any) string {
	s, _ := v.(string)
	return s
}

// named lists the text fields of /varz that become a metric with the text as a label.
var named = map[string]bool{"server_id": true, "server_name": true, "version": true, "domain": true, "leader": true, "name": true}

func (h *Handler) flatten(p *Page, path string, doc map[string]any, labels Labels) {
	for key, v := range doc {
		name := path + "_" + metricName(strings.Trim(key, "/"))
		switch v := v.(type) {
		case float64:
			p.Gauge(p.core+name, "Field "+key+" of /varz.", labels, v)
		case string:
			if named[key] {
				p.Gauge(p.core+name, "Field "+key+" of /varz.", labels.With("value", v), 1)
			}
		case map[string]any:
			h.flatten(p, name, v, labels)
		}
	}
}

// metricName replaces the characters that the name of a metric may not have.
func metricName(s string) string {
	return strings.Map(func(r rune) rune {
		if r == '_' || r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' {
			return r
		}
		return '_'
	}, s)
}

func (h *Handler) connz(p *Page) error {
	doc, err := h.source.Monitor.Connz(monitor.ConnzOptions{})
	if err != nil {
		return err
	}
	var pending, subscriptions, inMsgs, outMsgs, inBytes, outBytes float64
	for _, c := range doc.Conns {
		pending, subscriptions = pending+float64(c.Pending), subscriptions+float64(c.NumSubs)
		inMsgs, outMsgs = inMsgs+float64(c.InMsgs), outMsgs+float64(c.OutMsgs)
		inBytes, outBytes = inBytes+float64(c.InBytes), outBytes+float64(c.OutBytes)
	}
	labels, name := h.server(), p.core+"connz_"
	p.Gauge(name+"num_connections", "Connections in an answer of /connz.", labels, float64(doc.NumConns))
	p.Gauge(name+"total", "Open connections.", labels, float64(doc.Total))
	p.Gauge(name+"limit", "Connections that an answer of /connz may have.", labels, float64(doc.Limit))
	p.Gauge(name+"offset", "Connections left out before the first one.", labels, float64(doc.Offset))
	p.Gauge(name+"pending_bytes", "Bytes that wait for clients, of the connections in an answer of /connz.", labels, pending)
	p.Gauge(name+"subscriptions", "Subscriptions of the connections in an answer of /connz.", labels, subscriptions)
	p.Counter(name+"in_msgs", "Messages from the connections in an answer of /connz.", labels, inMsgs)
	p.Counter(name+"out_msgs", "Messages to the connections in an answer of /connz.", labels, outMsgs)
	p.Counter(name+"in_bytes", "Bytes from the connections in an answer of /connz.", labels, inBytes)
	p.Counter(name+"out_bytes", "Bytes to the connections in an answer of /connz.", labels, outBytes)
	return nil
}

func (h *Handler) routez(p *Page) {
	doc, labels, name := h.source.Monitor.Routez(monitor.RoutezOptions{}), h.server(), p.core+"routez_"
	p.Gauge(name+"num_routes", "Field num_routes of /routez.", labels, float64(doc.NumRoutes))
	p.Gauge(name+"server_id", "Field server_id of /routez.", labels.With("value", doc.ServerID), 1)
	p.Gauge(name+"server_name", "Field server_name of /routez.", labels.With("value", doc.ServerName), 1)
}

func (h *Handler) subsz(p *Page) error {
	doc, err := h.source.Monitor.Subsz(monitor.SubszOptions{})
	if err != nil {
		return err
	}
	for field, v := range fieldsOf(doc) {
		if n, ok := v.(float64); ok {
			p.Gauge(p.core+"subsz_"+field, "Field "+field+" of /subsz.", h.server(), n)
		}
	}
	p.Gauge(p.core+"subsz_server_id", "Field server_id of /subsz.", h.server().With("value", doc.ServerID), 1)
	return nil
}

func (h *Handler) healthz(p *Page) {
	labels := h.server()
	for _, probe := range []struct {
		name    string
		options monitor.HealthzOptions
	}{
		{"healthz", monitor.HealthzOptions{}},
		{"healthz_js_enabled_only", monitor.HealthzOptions{JSEnabledOnly: true}},
		{"healthz_js_server_only", monitor.HealthzOptions{JSServerOnly: true}},
	} {
		status := h.source.Monitor.Healthz(probe.options).Status
		healthy := status == "ok"
		p.Gauge(p.core+probe.name+"_status", "0 is healthy, 1 is not.", labels, flag(!healthy))
		p.Gauge(p.core+probe.name+"_status_value", "1 when healthy.", labels.With("value", status), flag(healthy))
		if probe.name == "healthz" {
			p.Gauge("weir_healthy", "1 while /healthz is 200.", nil, flag(healthy))
		}
	}
}

// problemz has a series for each problem of this server's report. The alerts use them.
func (h *Handler) problemz(p *Page) {
	report := h.source.Monitor.Problemz(monitor.ProblemzOptions{})
	for _, x := range report.Problems {
		labels := Labels{}
		if x.Account != "" {
			labels = StreamLabels(x.Account, h.source.AccountName(x.Account), x.Stream)
		}
		p.Gauge("weir_problem", "1 for each problem that weir status lists and this server has found.",
			labels.With("kind", string(x.Kind), "level", string(x.Severity), "server", x.Server, "consumer", x.Consumer), 1)
	}
	p.omit("problem", 0)
	for _, counts := range report.Omitted {
		for _, n := range counts {
			p.omit("problem", n)
		}
	}
}

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func (h *Handler) accstatz(p *Page) {
	accounts := h.source.Monitor.Accstatz(monitor.AccstatzOptions{IncludeUnused: true}).Accounts
	name := p.core + "accstatz_"
	for _, a := range accounts[:min(len(accounts), maxAccounts)] {
		labels := h.server().With("account", a.Account, "account_id", a.Account, "account_name", a.Name)
		p.Gauge(name+"current_connections", "Clients of the account on this server.", labels, float64(a.Conns))
		p.Gauge(name+"total_connections", "Clients of the account on this server since its start.", labels, float64(a.TotalConns))
		p.Gauge(name+"subscriptions", "Subscriptions of the account on this server.", labels, float64(a.NumSubs))
		p.Gauge(name+"leaf_nodes", "Leaf nodes of the account on this server.", labels, float64(a.LeafNodes))
		p.Gauge(name+"slow_consumers", "Clients of the account that were disconnected as slow consumers.", labels, float64(a.SlowConsumers))
		p.Gauge(name+"sent_messages", "Messages to clients of the account.", labels, float64(a.Sent.Msgs))
		p.Gauge(name+"sent_bytes", "Bytes to clients of the account.", labels, float64(a.Sent.Bytes))
		p.Gauge(name+"received_messages", "Messages from clients of the account.", labels, float64(a.Received.Msgs))
		p.Gauge(name+"received_bytes", "Bytes from clients of the account.", labels, float64(a.Received.Bytes))
	}
	p.omit("account", len(accounts)-maxAccounts)
}

func (h *Handler) leafz(p *Page) {
	leafs := h.source.Monitor.Leafz(monitor.LeafzOptions{}).Leafs
	name := p.core + "leafz_"
	p.Gauge(name+"conn_nodes_total", "Leaf node connections.", h.server(), float64(len(leafs)))
	for _, l := range leafs[:min(len(leafs), maxAccounts)] {
		labels := h.server().With("account", l.Account, "account_id", l.Account, "name", l.Name, "ip", l.IP, "port", strconv.Itoa(l.Port))
		rtt, _ := time.ParseDuration(l.RTT) // 0 if not measured
		p.Gauge(name+"info", "1 for each leaf node connection.", labels, 1)
		p.Gauge(name+"conn_rtt", "Round trip to the leaf node, in seconds.", labels, rtt.Seconds())
		p.Gauge(name+"conn_in_msgs", "Messages from the leaf node.", labels, float64(l.InMsgs))
		p.Gauge(name+"conn_out_msgs", "Messages to the leaf node.", labels, float64(l.OutMsgs))
		p.Gauge(name+"conn_in_bytes", "Bytes from the leaf node.", labels, float64(l.InBytes))
		p.Gauge(name+"conn_out_bytes", "Bytes to the leaf node.", labels, float64(l.OutBytes))
		p.Gauge(name+"conn_subscriptions_total", "Subscriptions of the leaf node.", labels, float64(l.NumSubs))
	}
	p.omit("leafnode", len(leafs)-maxAccounts)
}

func (h *Handler) gatewayz(p *Page) {
	doc := h.source.Monitor.Gatewayz(monitor.GatewayzOptions{})
	for _, remote := range slices.Sorted(maps.Keys(doc.Outbound)) {
		h.gateway(p, "gatewayz_outbound_gateway_", doc, remote, doc.Outbound[remote])
	}
	links := 0
	for _, remote := range slices.Sorted(maps.Keys(doc.Inbound)) {
		for _, g := range doc.Inbound[remote] {
			links++
			if links <= maxAccounts {
				h.gateway(p, "gatewayz_inbound_gateway_", doc, remote, g)
			}
		}
	}
	p.omit("gateway", links-maxAccounts)
}

func (h *Handler) gateway(p *Page, name string, doc *monitor.Gatewayz, remote string, g *monitor.RemoteGateway) {
	c := g.Connection
	labels := h.server().With("gateway_name", doc.Name, "remote_gateway_name", remote, "cid", strconv.FormatUint(c.CID, 10))
	name = p.core + name
	p.Gauge(name+"configured", "1 when the configuration names the other cluster.", labels, flag(g.Configured))
	name += "conn_"
	p.Gauge(name+"start_time_seconds", "When the connection was made.", labels, float64(c.Start.Unix()))
	p.Gauge(name+"last_activity_seconds", "When the last message was sent or received.", labels, float64(c.LastActivity.Unix()))
	p.Gauge(name+"uptime_seconds", "Seconds since the connection was made.", labels, doc.Now.Sub(c.Start).Seconds())
	p.Gauge(name+"idle_seconds", "Seconds since the last message.", labels, doc.Now.Sub(c.LastActivity).Seconds())
	p.Gauge(name+"rtt", "Round trip, in seconds.", labels, c.RTT.Seconds())
	p.Gauge(name+"pending_bytes", "Bytes that wait to be sent.", labels, float64(c.Pending))
	p.Gauge(name+"in_msgs", "Messages from the other cluster.", labels, float64(c.InMsgs))
	p.Gauge(name+"out_msgs", "Messages to the other cluster.", labels, float64(c.OutMsgs))
	p.Gauge(name+"in_bytes", "Bytes from the other cluster.", labels, float64(c.InBytes))
	p.Gauge(name+"out_bytes", "Bytes to the other cluster.", labels, float64(c.OutBytes))
	p.Gauge(name+"subscriptions", "Subscriptions of the other cluster.", labels, float64(c.NumSubs))
}
