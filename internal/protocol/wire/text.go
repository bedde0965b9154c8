package wire

import (
	"bytes"
	"strconv"
)

// cutVerb splits off the name of the operation; rest is what follows the space.
func cutVerb(line []byte) (verb, rest []byte) {
	for i, c := range line {
		if isSpace(c) {
			return line[:i], line[i+1:]
		}
	}
	return line, nil
}

// fields appends the space-separated parts of s to dst until dst's capacity is
// used up.
func fields(s []byte, dst [][]byte) [][]byte {
	hasTab := bytes.IndexByte(s, '\t') >= 0
	for i := 0; len(dst) < cap(dst); {
		for i < len(s) && isSpace(s[i]) {
			i++
		}
		if i == len(s) {
			break
		}
		start := i
		if !hasTab { // the library is faster than the loop with subjects as long as those of acks
			i += max(bytes.IndexByte(s[i:], ' '), 0)
		}
		for i < len(s) && !isSpace(s[i]) {
			i++
		}
		dst = append(dst, s[start:i:i])
	}
	return dst
}

func trimReturn(line []byte) []byte {
	if n := len(line); n > 0 && line[n-1] == '\r' {
		return line[:n-1]
	}
	return line
}

func isSpace(c byte) bool { return c == ' ' || c == '\t' }

// number returns the value of at most nine decimal digits, or -1 for any other text.
func number(digits []byte) int {
	if len(digits) == 0 || len(digits) > 9 {
		return -1
	}
	n := 0
	for _, c := range digits {
		if c < '0' || c > '9' {
			return -1
		}
		n = n*10 + int(c-'0')
	}
	return n
}

// equalFold compares with an upper case ASCII name.
func equalFold(s []byte, upper string) bool {
	if len(s) != len(upper) {
		return false
	}
	for i, c := range s {
		if 'a' <= c && c <= 'z' {
			c -= 'a' - 'A'
		}
		if c != upper[i] {
			return false
		}
	}
	return true
}

func quote(s []byte) string { return strconv.Quote(string(s)) }
