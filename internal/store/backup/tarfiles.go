package backup

import (
	"archive/tar"
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/s2"

	"weir/internal/store/natsfile"
)

const tarBlock = 512

// isTar reports whether an archive begins as a tar does.
func isTar(block []byte) bool { return string(block[257:262]) == "ustar" }

// These limit how much of a tar is kept in memory at once.
const (
	maxConfig    = 16 << 20
	maxPositions = 16 << 20
)

// tarFiles iterates over the files of a tar. Read reads the file that next has advanced to.
type tarFiles struct {
	*tar.Reader
	from  io.Closer
	plain *tarSource
	name  string
	size  int64
}

func openTar(spool Spool) (*tarFiles, error) {
	from, err := spool.Open()
	if err != nil {
		return nil, err
	}
	plain := &tarSource{s2: decompress(from)}
	return &tarFiles{Reader: tar.NewReader(plain), from: from, plain: plain}, nil
}

func (f *tarFiles) Close() error { return f.from.Close() }

// next goes to the next file; false at the end.
func (f *tarFiles) next() (bool, error) {
	for {
		h, err := f.Next()
		switch {
		case errors.Is(err, io.EOF) && f.plain.zeros >= 2*tarBlock:
			return false, nil
		case err != nil:
			return false, f.fault(err)
		case h.Typeflag == tar.TypeReg && !isSparse(h):
			f.name, f.size = h.Name, h.Size
			return true, nil
		case h.Typeflag != tar.TypeDir:
			return false, fmt.Errorf("%q of the backup is no file", h.Name)
		}
	}
}

// isSparse reports whether a file has holes, which are read as zeros. No real backup has them, and
// a few bytes of a sparse file could expand to any size.
func isSparse(h *tar.Header) bool {
	for key := range h.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") {
			return true
		}
	}
	return false
}

// fault adds the name of the current file to an error.
func (f *tarFiles) fault(err error) error {
	err = cut(err)
	if f.name == "" {
		return err
	}
	return fmt.Errorf("%q of the backup: %w", f.name, err)
}

// document reads the whole file.
func (f *tarFiles) document(limit int64) ([]byte, error) {
	if f.size > limit {
		return nil, fmt.Errorf("it has %d bytes", f.size)
	}
	var data bytes.Buffer // grows with the data
	_, err := io.Copy(&data, f)
	return data.Bytes(), err
}

// config reads a configuration, and verifies it against the checksum in the following file. name
// returns the name that the checksum is keyed with.
func (f *tarFiles) config(into any, name func() string) error {
	data, err := f.document(maxConfig)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, into); err != nil {
		return err
	}
	want := f.name[:len(f.name)-len("inf")] + "sum"
	if ok, err := f.next(); err != nil {
		return err
	} else if !ok || f.name != want {
		return fmt.Errorf("it is in the place of %q", want)
	}
	sum, err := f.document(maxConfig)
	if err != nil {
		return err
	}
	if right := natsfile.SumOf(name(), data); string(sum) != hex.EncodeToString(right[:]) {
		return natsfile.ErrSum
	}
	return nil
}

// tarSource is a decompressed tar. The data that tar.Reader skips with Seek is not decompressed.
type tarSource struct {
	s2    *s2.Reader
	at    int64
	zeros int64 // length of the current run of zeros; a tar ends with two zero blocks
}

func (s *tarSource) Read(p []byte) (int, error) {
	n, err := s.s2.Read(p)
	s.at += int64(n)
	rest := len(bytes.TrimRight(p[:n], "\x00"))
	if rest > 0 {
		s.zeros = 0
	}
	s.zeros += int64(n - rest)
	return n, err
}

func (s *tarSource) Seek(offset int64, whence int) (int64, error) {
	if whence != io.SeekCurrent || offset < 0 {
		return 0, errors.ErrUnsupported
	}
	if offset > 0 {
		s.zeros = 0
		if err := s.s2.Skip(offset); err != nil {
			return 0, err
		}
		s.at += offset
	}
	return s.at, nil
}
