package offsite

import (
	"context"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/chacha20poly1305"

	"weir/internal/base"
	"weir/internal/store/bucket"
)

// ErrNewer says that an object was written by a later release. It is left alone.
var ErrNewer = errors.New("written by a newer release of Weir")

// errUnreadable means that an object is damaged or was encrypted with another key.
var errUnreadable = errors.New("it cannot be read")

// ErrUnencrypted says that an object was written without a key, although the store has one. The
// object proves nothing about who wrote it.
var ErrUnencrypted = unreadable("it is not encrypted, although the backups block has a key")

// Every object begins with a head, little endian:
//
//	0 "WEIRBAK"
//	7 version
//	8 mode: 0 plain, 1 encrypted
//	9 plain: CRC32C of the object's name and the rest, 4 bytes
//	  encrypted: nonce of 24 bytes; then the rest is sealed with XChaCha20-Poly1305
//
// The tag covers the name and the first nine bytes, so that no object can take another one's place.
const (
	magic      = "WEIRBAK"
	version    = 1
	plain      = 0
	encrypted  = 1
	modeEnd    = len(magic) + 2
	plainHead  = modeEnd + 4
	sealedHead = modeEnd + chacha20poly1305.NonceSizeX
)

// Store is a bucket with backups.
type Store struct {
	bucket bucket.Bucket
	aead   cipher.AEAD // nil if objects are not encrypted
	random func() string
	// allowsPlain means that objects that were written without a key may be read too.
	allowsPlain bool

	// These are fields so that tests can lower them.
	partSize, imageBytes int64
	walkObjects          int
}

// Open returns the backups in a bucket. If key is not empty, written objects are encrypted, and the
// same key reads them on any machine.
func Open(b bucket.Bucket, key string) (*Store, error) {
	s := &Store{bucket: b, random: randomName, partSize: partSize, imageBytes: imageBytes, walkObjects: walkObjects}
	if key == "" {
		return s, nil
	}
	// The salt is fixed, because there is no place for a random salt that all servers would know.
	var err error
	s.aead, err = chacha20poly1305.NewX(argon2.IDKey([]byte(key), []byte("weir backups"), 2, 19<<10, 1, chacha20poly1305.KeySize))
	return s, err
}

// AllowingUnencrypted returns the same backups for an operator who trusts the objects that were
// written without a key.
func (s *Store) AllowingUnencrypted() *Store {
	trusting := *s
	trusting.allowsPlain = true
	return &trusting
}

// Bucket returns the bucket that holds the backups.
func (s *Store) Bucket() bucket.Bucket { return s.bucket }

func randomName() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return fmt.Sprintf("%x", b)
}

// headRoom is how many bytes put needs before the data.
const headRoom = sealedHead

// put stores an object. Its data begins after headRoom bytes, which put fills with the head.
func (s *Store) put(ctx context.Context, name string, object []byte) error {
	if s.aead == nil {
		object = object[headRoom-plainHead:]
		start(object, plain)
		binary.LittleEndian.PutUint32(object[modeEnd:], base.Checksum([]byte(name), object[plainHead:]))
		return s.bucket.Put(ctx, name, object)
	}
	start(object, encrypted)
	nonce := object[modeEnd:sealedHead]
	if _, err := rand.Read(nonce); err != nil {
		return err
	}
	object = s.aead.Seal(object[:sealedHead], nonce, object[sealedHead:], boundTo(object, name))
	return s.bucket.Put(ctx, name, object)
}

func (s *Store) putJSON(ctx context.Context, name string, doc any) error {
	return s.put(ctx, name, append(make([]byte, headRoom), base.JSON(doc)...))
}

func (s *Store) getJSON(ctx context.Context, name string, doc any) error {
	data, err := s.get(ctx, name)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, doc)
}

// storedSize returns the size that an object has once put has stored it.
func (s *Store) storedSize(object []byte) int64 {
	if s.aead == nil {
		return int64(len(object) - headRoom + plainHead)
	}
	return int64(len(object) + s.aead.Overhead())
}

func unreadable(why string) error { return fmt.Errorf("%w: %s", errUnreadable, why) }

func start(object []byte, mode byte) {
	copy(object, magic)
	object[len(magic)], object[len(magic)+1] = version, mode
}

// boundTo returns the additional data that an object's tag authenticates.
func boundTo(object []byte, name string) []byte {
	return append(object[:modeEnd:modeEnd], name...)
}

// get reads an object.
func (s *Store) get(ctx context.Context, name string) ([]byte, error) {
	object, err := s.bucket.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	data, err := s.open(name, object)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return data, nil
}

func (s *Store) open(name string, object []byte) ([]byte, error) {
	if len(object) < plainHead || string(object[:len(magic)]) != magic {
		return nil, unreadable("it is no object of a backup")
	}
	if object[len(magic)] > version {
		return nil, ErrNewer
	}
	if object[len(magic)+1] == plain {
		if binary.LittleEndian.Uint32(object[modeEnd:]) != base.Checksum([]byte(name), object[plainHead:]) {
			return nil, unreadable("its checksum differs")
		}
		if s.aead != nil && !s.allowsPlain {
			return nil, ErrUnencrypted
		}
		return object[plainHead:], nil
	}
	if s.aead == nil {
		return nil, unreadable("it is encrypted: the backups block needs the key of the servers that wrote it")
	}
	if len(object) < sealedHead {
		return nil, unreadable("it is cut short")
	}
	data, err := s.aead.Open(object[sealedHead:sealedHead], object[modeEnd:sealedHead], object[sealedHead:], boundTo(object, name))
	if err != nil {
		return nil, unreadable("it has another key than the backups block names, or it is damaged")
	}
	return data, nil
}
