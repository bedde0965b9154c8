package config

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
)

func TestPostQuantumKeysAreNamed(t *testing.T) {
	long := strings.Repeat("A7", 1050)
	token := base64.RawURLEncoding.EncodeToString([]byte(`{"typ":"JWT","alg":"ML-DSA-44"}`)) + ".e30.AAAA"
	for _, text := range []string{
		"authorization { users: [ {nkey: UPQ2" + long + "} ] }",
		"trusted_keys: OPQ3" + long,
		`leafnodes { remotes: [ {url: "nats-leaf://h", nkey: SUPQ2` + long[:56] + "} ] }",
		"operator: " + token,
		"resolver: MEMORY, resolver_preload { A: " + token + " }",
	} {
		if _, err := Parse(text, ""); err == nil || !strings.Contains(err.Error(), postQuantum) {
			t.Errorf("%.60s: %.300v", text, err)
		}
	}
}

// The libraries accept real post-quantum keys, and tokens that they have signed.
func TestRealPostQuantumKeysAreRefused(t *testing.T) {
	must := func(text string, err error) string {
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	create := func(kind nkeys.PrefixByte) nkeys.KeyPair {
		pair, err := nkeys.CreatePair(kind, nkeys.AlgMLDSA44)
		must("", err)
		return pair
	}
	operator, user := create(nkeys.PrefixByteOperator), create(nkeys.PrefixByteUser)
	seed, err := user.Seed()
	token := must(jwt.NewOperatorClaims(must(operator.PublicKey())).Encode(operator))
	for _, text := range []string{
		"authorization { users: [ {nkey: " + must(user.PublicKey()) + "} ] }",
		"leafnodes { port: -1, authorization { nkey: " + must(user.PublicKey()) + " } }",
		"proxies { trusted: [ {key: " + must(user.PublicKey()) + "} ] }",
		`leafnodes { remotes: [ {url: "nats-leaf://h", nkey: ` + must(string(seed), err) + "} ] }",
		"trusted_keys: " + must(operator.PublicKey()),
		"operator: " + token,
	} {
		if _, err := Parse(text, ""); err == nil || !strings.Contains(err.Error(), postQuantum) {
			t.Errorf("%.60s: %.300v", text, err)
		}
	}
}
