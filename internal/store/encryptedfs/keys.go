package encryptedfs

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/chacha20poly1305"

	"weir/internal/base"
)

// Secret holds the operator's encryption settings.
type Secret struct {
	// Key encrypts the store. Without one, the store is plain.
	Key string
	// Previous is the former key, for as long as the store still uses it.
	Previous string
	Cipher   Cipher // zero selects ChaCha20Poly1305
}

var (
	// ErrNoKey is returned for an encrypted store if there is no key.
	ErrNoKey = errors.New("the store is encrypted and needs a configuration with its key, as key in the jetstream block")
	// ErrWrongKey is returned for a store that was encrypted with another key.
	ErrWrongKey = errors.New("the store was encrypted with another key than the jetstream block has")
	errStillOff = errors.New("the store is still being decrypted: keep prev_key in the jetstream block until the log says that it is done")
)

// Keys is the stored form of a store's keys. It is useless without the operator's key.
type Keys struct {
	// Salt is the salt of the wrapping key.
	Salt []byte `json:"salt"`
	// Data are the data keys, the newest last.
	Data   []wrappedKey `json:"data"`
	Cipher Cipher       `json:"cipher"`
	// Off says that encryption is being turned off.
	Off bool `json:"off,omitempty"`
	// Mixed means that some files may not have the configured form: they are plain, or have another
	// data key or cipher.
	Mixed bool `json:"mixed,omitempty"`
}

// wrappedKey is a data key, encrypted with the wrapping key.
type wrappedKey struct {
	ID  uint32 `json:"id"`
	Key []byte `json:"key"`
}

// Ring holds the opened keys of a store.
type Ring struct {
	stored Keys
	data   map[uint32][]byte
	// want is the form that files should have.
	want form
}

// form is how a file is kept. The zero value is a plain file.
type form struct {
	cipher Cipher
	key    uint32 // ID of the data key
}

const (
	keySize  = 32
	saltSize = 16
)

// wrappingKey derives the key that data keys are wrapped with. The parameters are those that OWASP
// recommends for Argon2id.
func wrappingKey(secret string, salt []byte) []byte {
	return argon2.IDKey([]byte(secret), salt, 2, 19<<10, 1, keySize)
}

// Unlock opens the keys of a store. stored is nil if the store has no keys, and isNew means that it
// has no files either. If changed is true, the result of Stored must be saved before the first file
// is written. The ring is nil for a store that is plain and stays plain.
func Unlock(stored *Keys, secret Secret, isNew bool) (ring *Ring, changed bool, err error) {
	if secret.Cipher == 0 {
		secret.Cipher = ChaCha20Poly1305
	}
	switch {
	case stored == nil && secret.Key == "":
		return nil, false, nil
	case stored == nil:
		r := &Ring{data: map[uint32][]byte{}, stored: Keys{Cipher: secret.Cipher, Mixed: !isNew}}
		return r, true, r.rekey(secret.Key)
	case secret.Key == "" && secret.Previous == "" && stored.Off:
		return nil, false, errStillOff
	case secret.Key == "" && secret.Previous == "":
		return nil, false, ErrNoKey
	}
	r := &Ring{stored: *stored, data: map[uint32][]byte{}}
	if secret.Key != "" {
		if err = r.open(secret.Key); err == nil {
			return r, r.adjust(secret.Cipher, false), nil
		}
	}
	if secret.Previous == "" || !errors.Is(err, ErrWrongKey) && err != nil {
		return nil, false, err
	}
	if err = r.open(secret.Previous); err != nil {
		if secret.Key != "" && errors.Is(err, ErrWrongKey) {
			err = fmt.Errorf("%w, and than its prev_key", err)
		}
		return nil, false, err
	}
	if secret.Key == "" {
		return r, r.adjust(secret.Cipher, true), nil
	}
	r.stored.Cipher, r.stored.Off, r.stored.Mixed = secret.Cipher, false, true
	return r, true, r.rekey(secret.Key)
}

// open unwraps the data keys.
func (r *Ring) open(secret string) error {
	if len(r.stored.Salt) != saltSize || len(r.stored.Data) == 0 {
		return base.Corruptf("the store's keys are damaged")
	}
	wrap, err := chacha20poly1305.NewX(wrappingKey(secret, r.stored.Salt))
	if err != nil {
		return err
	}
	for _, w := range r.stored.Data {
		if len(w.Key) != wrap.NonceSize()+keySize+wrap.Overhead() {
			return base.Corruptf("the store's keys are damaged")
		}
		nonce, sealed := w.Key[:wrap.NonceSize()], w.Key[wrap.NonceSize():]
		key, err := wrap.Open(nil, nonce, sealed, wrapContext(w.ID))
		if err != nil {
			return ErrWrongKey
		}
		r.data[w.ID] = key
	}
	r.aim()
	return nil
}

// rekey adds a data key, and wraps all data keys with the operator's key secret.
func (r *Ring) rekey(secret string) error {
	next := uint32(1)
	for id := range r.data {
		next = max(next, id+1)
	}
	r.data[next] = random(keySize)
	r.stored.Salt, r.stored.Data = random(saltSize), nil
	wrap, err := chacha20poly1305.NewX(wrappingKey(secret, r.stored.Salt))
	if err != nil {
		return err
	}
	for id, key := range r.data {
		nonce := random(wrap.NonceSize())
		r.stored.Data = append(r.stored.Data, wrappedKey{id, wrap.Seal(nonce, nonce, key, wrapContext(id))})
	}
	slices.SortFunc(r.stored.Data, func(a, b wrappedKey) int { return int(a.ID) - int(b.ID) })
	r.aim()
	return nil
}

func wrapContext(id uint32) []byte { return fmt.Appendf(nil, "weir data key %d", id) }

func random(n int) []byte {
	b := make([]byte, n)
	rand.Read(b) // never fails
	return b
}

// adjust applies the configured cipher and whether encryption is being turned off. It reports
// whether that changes anything.
func (r *Ring) adjust(c Cipher, off bool) bool {
	if r.stored.Cipher == c && r.stored.Off == off || off && r.stored.Off {
		return false
	}
	r.stored.Off, r.stored.Mixed = off, true
	if !off {
		r.stored.Cipher = c
	}
	r.aim()
	return true
}

func (r *Ring) aim() {
	r.want = form{}
	if !r.stored.Off {
		r.want = form{r.stored.Cipher, r.stored.Data[len(r.stored.Data)-1].ID}
	}
}

// Cipher returns the cipher that files should be encrypted with, or zero if they should be plain.
func (r *Ring) Cipher() Cipher { return r.want.cipher }

// Stored returns the keys that the store has to save.
func (r *Ring) Stored() *Keys {
	return new(r.stored)
}

// settled returns the keys that the store has to save once all files have the configured form, or
// nil if it needs no keys any more.
func (r *Ring) settled() *Keys {
	if r.stored.Off {
		return nil
	}
	k := r.stored
	k.Mixed, k.Data = false, k.Data[len(k.Data)-1:]
	return &k
}
