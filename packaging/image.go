package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
)

// imageUser runs the program in a container.
const imageUser = 65532

// imageConfigs are the image's default configuration files. Each includes the next, so that a file
// that is mounted where an image of nats-server has its configuration takes effect here too.
var imageConfigs = []struct{ path, text string }{
	{"etc/weir/weir.conf", "include /etc/nats/nats-server.conf\n"},
	{"etc/nats/nats-server.conf", "include /nats-server.conf\n"},
	{"nats-server.conf", "http_port: 8222\njetstream { store_dir: /data }\n"},
}

// document is a JSON object of the OCI image specification.
type document = map[string]any

// image writes a container image for docker load and podman load: an OCI layout, with the
// manifest.json of older docker versions beside it.
func (r *release) image(t target, name string, files []file) (err error) {
	plain, err := r.imageLayer(files)
	if err != nil {
		return err
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err = w.Write(plain)
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	layer := packed.Bytes()
	config, err := json.Marshal(document{
		"architecture": t.arch, "os": t.os, "created": r.time, "config": r.container(),
		"rootfs": document{"type": "layers", "diff_ids": []string{digest(plain)}},
	})
	if err != nil {
		return err
	}
	const oci = "application/vnd.oci.image."
	manifest, err := json.Marshal(document{
		"schemaVersion": 2, "mediaType": oci + "manifest.v1+json",
		"config": document{"mediaType": oci + "config.v1+json", "digest": digest(config), "size": len(config)},
		"layers": []document{{"mediaType": oci + "layer.v1.tar+gzip", "digest": digest(layer), "size": len(layer)}},
	})
	if err != nil {
		return err
	}
	index, indexErr := json.Marshal(document{
		"schemaVersion": 2, "mediaType": oci + "index.v1+json",
		"manifests": []document{{
			"mediaType": oci + "manifest.v1+json", "digest": digest(manifest), "size": len(manifest),
			"annotations": document{"io.containerd.image.name": "docker.io/library/weir:" + r.version, "org.opencontainers.image.ref.name": r.version},
		}},
	})
	docker, err := json.Marshal([]document{{
		"Config": blobPath(config), "Layers": []string{blobPath(layer)}, "RepoTags": []string{"weir:" + r.version, "weir:latest"},
	}})
	if err := errors.Join(err, indexErr); err != nil {
		return err
	}
	out, err := os.Create(filepath.Join(r.out, name+"-image.tar"))
	if err != nil {
		return err
	}
	return errors.Join(writeEntries(out, r.time, []entry{
		regular("oci-layout", 0o644, []byte(`{"imageLayoutVersion":"1.0.0"}`)), regular("index.json", 0o644, index), regular("manifest.json", 0o644, docker),
		regular(blobPath(manifest), 0o644, manifest), regular(blobPath(config), 0o644, config), regular(blobPath(layer), 0o644, layer),
	}), out.Close())
}

// container returns the image's defaults for containers: user, command, ports and volumes.
func (r *release) container() document {
	return document{
		"User":         "65532:65532",
		"Env":          []string{"PATH=/usr/local/bin", "WEIR_IMAGE_STORE_DIR=/data"},
		"Entrypoint":   []string{"/usr/local/bin/weir"},
		"Cmd":          []string{"--config", "/" + imageConfigs[0].path},
		"ExposedPorts": document{"4222/tcp": document{}, "6222/tcp": document{}, "8222/tcp": document{}},
		"Volumes":      document{"/data": document{}},
		"Labels":       document{"org.opencontainers.image.version": r.version, "org.opencontainers.image.licenses": "Apache-2.0"},
	}
}

// imageLayer is the file system of the image, as a tar archive. It has the program, and empty
// directories where users of nats-server mount their data. A new volume takes the owner and mode
// of the directory that it covers, so these are open to any user that a container may run as. The
// hooks of the NATS Helm chart and the entrypoints of Compose files call the links named
// nats-server.
func (r *release) imageLayer(files []file) ([]byte, error) {
	var list []entry
	for _, dir := range []string{
		"etc/", "etc/nats/", "etc/weir/", "usr/", "usr/local/", "usr/local/bin/", "usr/share/", "usr/share/doc/", "usr/share/doc/weir/",
	} {
		list = append(list, entry{tar.Header{Typeflag: tar.TypeDir, Name: dir, Mode: 0o755}, nil})
	}
	for _, dir := range []string{"data/", "data/jetstream/", "tmp/", "tmp/nats/", "tmp/nats/jetstream/"} {
		list = append(list, entry{tar.Header{Typeflag: tar.TypeDir, Name: dir, Mode: 0o1777, Uid: imageUser, Gid: imageUser}, nil})
	}
	list = append(list,
		entry{tar.Header{Typeflag: tar.TypeSymlink, Name: "usr/local/bin/nats-server", Linkname: "weir", Mode: 0o777}, nil},
		entry{tar.Header{Typeflag: tar.TypeSymlink, Name: "nats-server", Linkname: "usr/local/bin/weir", Mode: 0o777}, nil},
	)
	for _, c := range imageConfigs {
		list = append(list, regular(c.path, 0o644, []byte(c.text)))
	}
	zones, err := zoneEntries()
	if err != nil {
		return nil, err
	}
	list = append(list, zones...)
	for _, f := range files {
		switch f.archive {
		case "weir":
			list = append(list, regular("usr/local/bin/weir", f.mode, f.content))
		case "LICENSE", thirdParty:
			list = append(list, regular("usr/share/doc/weir/"+f.archive, f.mode, f.content))
		}
	}
	var b bytes.Buffer
	err = writeEntries(&b, r.time, list)
	return b.Bytes(), err
}

// zoneFiles are the time zones, as the script zones has packed them. Those that Go compiles into
// the program can be a year old, and countries change their clocks at shorter notice.
//
//go:embed files/zoneinfo.tar.gz
var zoneFiles []byte

// zoneEntries returns the files of the time zones, each after its directories.
func zoneEntries() (list []entry, err error) {
	plain, err := gzip.NewReader(bytes.NewReader(zoneFiles))
	if err != nil {
		return nil, err
	}
	listed := map[string]bool{"usr/": true, "usr/share/": true}
	for files := tar.NewReader(plain); ; {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return list, nil
		}
		if err != nil {
			return nil, err
		}
		content, err := io.ReadAll(files)
		if err != nil {
			return nil, err
		}
		name := "usr/share/zoneinfo/" + header.Name
		for i, c := range name {
			if dir := name[:i+1]; c == '/' && !listed[dir] {
				listed[dir], list = true, append(list, entry{tar.Header{Typeflag: tar.TypeDir, Name: dir, Mode: 0o755}, nil})
			}
		}
		list = append(list, regular(name, 0o644, content))
	}
}

func digest(blob []byte) string {
	sum := sha256.Sum256(blob)
	return "sha256:" + hex.EncodeToString(sum[:])
}

func blobPath(blob []byte) string { return "blobs/sha256/" + digest(blob)[len("sha256:"):] }
