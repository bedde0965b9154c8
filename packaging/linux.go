package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // registers itself
	nfpmfiles "github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm" // the same
)

// packages writes a deb and an rpm.
func (r *release) packages(t target, files []file) error {
	staging, err := os.MkdirTemp("", "weir-packaging-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(staging)
	var contents nfpmfiles.Contents
	for _, f := range files {
		source := filepath.Join(staging, filepath.FromSlash(f.path))
		if err := os.MkdirAll(filepath.Dir(source), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(source, f.content, f.mode); err != nil {
			return err
		}
		c := &nfpmfiles.Content{
			Source: source, Destination: f.path,
			FileInfo: &nfpmfiles.ContentFileInfo{Owner: "root", Group: "root", Mode: f.mode, MTime: r.time},
		}
		if f.config {
			// Users may put passwords into the configuration, so only root and the service can read
			// it.
			c.Type, c.FileInfo.Group, c.FileInfo.Mode = nfpmfiles.TypeConfigNoReplace, "weir", 0o640
		}
		contents = append(contents, c)
	}
	// The dependency that provides useradd, as each package format names it.
	needs := map[string]string{"deb": "passwd", "rpm": "/usr/sbin/useradd"}
	scripts := filepath.Join(r.root, "packaging", "files")
	for _, kind := range []string{"deb", "rpm"} {
		info := nfpm.WithDefaults(&nfpm.Info{
			Name: "weir", Arch: t.packageArch(), Platform: "linux", Version: r.version, Release: "1", MTime: r.time,
			Section: "net", Priority: "optional", Maintainer: "The Weir authors <weir@localhost>", License: "Apache-2.0",
			Description: "Messaging server that speaks the NATS protocol\nClients, the nats command line and configuration files of nats-server work unchanged.",
			Overridables: nfpm.Overridables{
				Contents: contents,
				Depends:  []string{needs[kind]},
				Scripts: nfpm.Scripts{
					PreInstall:  filepath.Join(scripts, "preinstall.sh"),
					PostInstall: filepath.Join(scripts, "postinstall.sh"),
					PreRemove:   filepath.Join(scripts, "preremove.sh"),
					PostRemove:  filepath.Join(scripts, "postremove.sh"),
				},
			},
		})
		if kind == "rpm" {
			for _, c := range contents { // on RPM systems, zsh has its completions in another folder
				c.Destination = strings.Replace(c.Destination, "/zsh/vendor-completions/", "/zsh/site-functions/", 1)
			}
		}
		packager, err := nfpm.Get(kind)
		if err != nil {
			return err
		}
		out, err := os.Create(filepath.Join(r.out, packager.ConventionalFileName(info)))
		if err != nil {
			return err
		}
		if err := errors.Join(packager.Package(info, out), out.Close()); err != nil {
			return err
		}
	}
	return nil
}

// packageArch is nfpm's name of the architecture.
func (t target) packageArch() string {
	if t.arch == "arm" {
		return "arm7"
	}
	return t.arch
}
