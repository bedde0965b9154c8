package stores

import (
	"time"

	"weir/internal/store/encryptedfs"
	"weir/internal/store/storedir"
)

// Layout returns the highest base.Format in which this node may write its own files.
func (s *Stores) Layout() int { return s.identity.Load().Version }

// RaiseLayout makes releases that do not know a format refuse the store.
func (s *Stores) RaiseLayout(format int) error {
	if s.Layout() >= format {
		return nil
	}
	return s.changeIdentity(func(id *storedir.Identity) { id.Version = max(id.Version, format) })
}

// ReplaceKeys saves the keys that all files now use. keys is nil if the files are plain.
func (s *Stores) ReplaceKeys(keys *encryptedfs.Keys) error {
	return s.changeIdentity(func(id *storedir.Identity) { id.Encryption = keys })
}

func (s *Stores) changeIdentity(change func(*storedir.Identity)) error {
	s.identityMu.Lock()
	defer s.identityMu.Unlock()
	id := *s.identity.Load()
	change(&id)
	if err := id.Save(s.cfg.FS, s.cfg.Dir); err != nil {
		return err
	}
	s.identity.Store(&id)
	return nil
}

// RunTime returns how long this release has run on the store, as SaveRunTime last noted it.
func (s *Stores) RunTime() time.Duration { return storedir.ReadRunTime(s.cfg.FS, s.cfg.Dir) }

// SaveRunTime notes how long this release has run on the store.
func (s *Stores) SaveRunTime(ran time.Duration) error {
	return storedir.WriteRunTime(s.cfg.FS, s.cfg.Dir, ran)
}
