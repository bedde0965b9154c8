package storedir

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/config"
	"weir/internal/host/hostfs"
	"weir/internal/store/natsstore"
)

// storeName is the name of a store's directory. It is always beside the directory of nats-server,
// never inside it, so every release finds the store below the same store_dir.
const storeName = "weir"

// Find returns the directory of a configuration's store, which need not exist. It changes nothing.
//
// There is a choice only without a store_dir. The places are a fixed list, so that no change of
// mounts hides a store. In the image, a store in the temporary directory wins.
func Find(fs vfs.FS, js *config.JetStream) (string, error) {
	if js.StoreDir != "" {
		return filepath.Join(js.StoreDir, storeName), nil
	}
	if config.ImageStoreDir() == "" {
		return findOnHost(fs)
	}
	temporary := temporaryPlace()
	if isStore(fs, temporary) {
		return temporary, nil
	}
	others := placesOfImage()
	switch first, second := isStore(fs, others[0]), isStore(fs, others[1]); {
	case first && second:
		return "", fmt.Errorf("there are stores in %s. Choose one: set store_dir to the directory above it", strings.Join(others, " and in "))
	case first:
		return others[0], nil
	case second:
		return others[1], nil
	}
	return placeOfNew(fs, temporary, others), nil
}

// placesOfImage returns the further places in which the image looks for a store.
func placesOfImage() []string {
	return []string{filepath.Join(config.ImageStoreDir(), storeName), filepath.Join(homeOfNATS(), storeName)}
}

// Closed returns the directories that the image has passed over for the store in dir because its
// user may not write them, and that may hold streams.
func Closed(fs vfs.FS, dir string) (homes []string) {
	if config.ImageStoreDir() == "" {
		return nil
	}
	for _, place := range placesOfImage() {
		if place != dir && hostfs.CannotCreate(place) && hasStreams(fs, oldDir(place)) {
			homes = append(homes, filepath.Dir(place))
		}
	}
	return homes
}

// placeOfNew chooses the place of a new store in the image: beside the streams of nats-server, or
// else on a volume, or else beside the volume that CheckVolume is to report. If the temporary place
// has a mount, or the image's own place is read-only, it comes first, and gives way only to places
// that can be written.
func placeOfNew(fs vfs.FS, temporary string, places []string) string {
	mounts := readMounts(fs)
	if mount := mounts.Of(temporary); !mount.ReadOnly && (len(mount.Point) > len("/") || mounts.Of(places[0]).ReadOnly) {
		places = slices.Insert(slices.DeleteFunc(places, hostfs.CannotCreate), 0, temporary)
	}
	for _, suits := range []func(dir string) bool{
		func(dir string) bool { return hasStreams(fs, oldDir(dir)) },
		func(dir string) bool { return mounts.Of(dir).Keeps() },
		func(dir string) bool { return mounts.Of(oldDir(dir)).Keeps() },
	} {
		if i := slices.IndexFunc(places, suits); i >= 0 {
			return places[i]
		}
	}
	return places[0]
}

// CheckVolume refuses a new store in dir if a volume is mounted on nats-server's directory, and
// the store would have none. That volume was meant for the data. A store that exists is never
// refused, and neither is one for which the operator has created the directory.
func CheckVolume(fs vfs.FS, dir string, js *config.JetStream) error {
	if _, err := fs.Stat(dir); !errors.Is(err, os.ErrNotExist) || len(Aside(fs, dir)) > 0 {
		return nil
	}
	mounts, home := readMounts(fs), filepath.Dir(dir)
	check := func(old, remedy string) error {
		const text = "a volume is mounted on %s, but Weir would store in %s, %s. %s"
		switch theirs := mounts.Of(old); {
		case !theirs.Keeps():
		case mounts.Of(dir).Temporary:
			return fmt.Errorf(text, theirs.Point, dir, "which is deleted with the container", remedy)
		case !mounts.InContainer && mounts.IsPoint(old) && !mounts.IsPoint(home):
			return fmt.Errorf(text+". To store outside of the volume, create %[2]s", theirs.Point, dir, "which is not on it", remedy)
		}
		return nil
	}
	err := check(oldDir(dir), "Mount a second volume on "+home+". Or mount this one there instead, with any files of nats-server moved into a directory jetstream on it")
	if err != nil || js.StoreDir != "" {
		return err
	}
	remedy := "Start with --store_dir " + homeOfNATS()
	return cmp.Or(check(homeOfNATS(), remedy), check(filepath.Join(homeOfNATS(), natsstore.Dir), remedy))
}

// IsTemporary reports whether the store in dir is deleted with its container. Tests often run in
// containers and name a temporary directory on purpose, so that counts only in the image.
func IsTemporary(fs vfs.FS, dir string, js *config.JetStream) bool {
	isTest := config.ImageStoreDir() == "" && strings.HasPrefix(js.StoreDir, os.TempDir()+string(filepath.Separator))
	return !isTest && !js.InMemory && readMounts(fs).Of(dir).Temporary
}

// Overlooked returns the values of store_dir for the temporary places that have a store or streams
// of nats-server, other than the place of the store in dir. A nats-server may still use its own, so
// that is not taken over unasked.
func Overlooked(fs vfs.FS, dir string) (homes []string) {
	for _, place := range []string{temporaryPlace(), filepath.Join(homeOfNATS(), storeName)} {
		hasData := isStore(fs, place) || hasReadableStreams(fs, oldDir(place))
		if hasData && filepath.Dir(place) != filepath.Dir(dir) {
			homes = append(homes, filepath.Dir(place))
		}
	}
	return homes
}

// hasReadableStreams is hasStreams without the directories of other users.
func hasReadableStreams(fs vfs.FS, old string) bool {
	_, err := natsstore.Open(fs, old, config.Encryption{}).Accounts()
	return err == nil && hasStreams(fs, old)
}

// homeOfNATS is the store_dir of a nats-server that was given none.
func homeOfNATS() string { return filepath.Join(os.TempDir(), "nats") }

// oldDir returns the directory of nats-server beside the store in dir.
func oldDir(dir string) string { return filepath.Join(filepath.Dir(dir), natsstore.Dir) }

// hasStreams reports whether a directory of nats-server has streams, or cannot be read.
func hasStreams(fs vfs.FS, old string) bool {
	return !natsstore.Open(fs, old, config.Encryption{}).IsEmpty()
}

// isStore reports whether a directory has the files of a store, or exists and cannot be read.
func isStore(fs vfs.FS, dir string) bool {
	if _, err := fs.Stat(dir); err != nil {
		return false
	}
	names, err := fs.List(dir)
	return err != nil || slices.Contains(names, IdentityFile) || slices.Contains(names, RaftDir)
}

func readMounts(fs vfs.FS) hostfs.Mounts { return hostfs.ReadMounts(fs, config.ImageStoreDir() != "") }
