package api

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
)

func TestStampKeepsTheNumbers(t *testing.T) {
	for _, ack := range []string{"$JS.ACK.S.01.1.10.7.1700000000.0", "$JS.ACK.hub.hash.S.C.10.5.5.-1.100.random", "$JS.ACK.S.C.0.0.0.0.0" + RemoteAckSuffix} {
		for i := range 200 {
			stamp := StampOf(fmt.Sprint("edge", i))
			stamped := stamp.Put(ack)
			if plain, got := CutStamp(stamped); plain != ack || got != stamp || IsStamped(ack) {
				t.Fatalf("%s has the stamp %d and was %s; want %d and %s", stamped, got, plain, stamp, ack)
			}
			was := strings.Split(ack, ".")
			for n, token := range strings.Split(stamped, ".") {
				if number, err := strconv.Atoi(token); token != was[n] && err == nil && strconv.Itoa(number) != was[n] {
					t.Fatalf("%s has another number than %s", stamped, ack)
				}
			}
		}
	}
}

// FuzzStamp checks that no reply subject of a peer comes out with another stamp than its link's.
func FuzzStamp(f *testing.F) {
	for _, rest := range []string{"S.C.1.1.1.1.0", "S.C..1.1.1.0", "S.C.1.1.1.1", "S.C.x.1.1.1.0", "S", "S.C.01", "S.C.1.001.01.1.000", "S.C.1.x..1."} {
		f.Add(rest)
	}
	f.Fuzz(func(t *testing.T, rest string) {
		CutStamp(AckPrefix + rest)
		got := StampOf("edge").Put(AckPrefix + rest)
		if _, stamp := CutStamp(got); got != "" && stamp != StampOf("edge") {
			t.Errorf("%q has the stamp %d", got, stamp)
		}
	})
}
