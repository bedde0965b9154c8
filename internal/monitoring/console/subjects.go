package console

import (
	"slices"
	"strings"

	"weir/internal/protocol/subject"
)

// userInfo is the request for the client's own user.
const userInfo = "$SYS.REQ.USER.INFO"

// apiPrefix is the prefix of JetStream's API. For a domain it is $JS.<domain>.API.
const apiPrefix = "$JS.API."

// readable are the requests that the page may make: none of them changes anything. The server
// decides which of them the user may make.
var readable = []string{
	userInfo,
	"$SYS.REQ.SERVER.PING.VARZ",
	"$SYS.REQ.SERVER.PING.STATSZ",
	"$SYS.REQ.SERVER.PING.CONNZ",
	"$SYS.REQ.SERVER.PING.ROUTEZ",
	"$SYS.REQ.SERVER.PING.RAFTZ",
	"$SYS.REQ.SERVER.PING.JSZ",
	"$SYS.REQ.SERVER.PING.HEALTHZ",
	"$SYS.REQ.SERVER.*.STATUSZ",
	"$SYS.REQ.SERVER.PING.STREAMZ",
	"$SYS.REQ.SERVER.PING.CONSUMERZ",
	"$SYS.REQ.SERVER.PING.HISTORYZ",
	"$SYS.REQ.SERVER.PING.TRENDZ",
	"$SYS.REQ.SERVER.PING.EVENTZ",
	"$SYS.REQ.ACCOUNT.PING.STATUSZ",
	"$SYS.REQ.ACCOUNT.PING.STREAMZ",
	"$SYS.REQ.ACCOUNT.PING.CONSUMERZ",
	"$SYS.REQ.ACCOUNT.PING.TRENDZ",
	"$SYS.REQ.ACCOUNT.PING.EVENTZ",
	"$SYS.REQ.ACCOUNT.PING.CONNZ",
	"$SYS.REQ.ACCOUNT.PING.STATZ",
}

// readableAPI are requests to JetStream, below $JS.API or the prefix of a domain.
var readableAPI = []string{
	"INFO",
	"STREAM.LIST",
	"STREAM.NAMES",
	"STREAM.INFO.*",
	"STREAM.MSG.GET.*",
	"DIRECT.GET.*",
	"CONSUMER.LIST.*",
	"CONSUMER.INFO.*.*",
	"CONSUMER.PENDING.*.*",
	"JOB.READ.COUNT.*.*",
	"JOB.READ.GET.*.*",
	"JOB.READ.LIST.*.*",
}

// mayRead reports whether a subject is listed as a request that changes nothing.
func mayRead(to string) bool { return isListed(to, readable, readableAPI) }

// isListed reports whether a subject matches one of two lists. whole has full subjects, and api has
// the subjects below the prefix of JetStream's API.
func isListed(to string, whole, api []string) bool {
	if !subject.ValidLiteral(to) {
		return false
	}
	if request, ok := apiRequest(to); ok {
		to, whole = request, api
	}
	return slices.ContainsFunc(whole, func(pattern string) bool { return subject.Match(to, pattern) })
}

// apiRequest returns the part of a subject that follows $JS.API or $JS.<domain>.API.
func apiRequest(to string) (string, bool) {
	rest, ok := strings.CutPrefix(to, "$JS.")
	if !ok {
		return "", false
	}
	if request, ok := strings.CutPrefix(rest, "API."); ok {
		return request, true
	}
	_, rest, _ = strings.Cut(rest, ".")
	return strings.CutPrefix(rest, "API.")
}
