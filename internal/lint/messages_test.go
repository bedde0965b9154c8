package lint

import (
	"go/ast"
	"go/token"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"
)

var (
	// quotedLine is a log line or an error of the program in an example.
	quotedLine = regexp.MustCompile(`^(?:\[(?:ERR|WRN|INF)\]|weir:) (.*)`)
	// lineTable matches the head of a table whose first column quotes log lines. lineCell finds the
	// quotes.
	lineTable = regexp.MustCompile(`^\| (?:line|line contains|log line contains|.error. contains) \|`)
	lineCell  = regexp.MustCompile("`([^`]+)`")
	// ofExample matches the parts of a quoted line that vary, and the places where a message is
	// joined from several strings.
	ofExample = regexp.MustCompile(`"[^"]*"|…|\([^)]*\)|\b[A-Za-z]* > [A-Z]*\b|\S*[0-9/]\S*|%\S+| [A-Z]\b|\b(?:cluster west|explicit|Encrypting|[MG]iB|for|its)\b|[:;,.] `)
)

// ofOthers matches texts that come from the operating system, from Go, or from faulty
// configurations.
var ofOthers = regexp.MustCompile(`connection refused|^timeout|^certificate|permission denied|no space left|no such host|client didn't|^bad\.conf`)

// textsOf returns all string literals of the program, one on each line.
func textsOf(t *testing.T) string {
	t.Helper()
	var texts strings.Builder
	for _, f := range sources(t) {
		if f.test {
			continue
		}
		ast.Inspect(f.tree, func(n ast.Node) bool {
			if l, ok := n.(*ast.BasicLit); ok && l.Kind == token.STRING {
				text, err := strconv.Unquote(l.Value)
				if err != nil {
					t.Fatal(err)
				}
				texts.WriteString(text + "\n")
			}
			return true
		})
	}
	return texts.String()
}

// isPage reports whether a file is a page for users.
func isPage(name string) bool {
	dir, err := filepath.Rel(root, filepath.Dir(name))
	if err != nil || filepath.Ext(name) != ".md" {
		return false
	}
	switch filepath.ToSlash(dir) {
	case ".":
		return filepath.Base(name) == "README.md"
	case "docs", "docs/reference":
		return filepath.Base(name) != "ARCHITECTURE.md"
	case "docs/developers":
		return strings.HasSuffix(name, "requests.md")
	case "docs/developers/rare-cases":
		return true
	}
	return false
}

// People search for the lines that they see, so each line that the manual quotes must exist in the
// source.
func TestManualQuotesRealMessages(t *testing.T) {
	source, quotes := textsOf(t), 0
	check := func(page, line string) {
		quotes++
		for _, part := range ofExample.Split(line, -1) {
			if part = strings.Trim(part, " :;,."); len(part) > 9 && !ofOthers.MatchString(line) && !strings.Contains(source, part) {
				t.Errorf("%s quotes %q, but no message has %q", page, line, part)
			}
		}
	}
	walk(t, func(name string) {
		if !isPage(name) {
			return
		}
		ofLines := false
		for line := range strings.Lines(readText(t, name)) {
			if m := quotedLine.FindStringSubmatch(line); m != nil {
				check(name, strings.TrimSpace(m[1]))
			}
			ofLines = lineTable.MatchString(line) || ofLines && strings.HasPrefix(line, "|")
			if ofLines {
				first, _, _ := strings.Cut(line[1:], "|")
				for _, m := range lineCell.FindAllStringSubmatch(first, -1) {
					if m[1] != "error" {
						check(name, m[1])
					}
				}
			}
		}
	})
	if quotes < 50 {
		t.Errorf("only %d quotes found", quotes)
	}
}

// optionName is an option, a field or a metric in the text of a page.
var optionName = regexp.MustCompile("`([a-z]+(?:_[a-z0-9]+)+)`")

// Names that the manual has for options, fields and metrics exist.
func TestManualNamesWhatExists(t *testing.T) {
	source, names := textsOf(t)+readText(t, filepath.Join(root, "internal/config/options.csv")), 0
	walk(t, func(name string) {
		if !isPage(name) {
			return
		}
		for _, m := range optionName.FindAllStringSubmatch(readText(t, name), -1) {
			names++
			if !strings.Contains(source, m[1]) && !notInSource.MatchString(m[1]) {
				t.Errorf("%s: there is no %s", name, m[1])
			}
		}
	})
	if names < 300 {
		t.Errorf("only %d names found", names)
	}
}

// notInSource matches the metrics whose names are assembled at run time, and a field of tokens that
// a library reads.
var notInSource = regexp.MustCompile(`^(gnatsd|jetstream|nats)_|^strict_signing_key_usage$`)

// pageWidth is the longest line of a page in characters. Tables, links and examples may be wider.
const pageWidth = 100

func TestPagesAreWrapped(t *testing.T) {
	walk(t, func(name string) {
		if !isPage(name) && !isDesignPage(name) {
			return
		}
		example := false
		for line := range strings.Lines(readText(t, name)) {
			line = strings.TrimRight(line, "\n")
			if strings.HasPrefix(strings.TrimSpace(line), "```") {
				example = !example
			}
			free := example || strings.HasPrefix(strings.TrimSpace(line), "|") || strings.HasPrefix(line, "    ") || strings.Contains(line, "](")
			if !free && utf8.RuneCountInString(line) > pageWidth {
				t.Errorf("%s: more than %d characters: %s", name, pageWidth, line)
			}
		}
	})
}
