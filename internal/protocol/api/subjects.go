package api

import (
	"slices"
	"strings"
)

// Prefixes of the subjects that clients send to JetStream.
const (
	Prefix        = "$JS.API."                    // requests
	NextPrefix    = Prefix + "CONSUMER.MSG.NEXT." // pulls, which are among them
	AckPrefix     = "$JS.ACK."
	FlowPrefix    = "$JS.FC."               // answers to flow control
	RestorePrefix = "$JS.SNAPSHOT.RESTORE." // the chunks of a restore
)

// EventPrefix is the prefix of JetStream's advisories and metrics.
const EventPrefix = "$JS.EVENT."

// StreamIdentityHeader carries the identity of a stream. In a request it is the identity that the
// client knows, and in a reply it is the stream's current identity. Mirrors and sources recognise
// by it that their origin was deleted and created again.
const StreamIdentityHeader = "Nats-Stream-Identity"

// DomainPrefix returns the replacement for Prefix in the subjects of clients that name the domain.
func DomainPrefix(domain string) string { return "$JS." + domain + ".API." }

// Families are the first tokens of requests after the prefix.
func Families() []string {
	return []string{"INFO", "STREAM", "CONSUMER", "DIRECT", "META", "SERVER", "ACCOUNT", "BACKUPS", "JOB"}
}

// CutPrefix returns the subject of a request without its prefix, which may name any domain. It
// reports false for other subjects.
func CutPrefix(subj string) (request string, ok bool) {
	if request, ok = strings.CutPrefix(subj, Prefix); ok {
		return request, true
	}
	rest, isJetStream := strings.CutPrefix(subj, "$JS.")
	_, rest, _ = strings.Cut(rest, ".")
	if request, ok = strings.CutPrefix(rest, "API."); !ok || !isJetStream {
		return "", false
	}
	family, _, _ := strings.Cut(request, ".")
	return request, slices.Contains(Families(), family)
}

// jobVerbs has the requests about jobs, by role.
var jobVerbs = map[string][]string{
	"USE":   {"ADD", "REPEAT", "FLOW", "CHILDREN", "DEAD", "HANDLED", "OPEN", "END", "PROGRESS", "ALIVE"},
	"READ":  {"GET", "WAIT", "COUNT", "LIST"},
	"ADMIN": {"DECLARE", "CANCEL", "REMOVE", "RETRY", "CLEAR", "PAUSE"},
}

// CutOtherPrefix is CutPrefix for a prefix that an import may have given: one that ends with the
// token API, or any before a request about jobs.
func CutOtherPrefix(subj string) (request string, ok bool) {
	if !strings.Contains(subj, ".API.") && !strings.Contains(subj, ".JOB.") {
		return "", false
	}
	for _, rest, more := strings.Cut(subj, "."); more; _, rest, more = strings.Cut(rest, ".") {
		first, after, _ := strings.Cut(rest, ".")
		second, third, _ := strings.Cut(after, ".")
		third, _, _ = strings.Cut(third, ".")
		switch {
		case first == "API" && slices.Contains(Families(), second):
			return after, true
		case first == "JOB" && slices.Contains(jobVerbs[second], third):
			return rest, true
		}
	}
	return "", false
}

// RequestSubjects returns patterns for all subjects that clients send to JetStream. Subjects that
// name the domain are matched by family, because applications use the rest of that prefix, as in
// $JS.<domain>.API.$KV.>
func RequestSubjects(domain string) []string {
	subjects := []string{Prefix + ">", AckPrefix + ">", FlowPrefix + ">"}
	if domain != "" {
		for _, family := range Families() {
			subjects = append(subjects, DomainPrefix(domain)+family, DomainPrefix(domain)+family+".>")
		}
	}
	return subjects
}

// LinkSubjects returns patterns for the requests that a server accepts over a leaf node connection.
// Requests without a domain are sent only by servers that are configured to use this server's
// JetStream as their own. Acks and flow control replies are not included: they come from wherever a
// consumer delivers to.
func LinkSubjects(domain string) []string {
	subjects := []string{Prefix + ">"}
	if domain != "" {
		subjects = append(subjects, DomainSubjects(domain)...)
	}
	return subjects
}

// DomainSubjects match the requests that name a domain.
func DomainSubjects(domain string) []string {
	subjects := []string{DomainPrefix(domain) + "INFO"}
	for _, family := range Families()[1:] {
		subjects = append(subjects, DomainPrefix(domain)+family+".>")
	}
	return subjects
}

// DomainLink is a leaf node connection as JetStream sees it. The connection joins two accounts, but
// each side keeps its own JetStream. So requests that name no domain, and messages to key-value and
// object stores, stay on the side where they were published.
type DomainLink struct {
	// System means that the link joins the system accounts.
	System bool
	// Here and There are the domains of the two servers. A domain is empty for a server without a
	// domain or without JetStream.
	Here, There string
	// UsesThere means that the account has no JetStream here, and uses the JetStream of the other
	// side (default_js_domain).
	UsesThere bool
	// SharesHere means that the account has JetStream here, and lets the other side use it without
	// naming a domain (default_js_domain with an empty name).
	SharesHere bool
}

// NotSent are patterns of subjects that are not sent to the other side, whatever it has subscribed
// to.
func (l *DomainLink) NotSent() []string {
	var list []string
	if !l.UsesThere {
		list = l.unprefixed()
	}
	return l.addDomain(list, l.Here, l.There)
}

// NotAsked are patterns of subjects that the other side does not send. Interest in
// them is not announced to it: nats-server closes a connection that asks for forbidden subjects.
func (l *DomainLink) NotAsked() []string {
	var list []string
	if !l.SharesHere {
		list = l.unprefixed()
	}
	return l.addDomain(list, l.There, l.Here)
}

// unprefixed returns patterns for the JetStream subjects that name no domain.
func (l *DomainLink) unprefixed() []string {
	list := []string{Prefix + ">", "$KV.>", "$OBJ.>"}
	if l.System { // the internal JetStream traffic of a nats-server cluster
		list = append(list, "$JSC.>", "$NRG.>")
	}
	return list
}

// addDomain adds the pattern for requests that name the domain own. The side with that domain does
// not send such requests, because it answers them itself.
func (l *DomainLink) addDomain(list []string, own, other string) []string {
	if own == "" || own == other {
		return list
	}
	return append(list, DomainPrefix(own)+">")
}
