package main

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// manualPages are the files of the manual for users. The other pages of docs/developers describe
// the source, which is not installed.
var manualPages = []string{
	"README.md", "SECURITY.md", "docs/*.*", "docs/reference/*", "docs/console/*", "docs/examples/*.*",
	"docs/examples/outbox/main.*", "docs/examples/outbox/outbox.*", "docs/examples/trace/main.*",
	"docs/developers/acks.md", "docs/developers/differences.md", "docs/developers/measurements.md",
	"docs/developers/error-codes.md", "docs/developers/*requests.md", "docs/developers/rare-cases/*",
}

const architecture = "docs/ARCHITECTURE.md" // a page for developers, which is not installed

// manual returns the pages for users with their pictures and scripts.
func (r *release) manual() (list []file, _ error) {
	installed := map[string]bool{"CHANGELOG.md": true}
	for _, pattern := range manualPages {
		found, err := filepath.Glob(filepath.Join(r.root, filepath.FromSlash(pattern)))
		if err != nil {
			return nil, err
		}
		for _, source := range found {
			name, err := filepath.Rel(r.root, source)
			if err != nil {
				return nil, err
			}
			if name = filepath.ToSlash(name); name == architecture {
				continue
			}
			content, err := os.ReadFile(source)
			if err != nil {
				return nil, err
			}
			page := documentation(name, content)
			if path.Ext(name) == ".sh" {
				page.mode = 0o755
			}
			installed[name] = true
			list = append(list, page)
		}
	}
	for i, f := range list {
		if path.Ext(f.archive) == ".md" {
			list[i].content = []byte(withoutDeadLinks(f.archive, installedPage.Replace(string(f.content)), installed))
		}
	}
	return list, nil
}

// installedPage leaves out how to build and test Weir, as readers of installed pages have the
// program.
var installedPage = strings.NewReplacer(
	"You need Go 1.27 and a clone. Start", "Start",
	" On two cores, the\nfirst build takes about two minutes:", "",
	"go run ./cmd/weir dev\n", "weir dev\n",
	"On two cores, the tests take about six minutes with their first build, and under four after that.\n"+
		"`-short` makes them quicker, and `TEST_ROUNDS=1` in the environment adds the slowest ones:\n\n"+
		"    go test ./...\n\n", "",
	"    go run -C packaging .\n    sudo apt install ./dist/weir_*.deb\n", "",
)

// pageLink is a link to another file of the repository: its text and the file.
var pageLink = regexp.MustCompile(`\[([^\]]*)\]\(([^():#]+)(?:#[^()]*)?\)`)

// withoutDeadLinks turns links to files that are not installed into plain text. It leaves out rows
// of tables that have no other links.
func withoutDeadLinks(page, text string, installed map[string]bool) string {
	isDead := func(link string) bool {
		return !installed[path.Join(path.Dir(page), pageLink.FindStringSubmatch(link)[2])]
	}
	var out strings.Builder
	for line := range strings.Lines(text) {
		dead, links := 0, pageLink.FindAllString(line, -1)
		for _, link := range links {
			if isDead(link) {
				dead++
				line = strings.Replace(line, link, pageLink.FindStringSubmatch(link)[1], 1)
			}
		}
		if dead == 0 || dead < len(links) || !strings.HasPrefix(line, "|") {
			out.WriteString(line)
		}
	}
	return out.String()
}
