package jobs

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"

	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/state/stream"
)

// These are the headers of a job.
const (
	headerID       = "Weir-Job-Id"
	headerAttempts = "Weir-Job-Attempts"
	headerPriority = "Weir-Job-Priority"
	headerTrack    = "Weir-Job-Track"
	headerGroup    = "Weir-Job-Group" // TENANT.GROUP
	headerMsgID    = "Nats-Msg-Id"
)

func headerOf(block []byte, name string) string {
	value, _ := wire.GetHeader(block, name)
	return string(value)
}

// StreamOf returns the stream of the declared queue with a name.
func StreamOf(name string) string { return api.QueueStreamPrefix + token(name) }

func token(text string) string { return api.JobToken(text) }

func isEscaped(text string) bool { return api.IsJobToken(text) }

func textOf(escaped string) string { return api.JobText(escaped) }

// split returns the tokens of a subject after a prefix. The last has all that remains.
func split(subject, prefix string) (tenant, kind, rest string) {
	rest, ok := strings.CutPrefix(subject, prefix)
	if !ok || !strings.HasPrefix(rest, ".") {
		return "", "", ""
	}
	tenant, rest, _ = strings.Cut(rest[1:], ".")
	kind, rest, _ = strings.Cut(rest, ".")
	return tenant, kind, rest
}

// ref names a job, and says where to look for it. Its texts are escaped. It has these forms:
//
//	TENANT.KIND.KEY      whichever job has the key
//	TENANT.KIND.KEY~ID   a job with a key
//	TENANT.KIND.~ID      a job whose subject ends with ~ID
//	TENANT.KIND.~ID~SEQ  a job that shares its subject; SEQ is 0 if it was added with a delay
type ref struct {
	tenant, kind, key, id string
	shared                bool
	seq                   uint64
}

func (r ref) String() string { return r.tenant + "." + r.kind + "." + r.key + r.suffix() }

func (r ref) suffix() string {
	switch {
	case r.shared:
		return "~" + r.id + "~" + strconv.FormatUint(r.seq, 10)
	case r.id != "":
		return "~" + r.id
	}
	return ""
}

// maxSubject bounds the subject of a job, and so its ref. It is well below the length of a line at
// which a server closes a connection.
const maxSubject = 2000

var refSyntax = regexp.MustCompile(`^([\w%-]*)\.([\w%-]*)\.([\w%-]*)(?:~([\w%-]*)(?:~(\d{1,15}))?)?$`)

// parseRef returns false for a text that names no job.
func parseRef(text string) (r ref, ok bool) {
	if len(text) > 2*maxSubject {
		return r, false
	}
	parts := refSyntax.FindStringSubmatch(text)
	if parts == nil {
		return r, false
	}
	r = ref{tenant: parts[1], kind: parts[2], key: parts[3], id: parts[4], shared: parts[5] != ""}
	r.seq, _ = strconv.ParseUint(parts[5], 10, 64) // 0 without that part
	return r, r.seq != 0 || (r.hasNames() && r.key+r.id != "")
}

// msgID returns the Nats-Msg-Id of a job whose id was chosen.
func (r ref) msgID() string { return r.tenant + "." + r.kind + "." + r.id }

func (r ref) hasNames() bool { return r.tenant != "" && r.kind != "" }

// refOf returns the ref of a job with a subject, which for a delayed job is its target.
func (n names) refOf(subject string, header []byte, seq uint64) ref {
	tenant, kind, last := split(subject, n.Layout.Jobs)
	ownID := headerOf(header, headerID)
	if !isEscaped(ownID) {
		ownID = ""
	}
	r := ref{tenant: tenant, kind: kind, id: ownID}
	if ownID == "" {
		r.id = token(cmp.Or(headerOf(header, headerMsgID), headerOf(header, stream.TenantIDHeader)))
	}
	afterMark, isMarked := strings.CutPrefix(last, "~")
	switch {
	case !isEscaped(tenant) || !isEscaped(kind):
		return ref{tenant: token(textOf(tenant)), kind: token(textOf(kind)), id: r.id, shared: true, seq: seq}
	case isMarked && r.id != "" && afterMark == r.id:
	case last != "" && isEscaped(last):
		r.key = last
	case last == "" && kind != "" && ownID != "":
		r.shared = true
	default:
		r.shared = true
		r.seq = seq
	}
	return r
}

// names reports whether r names the job that has another ref.
func (r ref) names(job ref) bool {
	if r.id == "" && !r.shared {
		job.id = ""
	}
	return r == job
}

// subject returns the subject of a job that is due.
func (r ref) subject(prefix string) string {
	switch {
	case r.shared:
		return prefix + "." + r.tenant + "." + r.kind
	case r.key != "":
		return prefix + "." + r.tenant + "." + r.kind + "." + r.key
	}
	return prefix + "." + r.tenant + "." + r.kind + ".~" + r.id
}

// laterSubject returns the subject of a job that is delayed. A subject holds one schedule.
func (r ref) laterSubject(prefix string) string {
	if r.shared {
		return r.subject(prefix) + "." + r.id
	}
	return r.subject(prefix)
}

// recordSubject returns the subject of a tracked job's record. It has a wildcard if r has no id.
func (r ref) recordSubject(prefix, which string) string {
	return prefix + "." + r.tenant + "." + r.kind + ".~" + r.key + "." + cmp.Or(r.suffix(), "*") + "." + which
}

// wanted selects the job of a request, by its ref, its sequence in the queue, or both.
type wanted struct {
	Ref string
	Seq uint64
	// OrLater also selects the job if it has a higher sequence by now.
	OrLater bool
	// IsDue saves the look among the parents that wait.
	IsDue bool

	ref ref
}

// parse reports whether any job can be the wanted one.
func (w *wanted) parse() (ok bool) {
	if w.Ref == "" {
		return w.Seq != 0
	}
	w.ref, ok = parseRef(w.Ref)
	return ok
}

// exactSeq returns the only sequence that the job can have, or 0.
func (w *wanted) exactSeq() uint64 {
	if w.ref.seq != 0 || (w.OrLater && w.Ref != "") {
		return w.ref.seq
	}
	return w.Seq
}

func (w *wanted) is(job ref, seq uint64) bool {
	hasSeq := w.Seq == 0 || seq == w.Seq || (w.OrLater && w.Ref != "" && seq > w.Seq)
	return hasSeq && (w.Ref == "" || w.ref.names(job))
}

// namesOnlyKey reports whether a ref names whichever job has a key.
func namesOnlyKey(text string) bool { return text != "" && !strings.Contains(text, "~") }
