package base

import (
	"errors"
	"syscall"
)

// windowsCodes has what Windows returns in place of some errors of POSIX. The constants of package
// syscall are invented there, and match none of them. No other system uses these numbers.
var windowsCodes = map[syscall.Errno]syscall.Errno{
	syscall.EADDRINUSE: 10048, // WSAEADDRINUSE
	syscall.EPIPE:      10053, // WSAECONNABORTED
	syscall.ECONNRESET: 10054, // WSAECONNRESET
	syscall.EMFILE:     10024, // WSAEMFILE
	syscall.EDQUOT:     1295,  // ERROR_DISK_QUOTA_EXCEEDED
}

// IsErrno is errors.Is for an error of POSIX, and for its counterpart on Windows.
func IsErrno(err error, code syscall.Errno) bool {
	other, ok := windowsCodes[code]
	return errors.Is(err, code) || (ok && errors.Is(err, other))
}
