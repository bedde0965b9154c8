package lint

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weir/internal/base"
)

// Pages have commands that work as printed, so they name the version that is built.
func TestPagesNameTheVersion(t *testing.T) {
	for page, text := range map[string]string{
		"CHANGELOG.md":         "## " + base.Version,
		"docs/installation.md": "weir:" + base.Version,
		"docs/kubernetes.md":   "tag: " + base.Version,
	} {
		if !strings.Contains(readText(t, filepath.Join(root, filepath.FromSlash(page))), text) {
			t.Errorf("%s lacks %q", page, text)
		}
	}
}

// A guide describes this release. What differs in earlier ones belongs on the page about upgrades.
func TestGuidesNameNoEarlierRelease(t *testing.T) {
	release := regexp.MustCompile(`\s(0\.\d+\.0)(?:[\s,;:]|\.\s)`)
	walk(t, func(name string) {
		if !isPage(name) || filepath.Base(name) == "upgrading.md" {
			return
		}
		for _, m := range release.FindAllStringSubmatch(readText(t, name), -1) {
			if m[1] != base.Version {
				t.Errorf("%s names the release %s", name, m[1])
			}
		}
	})
}
