package servertest

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// UnpackStores extracts the tar.zst archive at path into dir, for NewClusterOnDisk.
func UnpackStores(t *testing.T, path, dir string) {
	t.Helper()
	packed, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer packed.Close()
	z, err := zstd.NewReader(packed)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		to := filepath.Join(dir, h.Name)
		if h.FileInfo().IsDir() {
			err = os.MkdirAll(to, 0o755)
		} else {
			err = unpackFile(to, r, h.FileInfo())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// unpackFile writes a sparse file. It skips blocks of zeros, which make up most of a Raft log.
func unpackFile(to string, from io.Reader, info fs.FileInfo) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	f, err := os.Create(to)
	if err != nil {
		return err
	}
	defer f.Close()
	var block, zeros [64 << 10]byte
	for at := int64(0); at < info.Size(); {
		n, err := io.ReadFull(from, block[:min(info.Size()-at, int64(len(block)))])
		if err == nil && !bytes.Equal(block[:n], zeros[:n]) {
			_, err = f.WriteAt(block[:n], at)
		}
		if err != nil {
			return err
		}
		at += int64(n)
	}
	return f.Truncate(info.Size())
}
