package lint

import (
	"go/ast"
	"go/constant"
	"go/token"
	"math"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// limitConstants names, for each row of limits.md that has a number, the constants that the
// row shows. Constants that must be equal are joined by "=". A field of config.Default counts as a
// constant.
var limitConstants = map[string]string{
	"clients":                                      "config.MaxConnections",
	"replicated streams":                           "jsapi.defaultMaxReplicated",
	"unstored messages at full speed":              "ingest.crowdedOfAll",
	"open atomic batches":                          "ingest.defaultAtomicOfAll",
	"data of open atomic batches":                  "ingest.maxStagedBytes",
	"open fast batches":                            "ingest.defaultFastOfAll",
	"waiting API requests that change something":   "jsapi.defaultBacklog",
	"waiting API requests that read":               "jsapi.defaultBacklog",
	"waiting API requests that need other servers": "jsapi.waitBacklog",
	"data of waiting API requests":                 "jsapi.maxQueued",
	"wait of a scan":                               "jsapi.maxScanWait",
	"backups that are being sent":                  "jsapi.maxSnapshots",
	"monitoring documents of one kind at a time":   "monitor.maxDocuments",
	"wait of a monitoring request":                 "monitor.maxDocumentWait",
	"open batches":                                 "ingest.reserveDivisor",
	"requests in each API queue":                   "fair.accountReserve",

	"message with its headers":       "config.MaxPayload",
	"largest `max_payload`":          "config.maxPayload",
	"protocol line":                  "wire.defaultMaxControlLine",
	"data that waits for one client": "config.MaxPending",

	"replicas":                        "stream.MaxReplicas",
	"name":                            "stream.MaxNameLen=consumer.MaxNameLen",
	"description":                     "stream.MaxDescriptionLen=consumer.MaxDescriptionLen",
	"metadata":                        "stream.MaxMetadataLen=consumer.MaxMetadataLen",
	"subject in a configuration":      "jsapi.maxConfigText",
	"subject of a stored message":     "stream.MaxSubjectLen",
	"headers of a stored message":     "stream.MaxHeaderSize",
	"unstored messages of a stream":   "ingest.defaultBacklogBytes",
	"open atomic batches of a stream": "ingest.defaultAtomicOfStream",
	"open fast batches of a stream":   "ingest.defaultFastOfStream",
	"messages of an atomic batch":     "ingest.defaultAtomicMessages",
	"data of an atomic batch":         "ingest.maxAtomicBytes",
	"idle time of a batch":            "ingest.defaultBatchTimeout",

	"attempts in a backup": "replica.maxArchivedAttempts",
	"jobs that wait for a retry or a dead letter, with `weir.retry_after`":              "consumer.MaxRetries",
	"waiting pulls of a consumer with an option for jobs and the default `max_waiting`": "runner.mostWaitingForJobs",
	"tenants with a backlog, once for each of their priorities":                         "runner.maxBacklogs",
	"tenants with a backlog, pending jobs or a used rate":                               "runner.maxTenants",
	"priorities": "consumer.maxPriorities",
	"different priorities in a consumer's life":        "consumer.maxClasses",
	"times in `weir.retry_after`":                      "consumer.maxRetryTimes",
	"time of a retry, or after a disconnect":           "consumer.maxRetryTime",
	"`weir.worker_in_flight`, `weir.tenant_in_flight`": "consumer.maxInFlight",
	"number in a rate":                                 "consumer.maxRate",
	"attempts in a dead letter":                        "consumer.maxAttempts",

	"messages in a list of pending ones":       "replica.maxPendingPage",
	"subjects in a stream info":                "jsapi.maxSubjects jsapi.maxSubjectBytes",
	"deleted messages in a stream info":        "jsapi.maxDeleted",
	"label of a metric":                        "metrics.maxLabel",
	"text of a problem":                        "problems.maxText",
	"subjects of a direct get":                 "jsapi.maxMultiLast",
	"data of a direct get without `max_bytes`": "jsapi.maxBatchBytes",

	"stream state in a backup, without deleted messages": "backup.maxState",
	"consumer in a backup":                               "backup.maxDocument",
	"nesting in a configuration":                         "syntax.maxDepth",
	"includes of a configuration":                        "syntax.maxIncludes",
}

// The page of limits shows the numbers of the code.
func TestPageOfLimits(t *testing.T) {
	constants, seen := constantsOf(t), map[string]bool{}
	_, tables, _ := strings.Cut(readText(t, filepath.Join(root, "docs", "reference", "limits.md")), "## Shared by all accounts")
	for line := range strings.Lines(tables) {
		cells := strings.Split(line, "|")
		if len(cells) < 4 {
			continue
		}
		row, shown := strings.TrimSpace(cells[1]), quantities(cells[2])
		seen[row] = true
		names := strings.Fields(limitConstants[row])
		if len(names) != len(shown) {
			t.Errorf("%q shows %d numbers, and is checked against %d constants", row, len(shown), len(names))
			continue
		}
		for i := range names {
			for name := range strings.SplitSeq(names[i], "=") {
				pkg, _, _ := strings.Cut(name, ".")
				if got, ok := constant.Int64Val(evaluate(constants[name], pkg, constants)); !ok || got != shown[i] {
					t.Errorf("%q shows %d, and %s is %d", row, shown[i], name, got)
				}
			}
		}
	}
	for row := range limitConstants {
		if !seen[row] {
			t.Errorf("the page lacks the row %q", row)
		}
	}
}

var quantity = regexp.MustCompile(`(\d[\d,]*)( KiB| MiB| s\b| days)?`)

// quantities returns the numbers in a text, in bytes or nanoseconds if they have a unit.
func quantities(text string) (list []int64) {
	units := map[string]int64{"": 1, " KiB": 1 << 10, " MiB": 1 << 20, " s": int64(time.Second), " days": int64(24 * time.Hour)}
	for _, m := range quantity.FindAllStringSubmatch(text, -1) {
		n, _ := strconv.ParseInt(strings.ReplaceAll(m[1], ",", ""), 10, 64)
		list = append(list, n*units[m[2]])
	}
	return list
}

// constantsOf returns the expressions of all constants by package and name, and those of the fields
// that config.Default sets.
func constantsOf(t *testing.T) map[string]ast.Expr {
	found := map[string]ast.Expr{}
	for _, f := range sources(t) {
		if f.test {
			continue
		}
		pkg := path.Base(f.dir) + "."
		for _, d := range f.tree.Decls {
			declares, _ := d.(*ast.GenDecl)
			function, _ := d.(*ast.FuncDecl)
			if (declares == nil || declares.Tok != token.CONST) && (function == nil || pkg+function.Name.Name != "config.Default") {
				continue
			}
			for n := range ast.Preorder(d) {
				switch n := n.(type) {
				case *ast.ValueSpec:
					for i, value := range n.Values {
						found[pkg+n.Names[i].Name] = value
					}
				case *ast.KeyValueExpr:
					if key, ok := n.Key.(*ast.Ident); ok {
						found[pkg+key.Name] = n.Value
					}
				}
			}
		}
	}
	return found
}

// evaluate returns the value of a simple constant expression of a package. The value of any other
// is unknown.
func evaluate(e ast.Expr, pkg string, constants map[string]ast.Expr) constant.Value {
	switch e := e.(type) {
	case *ast.Ident:
		return evaluate(constants[pkg+"."+e.Name], pkg, constants)
	case *ast.BasicLit:
		return constant.MakeFromLiteral(e.Value, e.Kind, 0)
	case *ast.SelectorExpr:
		if n, known := map[string]int64{"Second": int64(time.Second), "Hour": int64(time.Hour), "MaxUint16": math.MaxUint16}[e.Sel.Name]; known {
			return constant.MakeInt64(n)
		}
	case *ast.BinaryExpr:
		x, y := evaluate(e.X, pkg, constants), evaluate(e.Y, pkg, constants)
		if bits, ok := constant.Uint64Val(y); ok && e.Op == token.SHL {
			return constant.Shift(x, e.Op, uint(bits))
		} else if slices.Contains([]token.Token{token.ADD, token.SUB, token.MUL}, e.Op) {
			return constant.BinaryOp(x, e.Op, y)
		}
	}
	return constant.MakeUnknown()
}
