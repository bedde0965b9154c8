package storedir

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/config"
	"weir/internal/host/hostfs"
)

// findOnHost returns the store of a server without a store_dir, outside of the image. No place
// depends on the working directory, which may be another at the next start. A store that exists is
// used where it is, so that the release which wrote it still finds it.
func findOnHost(fs vfs.FS) (string, error) {
	lasting, temporary := lastingPlaces(), temporaryPlace()
	if i := slices.IndexFunc(lasting, func(dir string) bool { return isStore(fs, dir) }); i >= 0 {
		return lasting[i], nil
	}
	if isStore(fs, temporary) || hasStreams(fs, oldDir(temporary)) {
		return temporary, nil
	}
	mounts := readMounts(fs)
	i := slices.IndexFunc(lasting, func(dir string) bool { return !hostfs.CannotCreate(dir) })
	switch {
	case i < 0 && mounts.InContainer: // IsTemporary reports it if the directory has no volume
		return temporary, nil
	case i < 0 && len(lasting) == 0:
		return "", errors.New("this user has no home directory for the data. Set store_dir")
	case i < 0:
		return "", fmt.Errorf("this user cannot create %s for the data. Set store_dir", lasting[0])
	case mounts.Of(lasting[i]).Temporary && mounts.Of(temporary).Keeps():
		return temporary, nil // it has the container's volume
	}
	return lasting[i], nil
}

// lastingPlaces returns the directories for a store that outlasts a reboot, the best first: that of
// a service of systemd, and those of the user.
func lastingPlaces() (places []string) {
	add := func(base string, below ...string) {
		if filepath.IsAbs(base) {
			places = append(places, filepath.Join(base, filepath.Join(below...), storeName))
		}
	}
	for _, dir := range filepath.SplitList(os.Getenv("STATE_DIRECTORY")) {
		add(dir)
	}
	add(os.Getenv("XDG_STATE_HOME"), "weir")
	add(homeOfUser(), ".local", "state", "weir")
	return places
}

// homeOfUser returns the user's home directory, or "". Services often have no variable for it.
func homeOfUser() string {
	if home, err := os.UserHomeDir(); err == nil {
		return home
	}
	if current, err := user.Current(); err == nil {
		return current.HomeDir
	}
	return ""
}

// temporaryPlace is where releases up to 0.10.0 stored without a store_dir.
func temporaryPlace() string { return filepath.Join(os.TempDir(), "weir", storeName) }

// IsShared reports whether other servers without a store_dir may choose dir, too. In the image they
// share only the temporary directory.
func IsShared(dir string) bool { return config.ImageStoreDir() == "" || dir == temporaryPlace() }

// LastingPlace returns the directory to which the store in dir should be moved, because a reboot
// may delete it. It returns "" if there is no such danger, or no better place.
func LastingPlace(fs vfs.FS, dir string) string {
	if lasting := lastingPlaces(); dir == temporaryPlace() && len(lasting) > 0 && !readMounts(fs).InContainer {
		return lasting[0]
	}
	return ""
}
