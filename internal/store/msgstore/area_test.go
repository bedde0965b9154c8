package msgstore

import (
	"reflect"
	"testing"
)

// The size of an entry decides most of the memory of a stream that seals late.
func TestEntryStaysSmall(t *testing.T) {
	const sizeClass = 80
	if size := reflect.TypeFor[entry]().Size(); size > sizeClass {
		t.Errorf("an entry has %d bytes, want at most %d", size, sizeClass)
	}
}
