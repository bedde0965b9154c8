package logging

import (
	"os"

	"golang.org/x/sys/windows"
)

// openToAppend opens a log so that it can be renamed meanwhile, which os.OpenFile does not allow.
func openToAppend(path string) (*os.File, error) {
	const appendOnly = windows.FILE_GENERIC_WRITE&^windows.FILE_WRITE_DATA | windows.FILE_READ_ATTRIBUTES
	const shared = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	var h windows.Handle
	wide, err := windows.UTF16PtrFromString(path)
	if err == nil {
		h, err = windows.CreateFile(wide, appendOnly, shared, nil, windows.OPEN_ALWAYS, windows.FILE_ATTRIBUTE_NORMAL, 0)
	}
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(h), path), nil
}
