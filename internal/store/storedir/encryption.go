package storedir

import (
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/store/encryptedfs"
)

// unlock opens the store's keys with the operator's key. It changes nothing on the disk. Claim
// does that, once the store is locked against other processes.
func (id *Identity) unlock(e config.Encryption) (err error) {
	secret := encryptedfs.Secret{Key: e.Key, Previous: e.PrevKey, Cipher: encryptedfs.ChaCha20Poly1305}
	if e.Cipher == config.CipherAES {
		secret.Cipher = encryptedfs.AES256GCM
	}
	id.ring, id.rekeyed, err = encryptedfs.Unlock(id.Encryption, secret, id.isNew)
	if err != nil || id.ring == nil {
		return err
	}
	id.Encryption = id.ring.Stored()
	return nil
}

// checkPlain returns an error if a store that has lost its identity file is encrypted, because the
// keys were lost with that file.
func checkPlain(fs vfs.FS, dir string) error {
	encrypted, err := encryptedfs.HasEncrypted(fs, fs.PathJoin(dir, RaftDir))
	if err == nil && encrypted {
		err = base.Corruptf("the store is encrypted, and %s, which has its keys, is gone: bring it back from a copy, or begin with an empty directory", fs.PathJoin(dir, IdentityFile))
	}
	return err
}

// Files returns the file system through which the store's files are read and written.
func (id *Identity) Files(fs vfs.FS, dir string, log base.Logger) (vfs.FS, *encryptedfs.FS, error) {
	switch {
	case id.ring != nil:
		files := encryptedfs.New(fs, dir, id.ring, log)
		if c := id.ring.Cipher(); c != 0 {
			log.Noticef("JetStream encrypts its files with %s", c)
		}
		return files, files, files.Recover()
	case id.Encryption != nil:
		return nil, nil, encryptedfs.ErrNoKey
	}
	return fs, nil, nil
}

// Decrypted returns a file system for reading the store of a stopped server in dir.
func Decrypted(fs vfs.FS, dir string, e config.Encryption, log base.Logger) (vfs.FS, error) {
	f, err := fs.Open(fs.PathJoin(dir, IdentityFile))
	if errors.Is(err, os.ErrNotExist) {
		return fs, checkPlain(fs, dir)
	}
	if err != nil {
		return nil, fmt.Errorf("open store identity: %w", err)
	}
	id, err := readIdentity(f, fs.PathJoin(dir, IdentityFile))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	if id.Encryption == nil {
		return fs, nil
	}
	if err := id.unlock(e); err != nil {
		return nil, err
	}
	decrypted, _, err := id.Files(fs, dir, log)
	return decrypted, err
}
