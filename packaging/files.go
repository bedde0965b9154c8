package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
)

// file is a file to install, with its path in packages and its path in archives.
type file struct {
	path    string // the absolute path in a package
	archive string // the path below the folder of an archive
	mode    os.FileMode
	content []byte
	config  bool // a configuration file, which upgrades do not replace
}

// files returns the files that are installed on a system.
func (r *release) files(ctx context.Context, t target, bin string) ([]file, error) {
	program, err := os.ReadFile(bin)
	if err != nil {
		return nil, err
	}
	list := []file{{path: "/usr/bin/weir", archive: "weir" + t.exe(), mode: 0o755, content: program}}
	if t.os != "windows" {
		manual, err := compressed(manPage(r.help, r.version, r.time))
		if err != nil {
			return nil, err
		}
		list = append(list, file{path: "/usr/share/man/man1/weir.1.gz", archive: "weir.1.gz", mode: 0o644, content: manual})
		for _, c := range r.completions {
			list = append(list, file{path: c.path, archive: "completion/" + filepath.Base(c.path), mode: 0o644, content: []byte(c.text)})
		}
	}
	terms, err := r.licences(ctx, t)
	if err != nil {
		return nil, err
	}
	list = append(list, documentation(thirdParty, terms))
	pages, err := r.manual()
	if err != nil {
		return nil, err
	}
	list = append(list, pages...)
	for _, f := range []struct {
		source, path, archive string
		config                bool
	}{
		{"packaging/files/weir.conf", "/etc/weir/weir.conf", "weir.conf", true},
		{"packaging/files/cluster.conf", "/usr/share/doc/weir/cluster.conf", "cluster.conf", false},
		{"packaging/files/weir.service", "/usr/lib/systemd/system/weir.service", "weir.service", false},
		{"packaging/monitoring/weir.rules.yml", "/usr/share/doc/weir/weir.rules.yml", "monitoring/weir.rules.yml", false},
		{"packaging/monitoring/weir.dashboard.json", "/usr/share/doc/weir/weir.dashboard.json", "monitoring/weir.dashboard.json", false},
		{"LICENSE", "/usr/share/doc/weir/copyright", "LICENSE", false},
		{"CHANGELOG.md", "/usr/share/doc/weir/CHANGELOG.md", "CHANGELOG.md", false},
	} {
		if t.os != "linux" && filepath.Ext(f.source) == ".service" {
			continue
		}
		text, err := os.ReadFile(filepath.Join(r.root, filepath.FromSlash(f.source)))
		if err != nil {
			return nil, err
		}
		if filepath.Ext(f.source) == ".conf" {
			text = t.adapt(text)
		}
		list = append(list, file{path: f.path, archive: f.archive, mode: 0o644, content: text, config: f.config})
	}
	return list, nil
}

// adapt gives a sample configuration, written for the packaged service on Linux, the paths and
// commands of another system.
func (t target) adapt(text []byte) []byte {
	store, reload := "weir-data", "weir --signal reload=PID"
	switch t.os {
	case "linux":
		return text
	case "windows":
		store, reload = `"C:/weir/data"`, "weir.exe --signal reload"
	}
	r := strings.NewReplacer("/var/lib/weir", store, "systemctl reload weir", reload, "/usr/share/doc/weir/", "")
	return []byte(r.Replace(string(text)))
}

// documentation returns a documentation file. It has the same name in the folder of an archive as
// in /usr/share/doc/weir of a package.
func documentation(name string, content []byte) file {
	return file{path: "/usr/share/doc/weir/" + name, archive: name, mode: 0o644, content: content}
}

// compressed compresses a text with gzip, as manual pages are installed.
func compressed(text []byte) ([]byte, error) {
	var b bytes.Buffer
	w, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(text)
	err = errors.Join(err, w.Close())
	return b.Bytes(), err
}
