package fair

import "testing"

func TestItemWaitsForOneBulkItem(t *testing.T) {
	l, got := Line[rune]{Share: 1}, ""
	for _, item := range "ABC" {
		l.PushBulk("", item)
	}
	l.Push("", 'x')
	l.Push("", 'y')
	for l.Ready() {
		_, item := l.Start()
		if item == 'y' {
			l.Push("", 'z')
		}
		got += string(item)
		l.Done("")
	}
	if got != "AxyBzC" || !l.IsIdle() {
		t.Error(got)
	}
}
