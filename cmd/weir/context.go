package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// natsContext has the settings of a context of the nats command that Weir's commands use.
type natsContext struct {
	URL, User, Password, Token string
	Creds, NKey, Cert, Key, CA string
	Domain                     string `json:"jetstream_domain"`
	InboxPrefix                string `json:"inbox_prefix"`
	TLSFirst                   bool   `json:"tls_first"`
}

func contextDir() string {
	home, _ := os.UserHomeDir() // without it, no context is found
	return filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home, ".config")), "nats", "context")
}

// selectedContext returns the name that "nats context select" has saved, or "".
func selectedContext() string {
	name, _ := os.ReadFile(contextDir() + ".txt")
	return strings.TrimSpace(string(name))
}

// readContext reads a context by its name, from where the nats command saves it.
func readContext(name string) (*natsContext, error) {
	home, _ := os.UserHomeDir() // if this fails, the error below names the path
	dir := contextDir()
	text, err := os.ReadFile(filepath.Join(dir, name+".json"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s has no context %q; see nats context ls", dir, name)
	}
	c := new(natsContext)
	if err == nil {
		err = json.Unmarshal(text, c)
	}
	if err != nil {
		return nil, fmt.Errorf("context %s: %w", name, err)
	}
	for _, path := range []*string{&c.Creds, &c.NKey, &c.Cert, &c.Key, &c.CA} {
		if rest, ok := strings.CutPrefix(*path, "~"); ok {
			*path = filepath.Join(home, rest)
		}
	}
	return c, nil
}

// applyContext fills in the settings that neither flags nor variables have set. It takes the
// context's credentials only if no other credentials were given.
func (l *login) applyContext() error {
	if l.context == "" {
		return nil
	}
	c, err := readContext(l.context)
	if err != nil {
		return err
	}
	if l.user+l.token+l.creds+l.nkey == "" {
		l.user, l.password, l.token, l.creds, l.nkey = c.User, cmp.Or(l.password, c.Password), c.Token, c.Creds, c.NKey
	}
	l.server, l.domain = cmp.Or(l.server, c.URL), cmp.Or(l.domain, c.Domain)
	l.cert, l.key, l.ca = cmp.Or(l.cert, c.Cert), cmp.Or(l.key, c.Key), cmp.Or(l.ca, c.CA)
	l.inboxPrefix, l.tlsFirst = c.InboxPrefix, c.TLSFirst
	return nil
}
