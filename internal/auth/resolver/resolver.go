// Package resolver provides account JWTs in operator mode. They come from the preloaded accounts,
// from an account server, or from a directory that other servers help to fill.
//
// It stores JWTs and keeps them in step between servers. The [Operator] decides which are trusted.
package resolver

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/internal/base"
	"weir/internal/config"
)

// ErrNotFound says that no server has a JWT of the account.
var ErrNotFound = errors.New("account jwt not found")

// Operator judges account JWTs and applies them.
type Operator interface {
	// Check checks a JWT that is to be stored, except for its time limits. The text of the error is
	// for the operator who pushed the JWT.
	Check(key, token string) error
	// Verify checks a JWT that is to be applied at once.
	Verify(key, token string) error
	// Trusts reports whether the key is the first operator's identity or one of its signing keys.
	Trusts(key string) bool
	// SystemAccount is the key of the system account, which is never deleted.
	SystemAccount() string
	// InUse reports whether this server knows the account.
	InUse(key string) bool
	// Updated is called when a new JWT of the account was stored; after an error the account keeps
	// its old JWT. Removed is called when the account was deleted.
	Updated(key, token string) error
	Removed(key string)
}

// Peers are the other servers, reached through the system account.
type Peers interface {
	// Ask sends a request to all other servers that listen to its subject, and passes each answer
	// to take. It returns when take returns false, when all servers that got the request have
	// answered, or when ctx ends; in the last case it returns the error of ctx.
	Ask(ctx context.Context, subject string, body []byte, take func(answer []byte) bool) error
	// Servers are the ids of the servers of the cluster, without this one.
	Servers() []string
}

// Config holds the settings and dependencies of a resolver.
type Config struct {
	Conf   config.Resolver // the settings at the start
	FS     vfs.FS          // the filesystem of the directory
	HTTP   *http.Client    // for the account server
	Clock  base.Clock
	Logger base.Logger
}

// Resolver finds and keeps account JWTs.
type Resolver struct {
	cfg      Config
	settings atomic.Pointer[config.Resolver] // the current settings; see Reload
	dir      *directory                      // nil for MEMORY and URL

	mu       sync.Mutex
	memory   map[string]string // all JWTs for MEMORY; the pushed JWTs for URL
	operator Operator          // nil before Start
	peers    Peers             // nil before Start

	syncNow chan struct{}
	quit    chan struct{}
	running sync.WaitGroup
}

// New opens the directory and stores the preloaded accounts. For a URL resolver it checks that the
// account server answers.
func New(cfg Config) (*Resolver, error) {
	r := &Resolver{cfg: cfg, memory: map[string]string{}, syncNow: make(chan struct{}, 1), quit: make(chan struct{})}
	r.settings.Store(&cfg.Conf)
	switch cfg.Conf.Type {
	case config.ResolverMemory:
		maps.Copy(r.memory, cfg.Conf.Preload)
	case config.ResolverURL:
		_, err := r.download(context.Background(), "") // check that the server answers
		return r, err
	case config.ResolverFull, config.ResolverCache:
		var err error
		r.dir, err = openDirectory(cfg.FS, cfg.Clock, cfg.Logger, &cfg.Conf)
		if err != nil {
			return nil, fmt.Errorf("account resolver: %w", err)
		}
		_, err = r.preload(cfg.Conf.Preload)
		return r, err
	default:
		return nil, fmt.Errorf("account resolver: unknown type %q", cfg.Conf.Type)
	}
	return r, nil
}

// preload stores JWTs unless newer ones are stored. It returns those that it has stored.
func (r *Resolver) preload(tokens map[string]string) (stored []*claims, err error) {
	for key, token := range tokens {
		c, err := decode(token)
		if err != nil {
			return stored, fmt.Errorf("preload account %s: %w", key, err)
		}
		ok, err := r.dir.merge(c)
		if err != nil {
			return stored, fmt.Errorf("preload account %s: %w", key, err)
		}
		if ok {
			stored = append(stored, c)
		}
	}
	return stored, nil
}

// Fetch returns the JWT of an account as it is stored, or as other servers have it. Whether it may
// be trusted and is valid now is for the caller to judge. It may take as long as the resolver's
// time limit.
func (r *Resolver) Fetch(ctx context.Context, key string) (string, error) {
	if !nkeys.IsValidPublicAccountKey(key) {
		return "", fmt.Errorf("%w: %q is not an account key", ErrNotFound, key)
	}
	if r.dir != nil {
		token, err := r.dir.load(key)
		if err == nil {
			return token, nil
		}
		if !errors.Is(err, ErrNotFound) {
			r.cfg.Logger.Errorf("Account resolver: %v", err)
		}
		return r.lookUp(ctx, key)
	}
	r.mu.Lock()
	token := r.memory[key]
	r.mu.Unlock()
	switch {
	case token != "":
		return token, nil
	case r.Type() == config.ResolverURL:
		return r.download(ctx, key)
	}
	return "", ErrNotFound
}

// claims are a decoded account JWT.
type claims struct {
	key     string
	token   string
	issued  int64 // Unix seconds
	expires int64 // 0: never
	stored  time.Time
}

func decode(token string) (*claims, error) {
	c, err := config.DecodeToken(token, jwt.DecodeAccountClaims)
	if err != nil {
		return nil, err
	}
	if !nkeys.IsValidPublicAccountKey(c.Subject) { // the subject becomes the name of a file
		return nil, errors.New("subject is not the public key of an account")
	}
	return &claims{key: c.Subject, token: token, issued: c.IssuedAt, expires: c.Expires}, nil
}
