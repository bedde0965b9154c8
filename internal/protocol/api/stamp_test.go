package api

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
)

func TestStampKeepsTheNumbers(t *testing.T) {
	for _, ack := range []string{"$JS.ACK.S.01.1.10.7.1700000000.0", "$JS.ACK.hub.hash.S.C.10.5.5.-1.100.random", "$JS.ACK.S.C.0.0.0.0.0" + RemoteAckSuffix} {
		for i := range 200 {
			stamp := StampOf(fmt.Sprint("edge", i))
			stamped := []Layout{StampLayout, OldStampLayout}[i%2].Put(stamp, ack)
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

// Jobs keep their stamps during an upgrade, so neither layout may change.
func TestStampLayouts(t *testing.T) {
	const example = stamped | 4<<15 | 3<<10 | 2<<5 | 1
	for _, c := range []struct {
		layout Layout
		stamp  Stamp
		want   string
	}{
		{StampLayout, example, "000001.07.5.0099.0002"},
		{OldStampLayout, example, "000001.07.005.99.0002"},
		{StampLayout, ShortStamp, "01.07.5.99.2"},
		{StampLayout, ShortStamp | 2<<5, "01.07.5.0099.2"},
	} {
		if got := c.layout.Put(c.stamp, "$JS.ACK.S.C.1.7.5.99.2"); got != "$JS.ACK.S.C."+c.want {
			t.Errorf("stamp %d in %v gives %s, want %s", c.stamp, c.layout, got, c.want)
		}
	}
}

func TestEdgesOfAFleetHaveTheirOwnStamps(t *testing.T) {
	random, fleets := rand.New(rand.NewPCG(1, 2)), 0
	for range 100 {
		stamps := make(map[Stamp]bool)
		for range 200 {
			stamps[StampOf(fmt.Sprint("edge", random.Int()))] = true
		}
		fleets += min(200-len(stamps), 1)
	}
	if fleets > 5 {
		t.Errorf("%d of 100 fleets of 200 edges have two with one stamp", fleets)
	}
}

// FuzzStamp checks that no reply subject of a peer comes out with another stamp than its link's.
func FuzzStamp(f *testing.F) {
	for _, rest := range []string{"S.C.1.1.1.1.0", "S.C..1.1.1.0", "S.C.1.1.1.1", "S.C.x.1.1.1.0", "S", "S.C.01", "S.C.1.001.01.1.000", "S.C.1.x..1.", "S.C.1.1.1.-001.0"} {
		f.Add(rest)
	}
	f.Fuzz(func(t *testing.T, rest string) {
		CutStamp(AckPrefix + rest)
		got := StampLayout.Put(StampOf("edge"), AckPrefix+rest)
		if _, stamp := CutStamp(got); got != "" && stamp != StampOf("edge") {
			t.Errorf("%q has the stamp %d", got, stamp)
		}
	})
}
