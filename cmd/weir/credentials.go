package main

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
)

// credentials returns the options that log in. No error repeats a value, because people put
// secrets where paths belong.
func (l *login) credentials() (options []nats.Option, err error) {
	read := func(setting, value string, bare func(string) (string, error)) string {
		if value == "" || err != nil {
			return ""
		}
		secret, failure := readSecret(value, bare)
		if failure != nil {
			err = fmt.Errorf("%s %w", setting, failure)
		}
		return secret
	}
	switch {
	case l.creds != "":
		options = append(options, nats.UserCredentialBytes([]byte(read("--creds", l.creds, readSecretFile))))
	case l.nkey != "":
		seed := read("--nkey", l.nkey, readSecretFile)
		if err == nil {
			return nkeyOptions(seed, l.nkey)
		}
	case l.jwt != "" && l.seed != "":
		jwt, seed := read("--jwt", l.jwt, fileOrText), read("--seed", l.seed, fileOrText)
		options = append(options, nats.UserCredentialBytes([]byte(jwt), []byte(seed)))
	case l.jwt != "": // a bearer token, which signs nothing
		jwt := []byte(read("--jwt", l.jwt, fileOrText))
		options = append(options, nats.UserJWT(func() (string, error) { return nkeys.ParseDecoratedJWT(jwt) }, func([]byte) ([]byte, error) { return nil, nil }))
	}
	// Auth callout takes a token or a password beside the credentials of its sentinel.
	switch {
	case l.token != "" || l.password == "" && l.user != "":
		options = append(options, nats.Token(read("--token", cmp.Or(l.token, l.user), asText)))
	case l.user != "":
		options = append(options, nats.UserInfo(l.user, read("--password", l.password, asText)))
	}
	return options, err
}

func nkeyOptions(seed, source string) ([]nats.Option, error) {
	pair, err := nkeys.ParseDecoratedUserNKey([]byte(seed))
	if err != nil {
		if _, err := os.Stat(source); err != nil {
			source = "the value"
		}
		return nil, fmt.Errorf("--nkey: %s must have a user's seed on a line of its own: %w", source, err)
	}
	public, err := pair.PublicKey()
	return []nats.Option{nats.Nkey(public, pair.Sign)}, err
}

// readSecret reads a secret from where its scheme says, as the nats command does. bare reads a
// value that has no scheme.
func readSecret(value string, bare func(string) (string, error)) (string, error) {
	scheme, rest, hasScheme := strings.Cut(value, "://")
	embedded, isEmbedded := strings.CutPrefix(value, "data:;base64,")
	switch {
	case isEmbedded:
		text, err := base64.StdEncoding.DecodeString(embedded)
		if err != nil {
			return "", errors.New("is not valid base64")
		}
		return strings.TrimSpace(string(text)), nil
	case !hasScheme:
	case scheme == "file":
		return readSecretFile(rest)
	case scheme == "env" && os.Getenv(rest) == "":
		return "", errors.New("names a variable that is not set")
	case scheme == "env":
		return os.Getenv(rest), nil
	case scheme == "op", scheme == "nsc":
		return "", fmt.Errorf("is in %s://, which weir cannot read. Use a file or env://", scheme)
	}
	return bare(value)
}

func readSecretFile(path string) (string, error) {
	text, err := os.ReadFile(path)
	if failure, ok := errors.AsType[*fs.PathError](err); ok {
		err = fmt.Errorf("names no file that can be read: %w", failure.Err)
	}
	return strings.TrimRight(string(text), "\r\n"), err
}

func asText(value string) (string, error) { return value, nil }

func fileOrText(value string) (string, error) {
	if _, err := os.Stat(value); err != nil {
		return value, nil
	}
	return readSecretFile(value)
}
