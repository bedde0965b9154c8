package main

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// thirdParty is the name of the file with the licences of third-party code.
const thirdParty = "THIRD-PARTY-LICENCES"

// licenceFile matches the names of the licence files of modules.
var licenceFile = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)([.-].*)?$`)

// licences returns the licences of all code that is compiled into the program for a system. These
// are Go's licence and, for each third-party module, the licence files in the folders of the used
// packages and in the folders above them.
func (r *release) licences(ctx context.Context, t target) ([]byte, error) {
	const format = `{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}{{"\t"}}{{.Dir}}{{"\t"}}{{$.Dir}}{{end}}{{end}}`
	cmd := exec.CommandContext(ctx, "go", "list", "-deps", "-f", format, "./cmd/weir")
	cmd.Dir, cmd.Env = r.root, t.environment()
	list, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	goRoot, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return nil, fmt.Errorf("go env: %w", err)
	}
	var out bytes.Buffer
	out.WriteString("Weir contains code of these projects, under these terms.\n")
	if err := appendLicence(&out, "Go", filepath.Join(strings.TrimSpace(string(goRoot)), "LICENSE")); err != nil {
		return nil, err
	}
	terms := make(map[string][]string) // files by module
	for line := range strings.Lines(string(list)) {
		fields := strings.Split(strings.TrimSpace(line), "\t")
		if len(fields) != 3 {
			continue
		}
		module, top, dir := fields[0], fields[1], fields[2]
		for ; strings.HasPrefix(dir, top); dir = filepath.Dir(dir) {
			found, err := licencesIn(dir)
			if err != nil {
				return nil, err
			}
			terms[module] = append(terms[module], found...)
		}
	}
	for _, module := range slices.Sorted(maps.Keys(terms)) {
		files := terms[module]
		slices.Sort(files)
		if len(files) == 0 {
			return nil, fmt.Errorf("%s has no file with its licence", module)
		}
		for _, name := range slices.Compact(files) {
			if err := appendLicence(&out, module, name); err != nil {
				return nil, err
			}
		}
	}
	return out.Bytes(), nil
}

func licencesIn(dir string) (files []string, _ error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if e.Type().IsRegular() && licenceFile.MatchString(e.Name()) && filepath.Ext(e.Name()) != ".go" {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	return files, nil
}

func appendLicence(out *bytes.Buffer, project, name string) error {
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "\n%s\n%s: %s\n%[1]s\n\n%[4]s\n", strings.Repeat("=", 80), project, filepath.Base(name), bytes.TrimSpace(text))
	return nil
}
