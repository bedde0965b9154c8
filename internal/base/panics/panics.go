// Package panics decides whether a panic ends only one connection or request, as in net/http, or
// the whole process.
//
// Code that serves one connection runs in Contain. A panic there is logged with its stack and
// counted, and Contain returns an error that ends the connection like any other error.
// ContainRequest does the same for requests to JetStream's API and the system account.
//
// That is safe only if the panic leaves no shared state half changed. A connection's goroutine also
// changes state that all connections share: it routes and subscribes, and it may append to the Raft
// log and apply entries. So the stack decides. Only the connection ends if every Weir function
// between Contain and the panic belongs to a package that the table serving marks as true.
// Otherwise the process stops at once: clients connect to another server, and this server restarts
// from its disk.
//
// Two rules keep this safe. In the serving packages, a lock that other connections need is released
// with defer if any code under it can panic. And a function in those packages that changes shared
// state in several steps defers Stop.
package panics

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"

	"weir/internal/base"
)

// serving says for each folder or package below internal whether its code serves only one
// connection. The longest entry that contains a package decides.
var serving = map[string]bool{
	"base": true, "protocol": true, "config": true,
	"auth/account": true, "auth/operator": true,
	"auth/resolver": false, // its directory is shared by all accounts

	"clients": true, "monitoring": true,
	"links/sockets": true, "links/origin": true, "links/websocket": true,
	"links/textlink": true, "links/leaf": true, "links/gateway": true,
	"links/cluster": false, "links/rpc": false, // one link serves all clients

	"jetstream": false, "jetstream/jsapi": true,
	"router": false, "state": false, "raft": false, "store": false, "host": false,

	"server": true, // callbacks that it passes to the other packages
}

// Err is what Contain returns after a panic.
var Err = errors.New("internal error")

var contained atomic.Int64

// Contained returns how many panics have ended a connection or a request in this process.
func Contained() int64 { return contained.Load() }

// Contain calls f, which serves one connection, and returns its error. If f panics, it returns Err.
func Contain(log base.Logger, f func() error) error { return contain(log, "connection is closed", f) }

// ContainRequest calls f, which handles one request, and returns its error. If f panics, it returns
// Err, which the caller sends as the answer.
func ContainRequest(log base.Logger, f func() error) error { return contain(log, "request fails", f) }

func contain(log base.Logger, what string, f func() error) (err error) {
	returned := false
	defer func() {
		if returned {
			return
		}
		cause := recover()
		if cause == nil {
			return // runtime.Goexit
		}
		stack := debug.Stack()
		if shared := sharedCode(); shared != "" {
			stop(log, shared, cause, stack)
		}
		contained.Add(1)
		log.Errorf("Internal error, the %s. Please report it: panic: %v\n%s", what, cause, stack)
		err = Err
	}()
	err = f()
	returned = true
	return err
}

// Stop stops the process if there is a panic. A function in a serving package defers it if a panic
// would leave shared state half changed.
func Stop(log base.Logger) {
	if cause := recover(); cause != nil {
		stop(log, "shared state", cause, debug.Stack())
	}
}

const (
	module  = "weir/internal/"
	barrier = module + "base/panics.contain"
)

// sharedCode returns the function closest to the panic that is not in a serving package, or "" if
// there is none. It must be called from a deferred function, while the panic's stack still exists.
func sharedCode() string {
	pcs := make([]uintptr, 64)
	n := runtime.Callers(2, pcs)
	for n == len(pcs) {
		pcs = make([]uintptr, 2*n)
		n = runtime.Callers(2, pcs)
	}
	frames := runtime.CallersFrames(pcs[:n])
	for {
		frame, more := frames.Next()
		if frame.Function == barrier || !more {
			return ""
		}
		if !serves(frame.Function) {
			return frame.Function
		}
	}
}

// serves reports whether a function may be on the stack of a panic that ends one connection.
func serves(function string) bool {
	inner, ours := strings.CutPrefix(function, module)
	if !ours {
		return true // a library's shared state is only reached through Weir's functions
	}
	slash := strings.LastIndexByte(inner, '/') + 1
	name, _, _ := strings.Cut(inner[slash:], ".")
	answer, _ := Answer(inner[:slash] + name)
	return answer
}

// Answer reports whether a panic in a package ends only one connection, and not the process. pkg is
// the package's path below internal. known is false if the table serving has no entry for it.
func Answer(pkg string) (connection, known bool) {
	for {
		if connection, known = serving[pkg]; known {
			return connection, true
		}
		slash := strings.LastIndexByte(pkg, '/')
		if slash < 0 {
			return false, false
		}
		pkg = pkg[:slash]
	}
}

// exit is replaced by tests.
var exit = os.Exit

// stop ends the process without running deferred functions, which would release the locks on
// half-changed state.
func stop(log base.Logger, where string, cause any, stack []byte) {
	log.Errorf("Internal error in %s, the server stops: panic: %v", where, cause)
	fmt.Fprintf(os.Stderr, "panic: %v [in %s]\n\n%s", cause, where, stack)
	exit(2)
}
