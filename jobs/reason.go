package jobs

import (
	"errors"
	"fmt"
	"path"
	"runtime"
	"runtime/debug"
	"strings"
)

const (
	maxReason  = 512 // as many bytes as the server keeps, with the stack
	maxStack   = 200
	mostCauses = 8
	stackMark  = " | stack: "
)

// panicError is the panic of a handler. OnError gets its whole stack, and the server the top.
type panicError struct {
	value any
	stack []byte
	top   string // begins with stackMark
}

func (e *panicError) Error() string { return fmt.Sprintf("panic: %+v\n%s", e.value, e.stack) }

// newPanicError has to be called by the deferred function that has recovered the value.
func newPanicError(value any) *panicError {
	e := &panicError{value: value, stack: debug.Stack()}
	const ownCalls = 3 // Callers, this function and the deferred one
	callers := make([]uintptr, 16)
	frames := runtime.CallersFrames(callers[:runtime.Callers(ownCalls, callers)])
	separator := stackMark
	for hasMore := true; hasMore; {
		var f runtime.Frame
		f, hasMore = frames.Next()
		if strings.HasPrefix(f.Function, "runtime.") {
			continue
		}
		folder, file := path.Split(f.File)
		call := fmt.Sprintf("%s%s (%s/%s:%d)", separator, path.Base(f.Function), path.Base(folder), file, f.Line)
		if len(e.top)+len(call) > maxStack {
			break
		}
		e.top += call
		separator = " < "
	}
	return e
}

// reasonOf returns an error as the one line that the server keeps.
func reasonOf(err error) string {
	if e, ok := err.(*panicError); ok {
		return shorten(fmt.Sprintf("panic: %+v", e.value), maxReason-len(e.top)) + e.top
	}
	return shorten(withCauses(err), maxReason)
}

// withCauses returns the text of an error, and those of its causes that it leaves out.
func withCauses(err error) (text string) {
	defer func() { _ = recover() }() // Unwrap of a nil pointer may panic, and the text so far stays
	chain := []error{err}
	for i := 0; i < len(chain) && i <= mostCauses; i++ {
		own := fmt.Sprint(chain[i]) // survives an error whose method panics
		if i == 0 {
			text = own
		} else if !strings.Contains(text, own) {
			text += ": " + own
		}
		if several, ok := chain[i].(interface{ Unwrap() []error }); ok {
			chain = append(chain, several.Unwrap()...)
		} else if cause := errors.Unwrap(chain[i]); cause != nil {
			chain = append(chain, cause)
		}
	}
	return text
}

// shorten leaves out the middle of a long text, because its end has the first cause.
func shorten(text string, size int) string {
	const gap = " ... "
	if len(text) > size {
		half := (size - len(gap)) / 2
		text = text[:half] + gap + text[len(text)-half:]
	}
	return strings.ToValidUTF8(text, "")
}
