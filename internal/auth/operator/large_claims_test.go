package operator

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
)

// accountKey returns the nth of some public keys.
func accountKey(n int) string {
	key, _ := nkeys.Encode(nkeys.PrefixByteAccount, nkeys.AlgEd25519, bytes.Repeat([]byte{byte(n + 1)}, 32))
	return string(key)
}

func claimsWithServices(n int) *jwt.AccountClaims {
	c := jwt.NewAccountClaims(accountKey(0))
	for i := range n {
		s := jwt.Subject(fmt.Sprint("service.", i))
		c.Imports.Add(&jwt.Import{Account: accountKey(1), Type: jwt.Service, Subject: s})
		c.Exports.Add(&jwt.Export{Type: jwt.Service, Subject: s})
	}
	return c
}

func TestLargeClaimsAreJudgedAsByTheLibrary(t *testing.T) {
	subjects := []jwt.Subject{"a", "b", "c", "d", "e", "f", "g", "a.b", "a.*", "*.b", "a.>", "a.>.b", "a b", "service.1"}
	limits := []int64{jwt.NoLimit, jwt.NoLimit, jwt.NoLimit, 100, 34, 33}
	verdicts := map[bool]int{}
	for seed := range uint64(500) {
		c, rng := claimsWithServices(fewEntries/2), rand.New(rand.NewPCG(seed, 1))
		some := func() jwt.Subject { return subjects[rng.IntN(len(subjects))] }
		kind := func() jwt.ExportType { return jwt.Stream + jwt.ExportType(rng.IntN(2)) }
		for range 2 {
			im := &jwt.Import{Account: accountKey(1 + rng.IntN(2)), Type: kind(), Subject: some()}
			switch rng.IntN(4) {
			case 0:
				//lint:ignore SA1019 Older tokens have this field.
				im.To = some()
			case 1:
				im.LocalSubject = jwt.RenamingSubject(some())
			}
			c.Imports.Add(im)
			c.Exports.Add(&jwt.Export{Type: kind(), Subject: some()})
		}
		c.Limits.Imports, c.Limits.Exports = limits[rng.IntN(len(limits))], limits[rng.IntN(len(limits))]
		c.Limits.WildcardExports = rng.IntN(2) == 0
		var got, want jwt.ValidationResults
		validateAccount(c, &got)
		c.Validate(&want)
		if got.IsBlocking(false) != want.IsBlocking(false) {
			t.Errorf("seed %d: %v, want %v", seed, got.Errors(), want.Errors())
		}
		verdicts[want.IsBlocking(false)]++
	}
	if min(verdicts[true], verdicts[false]) < 50 {
		t.Errorf("the verdicts are one-sided: %v", verdicts)
	}
}

func TestCostOfLargeClaims(t *testing.T) {
	cost := func(n int) float64 {
		c := claimsWithServices(n)
		return testing.AllocsPerRun(1, func() { validateAccount(c, new(jwt.ValidationResults)) })
	}
	if few, many := cost(100), cost(1000); many > 15*few {
		t.Errorf("%v allocations for 100 services, and %v for 1000", few, many)
	}
}
