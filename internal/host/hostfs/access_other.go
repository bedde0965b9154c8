//go:build !linux

package hostfs

// CannotCreate reports false, because only Linux is asked.
func CannotCreate(string) bool { return false }
