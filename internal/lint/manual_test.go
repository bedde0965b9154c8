package lint

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Messages, the console, alerts, scripts and comments name pages by their paths, which no check of
// Markdown links sees.
func TestNamedPagesExist(t *testing.T) {
	source := regexp.MustCompile(`\.(go|js|html|ya?ml|json|sh|conf|service|tmpl)$`)
	page := regexp.MustCompile(`\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`)
	named := 0
	walkModules(t, true, func(name string) {
		if !source.MatchString(name) || strings.Contains(name, "node_modules") {
			return
		}
		for line := range strings.Lines(readText(t, name)) {
			if !strings.Contains(line, "docs/") {
				continue
			}
			for _, m := range page.FindAllStringSubmatch(line, -1) {
				named++
				text, err := os.ReadFile(filepath.Join(root, m[1]))
				if err != nil || m[2] != "" && !anchors(string(text))[m[2]] {
					t.Errorf("%s names %s, which does not exist", name, m[0])
				}
			}
		}
	})
	if named < 40 {
		t.Errorf("only %d names of pages found", named)
	}
}

// The index has every page, and each page of its path ends with a link to the next one.
func TestIndexAndPath(t *testing.T) {
	docs := filepath.Join(root, "docs")
	index := readText(t, filepath.Join(docs, "README.md"))
	walk(t, func(name string) {
		link := filepath.ToSlash(strings.TrimPrefix(name, docs+string(filepath.Separator)))
		if isPage(name) && filepath.Base(name) != "README.md" && !strings.Contains(index, "]("+link+")") {
			t.Errorf("the index lacks %s", link)
		}
	})
	path := regexp.MustCompile(`(?m)^\d+\. .*\((.*)\)$`).FindAllStringSubmatch(index, -1)
	if len(path) < 2 {
		t.Fatal("the index has no path")
	}
	for i, next := range path[1:] {
		if page := path[i][1]; !strings.HasSuffix(readText(t, filepath.Join(docs, page)), "]("+next[1]+")\n") {
			t.Errorf("%s does not end with a link to %s", page, next[1])
		}
	}
}
