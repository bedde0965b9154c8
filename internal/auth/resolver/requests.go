package resolver

import (
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/internal/config"
)

// Refusal is the error for a claims request that was not carried out.
type Refusal struct {
	Account string // "n/a" if unknown
	Action  string
	Cause   error
}

func (r *Refusal) Error() string { return r.Action + " - " + r.Cause.Error() }
func (r *Refusal) Unwrap() error { return r.Cause }

const (
	updateFailed  = "jwt update resulted in error"
	updateInvalid = "jwt validation failed"
)

// Type returns the resolver's type, which decides which requests it answers.
func (r *Resolver) Type() config.ResolverType { return r.cfg.Conf.Type }

// Update stores an account's JWT that an operator pushed. key is the account in the request's
// subject, or empty. The returned message says what was done.
func (r *Resolver) Update(key, token string) (account, message string, err error) {
	if r.dir == nil && token == "" {
		return "", "", &Refusal{key, "jwt update error", errors.New("request body is empty")}
	}
	c, err := decode(token)
	if err != nil {
		return "", "", &Refusal{"n/a", updateFailed, err}
	}
	if key != "" && key != c.key {
		return "", "", &Refusal{key, updateFailed, errors.New("subject does not match jwt content")}
	}
	operator, _ := r.others()
	if err := operator.Check(c.key, token); err != nil {
		action := updateFailed
		var invalid interface{ InvalidClaims() bool }
		if errors.As(err, &invalid) {
			action = updateInvalid
		}
		return "", "", &Refusal{c.key, action, err}
	}
	message, err = r.store(operator, c)
	if err != nil {
		return "", "", &Refusal{c.key, updateFailed, err}
	}
	return c.key, message, nil
}

func (r *Resolver) store(operator Operator, c *claims) (message string, err error) {
	inUse := operator.InUse(c.key)
	switch r.Type() {
	case config.ResolverFull:
		message = "jwt updated"
	case config.ResolverCache:
		message = "jwt updated cache"
		if !inUse && !r.dir.has(c.key) {
			return "jwt update cache skipped", nil
		}
	default:
		message = "jwt updated"
		if !inUse {
			return "jwt update skipped", nil
		}
		// A JWT that is kept only in memory is useless unless it is valid now.
		if err := operator.Verify(c.key, c.token); err != nil {
			return "", err
		}
	}
	switch {
	case r.dir != nil:
		err = r.dir.save(c)
	case r.Type() == config.ResolverMemory:
		r.mu.Lock()
		r.memory[c.key] = c.token
		r.mu.Unlock()
	}
	if err == nil && inUse {
		r.updated(operator, c)
	}
	return message, err
}

// LookUp returns an account's JWT for another server; empty if it is not here.
func (r *Resolver) LookUp(key string) string {
	if !nkeys.IsValidPublicAccountKey(key) {
		return ""
	}
	token, err := r.dir.load(key)
	if err != nil && !errors.Is(err, ErrNotFound) {
		r.cfg.Logger.Errorf("Account resolver: %v", err)
	}
	return token
}

// List returns the keys of all accounts.
func (r *Resolver) List() []string {
	keys, _ := r.dir.list()
	return keys
}

// Pack calls send with each account as <key>|<JWT>. It sends nothing if body is the state of this
// directory, which means that the asking server has the same accounts.
func (r *Resolver) Pack(body []byte, send func(text string)) {
	keys, own := r.dir.list()
	if len(body) == len(own) && state(body) == own {
		return
	}
	for _, key := range keys {
		if token := r.LookUp(key); token != "" {
			send(key + "|" + token)
		}
	}
}

// Delete deletes the accounts that an operator's request names.
func (r *Resolver) Delete(token string) (message string, err error) {
	request, err := config.DecodeToken(token, jwt.DecodeGeneric)
	subject := ""
	if err == nil {
		subject = request.Subject
		var keys []string
		if keys, err = r.deletions(request); err == nil {
			if err = r.delete(keys); err == nil {
				return fmt.Sprintf("deleted %d accounts", len(keys)), nil
			}
		}
	}
	return "", &Refusal{Action: "delete accounts request by " + subject + " failed", Cause: err}
}

// deletions checks a request and returns the accounts that it names.
func (r *Resolver) deletions(request *jwt.GenericClaims) ([]string, error) {
	operator, _ := r.others()
	list, _ := request.Data["accounts"].([]any)
	var keys []string
	for _, item := range list {
		key, ok := item.(string)
		if !ok {
			list = nil
			break
		}
		keys = append(keys, key)
	}
	switch {
	case !r.settings.Load().AllowDelete && r.Type() != config.ResolverCache:
		return nil, errors.New("delete must be enabled in server config")
	case request.Subject != request.Issuer:
		return nil, errors.New("not self signed")
	case !operator.Trusts(request.Issuer):
		return nil, errors.New("not trusted")
	case len(list) == 0:
		return nil, errors.New("malformed request")
	case slices.Contains(keys, operator.SystemAccount()):
		return nil, errors.New("not allowed to delete system account")
	}
	return keys, nil
}

func (r *Resolver) delete(keys []string) error {
	operator, _ := r.others()
	err := r.dir.delete(keys)
	for _, key := range keys {
		if !r.dir.has(key) {
			operator.Removed(key)
		}
	}
	return err
}
