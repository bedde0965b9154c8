package config

import (
	"slices"
	"strings"
	"time"

	"weir/internal/config/syntax"
	"weir/internal/protocol/subject"
)

// Export is a subject that an account offers to others.
type Export struct {
	// Service means that other accounts may send requests to the subject. Otherwise the export is a
	// stream, whose messages other accounts may receive.
	Service bool
	Subject string
	// Accounts lists the accounts that may import the subject. An empty list allows all.
	Accounts []string
	// TokenPosition is the position, counted from 1, of a token that must be the name of the
	// importing account; 0 means none.
	TokenPosition int `key:"account_token_position" read:"count"`
	// TokenRequired means that only Activated imports count. It exists only in operator mode.
	TokenRequired bool
	// Response is how a service answers a request. Threshold is how long each answer may take,
	// counted from the request or the previous answer.
	Response  Response
	Threshold time.Duration `read:"threshold"`
	// Latency is nil when a service is not measured.
	Latency *Latency
	// AllowTrace lets the traces of requests follow them into this account.
	AllowTrace bool

	pos Pos
}

// Response is how many answers a service gives to a request.
type Response string

// With StreamResponse and ChunkedResponse a service sends several answers. An empty message ends
// them.
const (
	SingleResponse  Response = "single"
	StreamResponse  Response = "stream"
	ChunkedResponse Response = "chunked"
)

// DefaultThreshold is how long answers of a service may take.
const DefaultThreshold = 2 * time.Minute

// Import makes an export of another account usable in this one.
type Import struct {
	Service bool // as in Export
	// Account is the exporting account, Subject is the subject in that account, and To is the
	// subject in the importing account. Either subject may name the wildcards of the other, as $1.
	Account string
	Subject string
	To      string
	// Share sends the client's identity to the service, and not only the name of its account.
	Share bool
	// AllowTrace lets the traces of a stream's messages follow them into this account.
	AllowTrace bool
	// Activated means that the exporting account allowed the import by a token.
	Activated bool

	pos Pos
}

// Mapping pairs the exporter's subjects with the importer's. Either side may name the wildcards of
// the other. A stream with a literal subject in the exporter may have unpaired wildcards in the
// importer.
func (i *Import) Mapping() (*subject.Mapping, error) {
	m, err := subject.NewMapping(i.Subject, i.To)
	if err == nil {
		return m, nil
	}
	if m, other := subject.NewMapping(i.To, i.Subject); other == nil {
		return m.Inverse(), nil
	}
	if m, other := subject.NewGathering(i.Subject, i.To); other == nil && !i.Service {
		return m, nil
	}
	return nil, err
}

// allows reports whether an account may import a subject by the export.
func (e *Export) allows(account, subj string) bool {
	if !subject.Subset(subj, e.Subject) || len(e.Accounts) > 0 && !slices.Contains(e.Accounts, account) {
		return false
	}
	return e.TokenPosition == 0 || subject.Tokens(subj)[e.TokenPosition-1] == account
}

// isPrivate reports whether only some accounts may import it.
func (e *Export) isPrivate() bool {
	return len(e.Accounts) > 0 || e.TokenPosition > 0 || e.TokenRequired
}

func exportSchema() schema[Export] {
	readSubject := func(d *decoder, f *field) (string, bool) {
		s, ok := readString(d, f)
		if ok = ok && d.expand(f.Value.Pos, "", &s); ok && !subject.Valid(s) {
			d.fault(f, "has the invalid subject %q", s)
			return "", false
		}
		d.warnOfFunction(f, s)
		return s, ok
	}
	offer := func(service bool) handler[Export] {
		return func(d *decoder, f *field, e *Export) {
			if s, ok := readSubject(d, f); ok {
				e.Service, e.Subject = service, s
			}
		}
	}
	return schemaOf(blockExports, map[string]handler[Export]{"stream": offer(false), "service": offer(true)})
}

func readResponse(d *decoder, f *field) (Response, bool) {
	switch strings.ToLower(f.Value.Text) {
	case "singleton":
		return SingleResponse, true
	case "chunk":
		return ChunkedResponse, true
	}
	return keyword(SingleResponse, StreamResponse, ChunkedResponse)(d, f)
}

var readThreshold = checked(readDuration, func(t time.Duration) bool { return t > 0 }, "must be above 0, which %s is not")

func decodeExports(d *decoder, f *field, a *Account) {
	a.Exports = nil
	readBlocks(d, f, func(v *value) {
		e := Export{pos: v.Pos}
		before := len(d.faults)
		exportSchema().decode(d, v.Fields, &e)
		if len(d.faults) == before && d.fitsExport(v, &e) {
			a.Exports = append(a.Exports, e)
		}
	})
}

// fitsExport completes an export, or reports contradictions in it.
func (d *decoder) fitsExport(v *value, e *Export) bool {
	has := func(key string) bool { return hasKey(v, blockExports, key) }
	before := len(d.faults)
	if has("stream") == has("service") {
		d.faults.Addf(v.Pos, "an export needs either a stream or a service")
		return false
	}
	if !e.Service && (has("response") || has("threshold")) {
		d.faults.Addf(v.Pos, "stream %q: response and threshold are of services", e.Subject)
	}
	if !e.Service && has("allow_trace") {
		d.faults.Addf(v.Pos, "stream %q: allow_trace is of services, and of streams where they are imported", e.Subject)
	}
	if at := e.TokenPosition; at > 0 {
		if tokens := subject.Tokens(e.Subject); at > len(tokens) || tokens[at-1] != "*" {
			d.faults.Addf(v.Pos, "export %q: account_token_position %d is not the place of a '*'", e.Subject, at)
		}
	}
	if e.Service && e.Response == "" {
		e.Response = SingleResponse
	}
	if e.Service && e.Threshold == 0 {
		e.Threshold = DefaultThreshold
	}
	d.checkLatency(v, e)
	return len(d.faults) == before
}

// importFields is an import as it stands in the text.
type importFields struct {
	Import `key:"/"`
	Prefix string
}

func importSchema() schema[importFields] {
	return schemaOf(blockImports, map[string]handler[importFields]{
		"stream":  decodeImported,
		"service": decodeImported,
	})
}

// decodeImported reads which subject of which account is imported.
func decodeImported(d *decoder, f *field, i *importFields) {
	if !d.is(f, syntax.KindBlock) {
		return
	}
	for _, part := range f.Value.Fields.Fields {
		switch strings.ToLower(part.Key) {
		case "account":
			i.Account, _ = readString(d, part)
		case "subject":
			i.Subject, _ = readString(d, part)
		default:
			if !part.Used {
				d.faults.Addf(part.Pos, "unknown key %q in %q", part.Key, f.Key)
			}
		}
	}
	if i.Account == "" || i.Subject == "" {
		d.fault(f, "needs an account and a subject")
	}
}

func decodeImports(d *decoder, f *field, a *Account) {
	a.Imports = nil
	readBlocks(d, f, func(v *value) {
		i := importFields{Import: Import{pos: v.Pos}}
		before := len(d.faults)
		importSchema().decode(d, v.Fields, &i)
		if len(d.faults) == before && d.fitsImport(v, &i) {
			a.Imports = append(a.Imports, i.Import)
		}
	})
}

// fitsImport completes an import, or reports contradictions in it.
func (d *decoder) fitsImport(v *value, i *importFields) bool {
	has := func(key string) bool { return hasKey(v, blockImports, key) }
	if has("stream") == has("service") {
		d.faults.Addf(v.Pos, "an import needs either a stream or a service")
		return false
	}
	if !d.expand(v.Pos, i.Account, &i.Subject, &i.To, &i.Prefix) {
		return false
	}
	i.Service = has("service")
	switch {
	case i.Service && has("allow_trace"):
		d.faults.Addf(v.Pos, "service %q: allow_trace is of streams, and of services where they are exported", i.Subject)
		return false
	case i.Prefix != "" && i.Service:
		d.faults.Addf(v.Pos, "service %q: prefix is of streams; a service has to", i.Subject)
		return false
	case i.Prefix != "" && i.To != "":
		d.faults.Addf(v.Pos, "stream %q has both prefix and to", i.Subject)
		return false
	case i.Prefix != "":
		prefix := strings.TrimSuffix(i.Prefix, ".")
		if !subject.ValidLiteral(prefix) {
			d.faults.Addf(v.Pos, "stream %q has the invalid prefix %q", i.Subject, i.Prefix)
			return false
		}
		i.To = prefix + "." + i.Subject
	case i.To == "":
		i.To = i.Subject
	}
	if _, err := i.Mapping(); err != nil {
		d.faults.Addf(v.Pos, "import of %q to %q: %v", i.Subject, i.To, err)
		return false
	}
	return true
}

// hasKey reports whether a block has a key, by any of its names.
func hasKey(v *value, block, key string) bool {
	return slices.ContainsFunc(v.Fields.Fields, func(f *field) bool {
		return canonicalNames[block][strings.ToLower(f.Key)] == key
	})
}
